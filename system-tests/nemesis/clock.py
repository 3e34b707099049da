"""The clock of a run, and polling with a timeout."""

import asyncio
import time
from collections.abc import Awaitable, Callable

_ORIGIN = time.monotonic()

# A part that does not work this many seconds after healing is stuck, not slow.
PATIENCE = 90.0


def now() -> float:
    return time.monotonic() - _ORIGIN


async def eventually(condition: Callable[[], Awaitable[bool]], limit: float = PATIENCE, every: float = 0.25) -> bool:
    """Polls a condition. Returns whether it held within the limit."""
    deadline = now() + limit
    while now() <= deadline:
        if await condition():
            return True
        await asyncio.sleep(every)
    return False
