"""Cancels, times out or interrupts a call at a random point."""

import asyncio
import gc
import math
import os
import signal
import sys
import time
from collections.abc import Awaitable, Callable
from random import Random
from types import FrameType
from typing import TypeVar

import gossip_mesh
from gossip_mesh import WaitTimeout

T = TypeVar("T")

_PACKAGE = os.path.dirname(gossip_mesh.__file__)
# Python ignores exceptions in finalizers and weak reference callbacks. The profiler also runs at points where no signal
# handler could run otherwise.
_UNINTERRUPTED = ("__del__", "_remove", "remove", "count_event")


class Interrupt(BaseException):
    """Stands for Ctrl-C."""


def short_time(random: Random) -> float:
    """Returns 30 µs to 30 ms, so that some times end inside each step of a request."""
    return 0.03 / math.pow(1000, random.random())


async def cancel(random: Random, call: Callable[[], Awaitable[T]]) -> list[T]:
    """Cancels an asyncio call. Returns its result if it finished first."""
    try:
        if random.random() < 0.3:
            return [await asyncio.wait_for(call(), short_time(random))]

        task = asyncio.ensure_future(call())
        if random.random() < 0.5:
            await asyncio.wait([task], timeout=short_time(random))
        for _ in range(random.randrange(20)):
            await asyncio.sleep(0)
        task.cancel()
        await asyncio.wait([task])
        return [] if task.cancelled() else [task.result()]
    except (WaitTimeout, asyncio.TimeoutError):
        return []


def interrupt(random: Random, call: Callable[[], T], errors: list[BaseException]) -> list[T]:
    """Interrupts a blocking call in the main thread. Returns its result if it finished first.

    The exception comes from a signal, or from a profiler at a random function call or return, where Python also runs
    signal handlers. It is added to `errors`, so that its traceback keeps the garbage collector from cleaning up.
    """
    events_left = random.randrange(120)
    delay = short_time(random) / 10
    is_armed = True

    def fire(frame: FrameType | None) -> None:
        nonlocal is_armed
        if is_armed and _is_interruptible(frame):
            is_armed = False
            # Let the event loop get ahead of this thread.
            time.sleep(delay)
            raise Interrupt

    def count_event(frame: FrameType, event: str, _: object) -> None:
        nonlocal events_left
        events_left -= 1
        if events_left < 0 and event in ("call", "c_return"):
            fire(frame)

    # The collector would run arbitrary finalizers in this thread, and they would swallow the exception.
    gc.disable()
    previous = signal.signal(signal.SIGALRM, lambda _, frame: fire(frame))
    signal.setitimer(signal.ITIMER_REAL, short_time(random), 0.005)
    sys.setprofile(count_event)
    try:
        return [call()]
    except (Interrupt, WaitTimeout) as error:
        errors.append(error)
        return []
    finally:
        sys.setprofile(None)
        signal.setitimer(signal.ITIMER_REAL, 0)
        signal.signal(signal.SIGALRM, previous)
        gc.enable()


def _is_interruptible(frame: FrameType | None) -> bool:
    is_in_package = False
    while frame:
        if frame.f_code.co_name in _UNINTERRUPTED:
            return False
        is_in_package |= frame.f_code.co_filename.startswith(_PACKAGE)
        frame = frame.f_back
    return is_in_package
