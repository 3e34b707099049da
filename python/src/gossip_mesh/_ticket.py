"""The state of one task in this program."""

import asyncio
import os
import time
from collections.abc import Callable

from ._values import Json, from_field, to_field
from .errors import Error, TaskFailed


class Ticket:
    """`changed` is set when the task is accepted, has more output, or has ended.

    A ticket without fields stands for a task that is known only by its id.
    """

    def __init__(self, data: bytes, fields: Json, id: str = "") -> None:
        self.id = id
        self.fields = fields
        self.size = len(data)
        self.created = time.monotonic()
        self.was_sent = False
        # Whether the call that submits the task also waits for its result.
        self.is_awaited = False
        self.is_duplicate = False
        self.is_cancelled = False
        # The agent's reason why the accepted task has not been saved or replicated.
        self.unconfirmed: str | None = None
        # The number of calls that follow the task to its end.
        self.followers = 0
        self.worker: str | None = None
        self.output = bytearray()
        self.outcome: bytes | Error | None = None
        self.changed = asyncio.Event()
        self.on_end: set[Callable[[Ticket], object]] = set()
        self._data = data
        self._attempt = 0
        self._key = os.urandom(12).hex()

    @property
    def may_run_twice(self) -> bool:
        return not self.fields.get("once") and self.fields.get("retries") != 0

    @property
    def has_users_key(self) -> bool:
        return self.fields.get("idempotency_key") is not None

    def request(self, has_past: bool) -> Json:
        """With the key, the agent knows a task that is submitted again. One with a past may know the user's key."""
        request = self.fields | to_field("data", self._data)
        if not self.has_users_key:
            request["idempotency_key"] = self._key
            request["generated_key"] = True
        if self.was_sent or (self.has_users_key and has_past):
            request["repeated"] = True
        return request

    async def until(self, condition: Callable[[], object]) -> None:
        while self.outcome is None and not condition():
            self.changed.clear()
            await self.changed.wait()

    async def ended(self) -> None:
        await self.until(lambda: False)

    def result(self) -> bytes:
        """Returns the output of a task that has ended, or raises its error."""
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
        self.worker = line.get("worker")
        state = line["state"]
        output = from_field("result", line)
        if state == "done":
            # A late result replaces a loss or a failure.
            if isinstance(self.outcome, TaskFailed):
                self.outcome = output
            return self.settle(output)
        where = f" at {self.worker}" if self.worker else ""
        why = output.decode(errors="replace")
        ending = {"failed": "has failed", "expired": "has expired"}.get(state, f"was {state}")
        failure = TaskFailed(f"task {self.id} {ending}{where}: {why}".strip(": "), self.id, state, self.worker)
        failure.reason = why
        self.settle(failure)

    def settle(self, outcome: bytes | Error) -> None:
        if self.outcome is None:
            self.outcome = outcome
            self._data = b""
            self.changed.set()
            while self.on_end:
                self.on_end.pop()(self)
