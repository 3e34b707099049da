"""The stream of a single worker. Agents up to 0.1.3 have no pools, and adopt no runs."""

import asyncio
import contextlib
from typing import TYPE_CHECKING

from ._registration import Registration
from ._values import Json
from .errors import Error

if TYPE_CHECKING:
    from ._worker import Worker


class Seat:
    def __init__(self, registration: Registration, worker: "Worker") -> None:
        self._client = registration.client
        self._registration = registration
        self._worker = worker
        # The agent's number for the worker, and the slots that it knows of.
        self._number: int | None = None
        self._offered = worker.slots
        self._offering = asyncio.Lock()

    async def serve(self) -> None:
        worker = self._worker
        fields: Json = {"can": worker.skills, "slots": worker.slots, "max_load": worker.max_load}
        async with contextlib.aclosing(self._registration.follow("POST /v1/tasks/work", **fields)) as orders:
            async for order in orders:
                if order["event"] == "start":
                    # The tasks of an earlier connection start elsewhere.
                    worker.stop_all()
                    self._number = order["seat"]
                    self._offered = worker.slots
                    worker.is_seated.set()
                    await self.offer(is_stopping=False)
                else:
                    worker.handle(order)

    async def offer(self, *, is_stopping: bool) -> None:
        async with self._offering:
            if is_stopping:
                # The agent knows this field only if it was upgraded meanwhile.
                await self._update(slots=0, stopping=True)
            if self._worker.usable_slots != self._offered:
                self._offered = self._worker.usable_slots
                await self._update(slots=self._offered)

    async def _update(self, **fields: object) -> None:
        if self._number is not None:
            # An agent that has stopped gives no more tasks either.
            with contextlib.suppress(Error):
                await self._client.call("PUT /v1/tasks/work", seat=self._number, **fields)
