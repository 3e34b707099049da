"""Calls into the loop of the blocking API from threads that an exception, such as Ctrl-C, may interrupt at any time."""

import asyncio
import concurrent.futures
import functools
import threading
from collections.abc import Awaitable, Callable
from typing import Any, Concatenate, ParamSpec, TypeVar

from ._loops import BLOCKING, loop_in_thread, tell

P = ParamSpec("P")
T = TypeVar("T")


def check_thread() -> None:
    if threading.current_thread().name == BLOCKING:
        raise RuntimeError("a blocking mesh cannot be called from a coroutine that it runs")


def wait(call: Callable[[], Awaitable[T]]) -> T:
    """Makes a call in the loop. An interruption of the waiting thread cancels it, but only after its first step.

    It waits on a bare lock, because an interrupted `concurrent.futures.Future` can stay locked and hang the loop.
    """
    check_thread()
    loop = loop_in_thread(BLOCKING)
    task: asyncio.Task[T] | None = None
    done = threading.Lock()
    done.acquire()

    async def run() -> T:
        return await call()

    def start() -> None:
        nonlocal task
        task = loop.create_task(run())
        task.add_done_callback(finish)

    def finish(ended: "asyncio.Task[T]") -> None:
        done.release()
        # Mark the exception as retrieved, because an interrupted thread no longer wants it.
        if not ended.cancelled():
            ended.exception()

    def cancel() -> None:
        if task:
            loop.call_soon(task.cancel)

    try:
        loop.call_soon_threadsafe(start)
        done.acquire()
    except BaseException:
        tell(loop, cancel)
        raise
    assert task
    if task.cancelled():
        raise concurrent.futures.CancelledError
    return task.result()


def in_loop(call: Callable[[], T]) -> T:
    return wait(lambda: asyncio.sleep(0, call()))


def like(method: Callable[..., object], wrapper: Callable[..., object]) -> Callable[..., Any]:
    return functools.wraps(method)(wrapper)


def blocking(method: Callable[Concatenate[Any, P], Awaitable[T]]) -> Callable[Concatenate[Any, P], T]:
    return like(method, lambda self, *a, **k: wait(lambda: method(self._inner, *a, **k)))
