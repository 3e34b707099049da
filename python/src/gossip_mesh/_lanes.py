"""Limits on the connections that requests take at a time."""

import asyncio
import contextlib
import os
from collections.abc import AsyncIterator

from ._system import IS_WINDOWS


def within_file_limit(wanted: int) -> int:
    """Cuts a number of connections down to a small share of the files that the process may open."""
    files = -1 if IS_WINDOWS else os.sysconf("SC_OPEN_MAX")
    return wanted if files < 0 else max(1, min(wanted, files // 16))


class Lanes:
    """Quick requests take turns in `width` lanes. A slow one leaves its lane to the next, until `most` are open."""

    def __init__(self, width: int, most: int, slow_seconds: float) -> None:
        self._lanes = asyncio.Semaphore(width)
        self._open = asyncio.Semaphore(within_file_limit(most))
        self._slow_seconds = slow_seconds

    @contextlib.asynccontextmanager
    async def turn(self) -> AsyncIterator[None]:
        has_left = False

        def leave() -> None:
            nonlocal has_left
            if not has_left:
                has_left = True
                self._lanes.release()

        async with self._open:
            await self._lanes.acquire()
            timer = asyncio.get_running_loop().call_later(self._slow_seconds, leave)
            try:
                yield
            finally:
                timer.cancel()
                leave()
