"""Submits tasks in batches, and follows each one to its end, also through restarts of the agent."""

import asyncio
import contextlib
import os
import sys
from collections import deque
from collections.abc import Callable, Coroutine
from typing import Any

from ._http import Client, Interrupted, log
from ._session import take_batch
from ._values import Json, from_field, to_field
from .errors import AgentUnreachable, Busy, Error, InvalidInput, NotFound, TaskFailed, from_agent

# Each batch keeps a connection until its last task has ended. The agent's socket takes 1024.
_MAX_BATCHES = 256


class Ticket:
    """The state of one task. `changed` is set when it is accepted, has more output, or has ended."""

    def __init__(self, data: bytes, fields: Json) -> None:
        # With the key, the agent knows a task that is submitted again.
        self.request = fields | to_field("data", data) | {"idempotency_key": os.urandom(12).hex()}
        self.size, self.id, self.is_cancelled = len(data), "", False
        self.worker: str | None = None
        self.output, self._attempt = bytearray(), 0
        self.outcome: bytes | Error | None = None
        self.changed = asyncio.Event()

    async def until(self, condition: Callable[[], object]) -> None:
        while self.outcome is None and not condition():
            self.changed.clear()
            await self.changed.wait()

    async def result(self) -> bytes:
        await self.until(bool)
        if not isinstance(self.outcome, bytes):
            raise (self.outcome or Error()).with_traceback(None)
        return self.outcome

    def add_part(self, line: Json) -> None:
        """Keeps the parts of one try only: another try may give other output."""
        self._attempt = self._attempt or line["try"]
        if line["try"] == self._attempt and line["offset"] <= len(self.output):
            self.output += from_field("data", line)[len(self.output) - line["offset"] :]
            self.changed.set()

    def end(self, line: Json) -> None:
        self.worker, state, output = line.get("worker"), line["state"], from_field("result", line)
        if state == "done":
            return self.settle(output)
        where, why = f" at {self.worker}" if self.worker else "", output.decode(errors="replace")
        ending = {"failed": "has failed", "expired": "has expired"}.get(state, f"was {state}")
        self.settle(TaskFailed(f"task {self.id} {ending}{where}: {why}".strip(": "), self.id, state, self.worker))

    def settle(self, outcome: bytes | Error) -> None:
        if self.outcome is None:
            self.outcome = outcome
            self.changed.set()


class Submitter:
    """The tasks that are submitted in one turn of the event loop share a request."""

    def __init__(self, client: Client, spawn: Callable[[Coroutine[Any, Any, None]], "asyncio.Task[None]"]) -> None:
        self._client, self._spawn = client, spawn
        self._waiting: deque[tuple[Ticket, int]] = deque()
        self.cancelling: set[asyncio.Task[None]] = set()
        self._batches, self._is_due, self._has_warned = 0, False, False

    def submit(self, data: bytes, fields: Json) -> Ticket:
        self._client.check()
        ticket = Ticket(data, fields)
        self._waiting.append((ticket, ticket.size))
        self._start_batch()
        return ticket

    def cancel(self, ticket: Ticket) -> None:
        ticket.is_cancelled = True
        if ticket.outcome is None and not self._client.is_closed:
            self.cancelling.add(request := self._spawn(self._cancel(ticket)))
            request.add_done_callback(self.cancelling.discard)

    async def _cancel(self, ticket: Ticket) -> None:
        # A task may run before its id is known here.
        await ticket.until(lambda: ticket.id)
        try:
            if ticket.outcome is None:
                await self._client.call("POST /v1/tasks/cancel", task=ticket.id)
        except Error as error:
            log.warning("task %s was not cancelled: %s", ticket.id, error)

    def close(self) -> None:
        while self._waiting:
            self._waiting.popleft()[0].settle(AgentUnreachable("the mesh is closed"))

    def _start_batch(self) -> None:
        if self._waiting and not self._is_due and self._batches < _MAX_BATCHES:
            self._is_due, self._batches = True, self._batches + 1
            self._spawn(self._follow_batch())

    async def _follow_batch(self) -> None:
        tickets, self._is_due, failure = take_batch(self._waiting), False, None
        self._start_batch()
        try:
            while tickets := [it for it in tickets if self._is_open(it)]:
                with contextlib.suppress(Interrupted):
                    await self._exchange(tickets)
                if any(it.outcome is None for it in tickets):
                    await asyncio.sleep(0.1)
                    await self._prepare_repeat(tickets)
        except Error as error:
            failure = error
            if isinstance(error, InvalidInput) and len(tickets) > 1:
                # One task may be the cause. With this size each gets a request of its own.
                while tickets:
                    tickets[-1].request["repeated"] = bool(tickets[-1].id)
                    self._waiting.appendleft((tickets.pop(), sys.maxsize))
        finally:
            for ticket in tickets:
                ticket.settle(failure or AgentUnreachable("the mesh is closed"))
            self._batches -= 1
        self._start_batch()

    @staticmethod
    def _is_open(ticket: Ticket) -> bool:
        if ticket.is_cancelled and not ticket.request.get("repeated"):
            ticket.settle(TaskFailed("the task was cancelled", state="cancelled"))
        return ticket.outcome is None

    async def _prepare_repeat(self, tickets: list[Ticket]) -> None:
        """A task that the cluster has forgotten is submitted anew, unless it must not run twice."""
        for ticket in tickets:
            if (
                ticket.outcome is None
                and ticket.id
                and (ticket.request.get("once") or ticket.request.get("retries") == 0)
            ):
                try:
                    await self._client.call("GET /v1/tasks/show", task=ticket.id)
                except NotFound:
                    ticket.end({"state": "lost", "result": "the agent has restarted, and does not know it"})

    async def _exchange(self, tickets: list[Ticket]) -> None:
        requests = [ticket.request for ticket in tickets]
        for ticket in tickets:
            ticket.request = ticket.request | {"repeated": True}
        async with self._client.stream("POST /v1/tasks/batch", tasks=requests, wait=True) as lines:
            has_refused = False
            async for line in lines:
                if line["event"] == "accepted":
                    self._accept(tickets[line["index"]], line)
                elif line["event"] == "part":
                    tickets[line["index"]].add_part(line)
                elif line["event"] == "ended":
                    tickets[line["index"]].end(line)
                elif line["event"] == "refused":
                    # The agent refuses all later tasks of the batch too. They are submitted again.
                    if not has_refused and not isinstance(error := from_agent(line), Busy):
                        tickets[line["index"]].settle(error)
                    tickets[line["index"]].request, has_refused = requests[line["index"]], True

    def _accept(self, ticket: Ticket, line: Json) -> None:
        ticket.id = line["task"]
        ticket.changed.set()
        problem = line.get("error") or line.get("warning")
        if problem and not self._has_warned:
            log.warning("task %s: %s", ticket.id, problem)
        self._has_warned = bool(problem)
