"""The same as `gossip_mesh.Mesh` for programs without asyncio. An event loop runs in a thread. Any thread may call."""

import asyncio
import atexit
import contextlib
import ctypes
import functools
import os
import signal
import threading
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable, Generator, Iterator
from typing import Any, Concatenate, Generic, ParamSpec, TypeVar

from . import _feed, _tasks, mesh
from .errors import LockLost

P = ParamSpec("P")
T = TypeVar("T")
F = TypeVar("F", bound=Callable[..., Any])


@functools.cache
def _loop_of(pid: int) -> asyncio.AbstractEventLoop:
    """Each process has its own loop, because a fork has no copy of the thread."""
    loop = asyncio.new_event_loop()
    threading.Thread(target=loop.run_forever, name="gossip-mesh", daemon=True).start()
    return loop


def _wait(call: Callable[[], Awaitable[T]]) -> T:
    """Makes a call in the loop. An interruption of the waiting thread, as by Ctrl-C, cancels it."""

    async def run() -> T:
        return await call()

    if threading.current_thread().name == "gossip-mesh":
        raise RuntimeError("a blocking mesh cannot be called from a coroutine that it runs")
    future = asyncio.run_coroutine_threadsafe(run(), _loop_of(os.getpid()))
    try:
        return future.result()
    finally:
        future.cancel()


def _in_loop(call: Callable[[], T]) -> T:
    return _wait(lambda: asyncio.sleep(0, call()))


def _iterate(items: AsyncIterator[T]) -> Iterator[T]:
    with contextlib.suppress(StopAsyncIteration):
        while True:
            yield _wait(items.__anext__)


def _like(method: Callable[..., object], wrapper: Callable[..., object]) -> Callable[..., Any]:
    return functools.wraps(method)(wrapper)


def _blocking(method: Callable[Concatenate[Any, P], Awaitable[T]]) -> Callable[Concatenate[Any, P], T]:
    return _like(method, lambda self, *a, **k: _wait(lambda: method(self._inner, *a, **k)))


def _plain(method: Callable[Concatenate[Any, P], T]) -> Callable[Concatenate[Any, P], T]:
    return _like(method, lambda self, *a, **k: method(self._inner, *a, **k))


class Feed(Generic[T]):
    """An endless stream for `for`. Inside `with` it has begun, so nothing that happens later is missed."""

    def __init__(self, inner: _feed.Feed[T]) -> None:
        self._inner = inner

    def __enter__(self) -> "Feed[T]":
        _wait(self._inner.__aenter__)
        return self

    def __exit__(self, *_: object) -> None:
        _wait(self._inner.__aexit__)

    def __iter__(self) -> "Feed[T]":
        return self

    def __next__(self) -> T:
        return next(_iterate(self._inner))


class Task:
    """A submitted task. It goes on if nobody waits for it."""

    def __init__(self, inner: _tasks.Task) -> None:
        self._inner, self.id = inner, inner.id

    @property
    def worker(self) -> str | None:
        return self._inner.worker

    result = _blocking(_tasks.Task.result)
    cancel = _blocking(_tasks.Task.cancel)
    rate = _blocking(_tasks.Task.rate)


def _endless(method: Callable[Concatenate[Any, P], _feed.Feed[T]]) -> Callable[Concatenate[Any, P], Feed[T]]:
    return _like(method, lambda self, *a, **k: Feed(method(self._inner, *a, **k)))


def _stream(
    method: Callable[Concatenate[Any, P], AsyncGenerator[T, None]],
) -> Callable[Concatenate[Any, P], Iterator[T]]:
    return _like(method, lambda self, *a, **k: _iterate(method(self._inner, *a, **k)))


def _task(method: Callable[Concatenate[Any, P], Awaitable[_tasks.Task]]) -> Callable[Concatenate[Any, P], Task]:
    return _like(method, lambda self, *a, **k: Task(_wait(lambda: method(self._inner, *a, **k))))


def _decorator(method: Callable[Concatenate[Any, P], Any]) -> Callable[Concatenate[Any, P], Callable[[F], F]]:
    def decorator(self: Any, /, *args: P.args, **kwargs: P.kwargs) -> Callable[[F], F]:
        register = method(self._inner, *args, **kwargs)
        return lambda function: _in_loop(lambda: register(function))

    return functools.wraps(method)(decorator)


def _opening(method: Callable[P, mesh.Opening]) -> "staticmethod[P, Mesh]":
    return staticmethod(functools.wraps(method)(lambda *a, **k: Mesh(_wait(lambda: method(*a, **k)))))


class _Interrupt:
    """Raises `LockLost` in the thread that made it, until `disarm`. A signal also wakes the main thread from a wait."""

    def __init__(self) -> None:
        self._thread: threading.Thread | None = threading.current_thread()
        self._turn = threading.Lock()
        if self._thread is threading.main_thread() and signal.getsignal(signal.SIGURG) == signal.SIG_DFL:
            signal.signal(signal.SIGURG, lambda *_: None)

    def __call__(self) -> None:
        with self._turn:
            if self._thread and self._thread.ident:
                ctypes.pythonapi.PyThreadState_SetAsyncExc(
                    ctypes.c_ulong(self._thread.ident), ctypes.py_object(LockLost)
                )
                if self._thread is threading.main_thread():
                    signal.pthread_kill(self._thread.ident, signal.SIGURG)

    def disarm(self) -> None:
        with self._turn:
            self._thread = None


class Mesh:
    """A client of one agent. Use it with `with`, or call `close`. The methods are those of `gossip_mesh.Mesh`."""

    def __init__(self, inner: mesh.Mesh) -> None:
        self._inner, self.name, self.address = inner, inner.name, inner.address
        atexit.register(self.close)

    def __enter__(self) -> "Mesh":  # noqa: PYI034
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """Ends workers, streams and locks, and the agent if `join` started it. In a fork it does nothing."""
        atexit.unregister(self.close)
        if self._inner.api.pid == os.getpid():
            _wait(self._inner.close)

    def lock(self, name: str, *, timeout: float | None = None) -> contextlib.AbstractContextManager[int]:
        """Holds a lock for a block, and gives its fencing token. A lost lock raises `LockLost` in the block."""
        return self._hold(name, False, timeout)

    def elect(self, role: str, *, timeout: float | None = None) -> contextlib.AbstractContextManager[int]:
        """Waits to be the leader of a role, and stays it for a block. Otherwise like `lock`."""
        return self._hold(role, True, timeout)

    @contextlib.contextmanager
    def _hold(self, name: str, role: bool, timeout: float | None) -> Generator[int, None, None]:
        interrupt = _Interrupt()
        holding = self._inner._hold(name, role, timeout, interrupt)
        try:
            token = _wait(holding.__aenter__)
        except BaseException:
            interrupt.disarm()
            raise
        try:
            try:
                yield token
            finally:
                interrupt.disarm()
        finally:
            _wait(lambda: holding.__aexit__(None, None, None))

    join = _opening(mesh.Mesh.join)
    connect = _opening(mesh.Mesh.connect)
    ready = _blocking(mesh.Mesh.ready)
    serve = _blocking(mesh.Mesh.serve)
    invite = _blocking(mesh.Mesh.invite)
    members = _blocking(mesh.Mesh.members)
    events = _endless(mesh.Mesh.events)
    get = _blocking(mesh.Mesh.get)
    set = _blocking(mesh.Mesh.set)
    update = _blocking(mesh.Mesh.update)
    increment = _blocking(mesh.Mesh.increment)
    delete = _blocking(mesh.Mesh.delete)
    items = _blocking(mesh.Mesh.items)
    watch = _endless(mesh.Mesh.watch)
    publish = _blocking(mesh.Mesh.publish)
    publish_many = _blocking(mesh.Mesh.publish_many)
    subscribe = _endless(mesh.Mesh.subscribe)
    send = _blocking(mesh.Mesh.send)
    inbox = _endless(mesh.Mesh.inbox)
    query = _blocking(mesh.Mesh.query)
    handler = _decorator(mesh.Mesh.handler)
    worker = _decorator(mesh.Mesh.worker)
    submit = _task(mesh.Mesh.submit)
    run = _blocking(mesh.Mesh.run)
    map = _blocking(mesh.Mesh.map)
    stream = _stream(mesh.Mesh.stream)
    executor = _plain(mesh.Mesh.executor)
    trust = _blocking(mesh.Mesh.trust)
    set_committee = _blocking(mesh.Mesh.set_committee)
    propose = _blocking(mesh.Mesh.propose)
    vote = _blocking(mesh.Mesh.vote)
    decisions = _blocking(mesh.Mesh.decisions)
    decision = _blocking(mesh.Mesh.decision)
    get_agreed = _blocking(mesh.Mesh.get_agreed)
    set_agreed = _blocking(mesh.Mesh.set_agreed)
    delete_agreed = _blocking(mesh.Mesh.delete_agreed)
