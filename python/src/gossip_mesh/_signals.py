"""Turns SIGTERM and SIGINT into a gentle stop."""

import asyncio
import os
import signal
import threading
from collections.abc import Callable
from typing import Any


def _is_default(handler: object) -> bool:
    """From Python 3.11 on, `asyncio.run` has a handler of its own for SIGINT."""
    of_asyncio = getattr(getattr(handler, "func", None), "__module__", None) == asyncio.runners.__name__
    return handler in (signal.SIG_DFL, signal.default_int_handler) or of_asyncio


class StopSignals:
    """Calls `stop` for the first signal in a block, and ends the program after the block.

    A second signal has its usual effect at once. A handler of the program stays, and only the main thread has any.
    """

    def __init__(self, stop: Callable[[], object]) -> None:
        self._stop = stop
        self._pid = os.getpid()
        self._previous: dict[int, Any] = {}
        self._received: int | None = None

    def __enter__(self) -> None:
        if threading.current_thread() is threading.main_thread():
            for number in (signal.SIGTERM, signal.SIGINT):
                if _is_default(signal.getsignal(number)):
                    self._previous[number] = signal.signal(number, self._handle)

    def __exit__(self, error_type: type[BaseException] | None, *_: object) -> None:
        self._restore()
        if self._received == signal.SIGTERM and not error_type:
            raise SystemExit(0)
        if self._received and not error_type:
            signal.raise_signal(self._received)

    def _handle(self, number: int, _frame: object) -> None:
        self._restore()
        # A fork inherits the handler, but none of the workers.
        if os.getpid() != self._pid:
            return signal.raise_signal(number)
        self._received = number
        self._stop()

    def _restore(self) -> None:
        while self._previous:
            number, handler = self._previous.popitem()
            if signal.getsignal(number) == self._handle:
                signal.signal(number, handler)
