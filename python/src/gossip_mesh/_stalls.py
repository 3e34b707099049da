"""Logs why awaited tasks do not start."""

import asyncio
import contextlib
from collections.abc import Callable, Coroutine
from typing import Any

from ._http import Client, log
from ._run import CURRENT
from ._ticket import Ticket
from .errors import Error

_CHECK_SECONDS = 5.0
# A task that is waiting for its delay or retry backoff is not stalled.
_PAUSES = ("delay", "backoff")


def _needs(ticket: Ticket) -> str:
    """Tasks with the same needs wait for the same reason."""
    return repr([ticket.fields.get(it) for it in ("can", "skills", "tags", "min_trust", "once")])


class Stalls:
    """A group of tasks has stalled if none of them has ended between two checks. The warnings get rarer."""

    def __init__(self, client: Client, spawn: Callable[[Coroutine[Any, Any, None]], object]) -> None:
        self._client = client
        self._spawn = spawn
        # Each awaited ticket, and whether a running task waits for it.
        self._awaited: dict[Ticket, bool] = {}
        self._checks: dict[str, int] = {}
        self._is_checking = False
        self._refusal_logged = -float("inf")

    def watch(self, ticket: Ticket) -> None:
        """Looks after a ticket until it has ended, or until `forget`."""
        ticket.on_end.add(self.forget)
        self._awaited[ticket] = CURRENT.get() is not None
        if not self._is_checking:
            self._is_checking = True
            self._spawn(self._check_all())

    def forget(self, ticket: Ticket) -> None:
        self._awaited.pop(ticket, None)
        if ticket.outcome is not None and self._checks:
            self._checks.pop(_needs(ticket), None)

    def awaited(self) -> list[Ticket]:
        return list(self._awaited)

    def refused(self, ticket: Ticket, error: Error) -> None:
        now = asyncio.get_running_loop().time()
        if now - self._refusal_logged >= 60:
            self._refusal_logged = now
            log.warning("a task for %s is waiting for the agent to have capacity: %s", ticket.fields["can"], error)

    async def _check_all(self) -> None:
        while self._awaited and not self._client.is_closed:
            await asyncio.sleep(_CHECK_SECONDS)
            # The newest task of a group is the last one to start.
            newest = {_needs(it): it for it in sorted(self._awaited, key=lambda it: it.created) if it.id}
            self._checks = {needs: self._checks.get(needs, 0) + 1 for needs in newest}
            for needs, count in list(self._checks.items()):
                if count > 1 and count.bit_count() == 1:
                    await self._explain(newest[needs])
        self._is_checking = False

    async def _explain(self, ticket: Ticket) -> None:
        with contextlib.suppress(Error):
            task = await self._client.call("GET /v1/tasks/show", task=ticket.id)
            if task["state"] == "waiting" and task.get("why") and task.get("why_kind") not in _PAUSES:
                nested = (
                    "; a running task waits for it and keeps its own slot in the meantime"
                    if self._awaited.get(ticket)
                    else ""
                )
                seconds = task["state_ms"] // 1000
                log.warning(
                    "task %s of %s has been waiting for %d s: %s%s",
                    ticket.id,
                    task["can"],
                    seconds,
                    task["why"],
                    nested,
                )
