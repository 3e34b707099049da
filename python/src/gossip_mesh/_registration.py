"""Keeps workers and handlers registered with an agent through outages of any length."""

import asyncio
import contextlib
import copy
from collections.abc import AsyncGenerator, AsyncIterator, Callable
from dataclasses import dataclass

from ._connection import Interrupted
from ._http import Client, log, may_pass
from ._values import Json
from .errors import Error

_RETRY_SECONDS = 0.25
# A registration that is still pending after 5 s is logged, and then once a minute.
_FIRST_WARNING_SECONDS = 5
_WARNING_SECONDS = 60


@dataclass(frozen=True, slots=True)
class Registration:
    client: Client
    # Names the workers or the handler, for the log.
    describe: Callable[[], str]
    # Called each time the agent has been unreachable or busy for the client's patience.
    report_outage: Callable[[Error], None]

    async def follow(self, route: str, /, **fields: object) -> AsyncGenerator[Json, None]:
        """Like `Client.follow`, but raises only if the agent refuses the request or will never return."""
        while True:
            with contextlib.suppress(Interrupted):
                async with contextlib.AsyncExitStack() as stack:
                    async for line in await self._open(stack, route, fields):
                        yield line
            await self.client.pause(f"the stream of {self.describe()}")

    async def _open(self, stack: contextlib.AsyncExitStack, route: str, fields: Json) -> AsyncIterator[Json]:
        reason = "no response yet"

        async def warn() -> None:
            await asyncio.sleep(_FIRST_WARNING_SECONDS)
            while True:
                log.warning("still trying to register %s with the agent: %s", self.describe(), reason)
                await asyncio.sleep(_WARNING_SECONDS)

        warnings = asyncio.create_task(warn())
        try:
            while True:
                try:
                    return await stack.enter_async_context(self.client.stream(route, **fields))
                except Interrupted:
                    raise
                except Error as error:
                    if not may_pass(error) or self.client.is_closed or self.client.has_given_up:
                        raise
                    reason = error.message
                    # A copy has no traceback. Clearing its frames, as unittest does, would end this coroutine.
                    self.report_outage(copy.copy(error))
                await asyncio.sleep(_RETRY_SECONDS)
        finally:
            warnings.cancel()
