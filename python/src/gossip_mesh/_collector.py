"""Fetches the results of submitted tasks, which the cluster may forget before the program asks for them."""

import asyncio
import weakref
from collections import deque

from ._http import Client
from ._outcomes import Spawn
from ._submitter import has_ended
from ._ticket import Ticket
from .errors import Error, NotFound

# The pauses before each round through the open tasks, and after each task that has not ended.
_ROUND_SECONDS = 1
_POLL_SECONDS = 0.02


class Collector:
    """Polls one task at a time, so a backlog holds no connection. A task whose handle is dropped is left alone."""

    def __init__(self, client: Client, spawn: Spawn) -> None:
        self._client = client
        self._spawn = spawn
        self._open: deque[weakref.ref[Ticket]] = deque()
        self._polling: asyncio.Task[None] | None = None

    def add(self, ticket: Ticket) -> None:
        self._open.append(weakref.ref(ticket))
        if not self._polling or self._polling.done():
            self._polling = self._spawn(self._poll_all())

    async def _poll_all(self) -> None:
        while self._open and not self._client.is_closed:
            await asyncio.sleep(_ROUND_SECONDS)
            for _ in range(len(self._open)):
                reference = self._open.popleft()
                if await self._poll(reference()):
                    self._open.append(reference)
                    await asyncio.sleep(_POLL_SECONDS)

    async def _poll(self, ticket: Ticket | None) -> bool:
        """Returns whether to ask again. Errors are left to `Task.result`, which asks by itself and raises them."""
        if ticket is None or ticket.outcome is not None:
            return False
        if ticket.followers:
            return True
        try:
            task = await self._client.call("GET /v1/tasks/show", task=ticket.id)
        except Error as error:
            return not isinstance(error, NotFound)
        if has_ended(task):
            ticket.end(task)
        return ticket.outcome is None
