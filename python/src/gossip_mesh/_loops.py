"""Event loops in threads of their own."""

import _thread
import asyncio
import concurrent.futures
import contextlib
import inspect
import os
import sys
import threading
from collections.abc import Callable, Coroutine
from contextvars import Context
from typing import Any, TypeVar

T = TypeVar("T")

# The name of the thread whose loop serves all blocking meshes.
BLOCKING = "gossip-mesh"
# By process and name, because a fork has no copy of a thread.
_loops: dict[tuple[int, str], asyncio.AbstractEventLoop] = {}
# A loop keeps only weak references to its tasks.
_background: set[asyncio.Task[None]] = set()


def loop_in_thread(name: str) -> asyncio.AbstractEventLoop:
    key = (os.getpid(), name)
    if key not in _loops:
        loop = asyncio.new_event_loop()
        if _loops.setdefault(key, loop) is loop:
            threading.Thread(target=_run_forever, args=(loop,), name=name, daemon=True).start()
        else:
            loop.close()
    return _loops[key]


def _run_forever(loop: asyncio.AbstractEventLoop) -> None:
    if has_green_threads() and (greenlet := sys.modules.get("greenlet")):
        _hide_loop_from_other_greenlets(greenlet)
    loop.run_forever()


def _hide_loop_from_other_greenlets(greenlet: Any) -> None:
    """Gives the calling greenlet and its children a running loop of their own.

    asyncio keeps the running loop for each real thread. All greenlets would see ours, and Django would refuse their
    queries. A real thread is no way out, because gevent starts child processes only from the main one.
    """
    owner = greenlet.getcurrent()
    hidden = running_loop()
    asyncio._set_running_loop(None)

    def is_ours(candidate: Any) -> bool:
        while candidate is not None and candidate is not owner:
            candidate = candidate.parent
        return candidate is owner

    def on_switch(event: str, ends: tuple[Any, Any]) -> None:
        nonlocal hidden
        if event in ("switch", "throw") and is_ours(ends[0]) != is_ours(ends[1]):
            visible = asyncio._get_running_loop()
            asyncio._set_running_loop(hidden)
            hidden = visible
        if earlier_tracer:
            earlier_tracer(event, ends)

    earlier_tracer = greenlet.settrace(on_switch)


def has_green_threads() -> bool:
    """gevent runs all its threads in one real thread, which can have one loop only."""
    return not inspect.isbuiltin(_thread.start_new_thread)


def service_loop() -> asyncio.AbstractEventLoop:
    """The loop of workers and executors. It runs no code of the user, so it keeps time while that code blocks."""
    if has_green_threads():
        return running_loop() or loop_in_thread(BLOCKING)
    return loop_in_thread("gossip-service")


def start_service(work: Coroutine[Any, Any, T]) -> "concurrent.futures.Future[T]":
    return asyncio.run_coroutine_threadsafe(work, service_loop())


async def in_service(work: Callable[[], Coroutine[Any, Any, T]]) -> T:
    """Awaits work in the service loop from another loop. A cancellation reaches it."""
    return await asyncio.wrap_future(start_service(work()))


def spawn(work: Coroutine[Any, Any, None]) -> "asyncio.Task[None]":
    """Runs work that ends by itself in the background of the running loop."""
    task = asyncio.create_task(work)
    _background.add(task)
    task.add_done_callback(_background.discard)
    return task


def tell(loop: asyncio.AbstractEventLoop, callback: Callable[[], object], context: Context | None = None) -> None:
    """Schedules a callback from any thread, unless the loop is closed."""
    with contextlib.suppress(RuntimeError):
        loop.call_soon_threadsafe(callback, context=context)


def running_loop() -> asyncio.AbstractEventLoop | None:
    try:
        return asyncio.get_running_loop()
    except RuntimeError:
        return None
