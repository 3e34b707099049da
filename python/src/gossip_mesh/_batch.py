"""The tasks of one `map`."""

import asyncio
from collections import deque
from collections.abc import Generator, Iterable, Sized
from typing import Any

from ._loops import running_loop, tell
from ._progress import Progress
from ._signature import encode_arguments
from ._submitter import Submitter
from ._ticket import Ticket
from ._values import Json, decode_result
from .errors import Error

# The tasks that are open at a time, and the bytes of their inputs. An agent takes 10 000 tasks by default.
_MAX_TASKS = 2048
_MAX_BYTES = 24 << 20


class Batch:
    """Reads the values and the results in the caller's thread, which need not be that of the mesh's loop."""

    def __init__(self, submitter: Submitter, fields: Json, kind: object, *, return_exceptions: bool) -> None:
        self.results: list[Any] = []
        self._submitter = submitter
        self._loop = submitter.client.loop
        self._fields = fields
        self._kind = kind
        self._returns_exceptions = return_exceptions
        # The place of each open task among the results.
        self._open: dict[Ticket, int] = {}
        self._bytes = 0
        # These pass between the caller and the loop.
        self._unsent: deque[Ticket] = deque()
        self._is_send_due = False
        self._ended: deque[Ticket] = deque()
        self._has_ended = asyncio.Event()

    def steps(self, values: Iterable[object], progress: bool | None) -> Generator[bool, None, None]:
        """Fills `results`. It yields after each step, and the caller then awaits `wait` if it has yielded True."""
        label = ",".join([self._fields["can"], *self._fields.get("skills", ())])
        bar = Progress(label, len(values) if isinstance(values, Sized) else None, progress)
        try:
            for value in values:
                self._add(value, bar)
                self._collect(bar)
                yield False
                while len(self._open) >= _MAX_TASKS or self._bytes >= _MAX_BYTES:
                    yield True
                    self._collect(bar)
            while self._open:
                yield True
                self._collect(bar)
        finally:
            bar.close()
            if self._open and running_loop() is self._loop:
                self._cancel()
            elif self._open:
                tell(self._loop, self._cancel)

    async def wait(self) -> None:
        """Waits until a task has ended."""
        while not self._ended:
            self._has_ended.clear()
            await self._has_ended.wait()

    def _add(self, value: object, bar: Progress) -> None:
        try:
            ticket = Ticket(encode_arguments((value,), {}), self._fields)
        except Error as error:
            if not self._returns_exceptions:
                raise
            self.results.append(error)
            return bar.advance()
        ticket.on_end.add(self._note_end)
        self._open[ticket] = len(self.results)
        self._bytes += ticket.size
        self.results.append(None)
        self._unsent.append(ticket)
        if not self._is_send_due:
            self._is_send_due = True
            tell(self._loop, self._send)

    def _collect(self, bar: Progress) -> None:
        while self._ended:
            ticket = self._ended.popleft()
            place = self._open.pop(ticket)
            self._bytes -= ticket.size
            try:
                self.results[place] = decode_result(ticket.result(), self._kind)
            except Error as error:
                if not self._returns_exceptions:
                    raise
                self.results[place] = error
            bar.advance()

    def _send(self) -> None:
        self._is_send_due = False
        while self._unsent:
            self._submitter.submit(self._unsent.popleft(), is_awaited=True)

    def _note_end(self, ticket: Ticket) -> None:
        self._ended.append(ticket)
        self._has_ended.set()

    def _cancel(self) -> None:
        # An interrupted caller may leave tasks that were never submitted. Cancelling those would wait forever for an id.
        self._unsent.clear()
        for ticket in self._open:
            if ticket.is_awaited:
                self._submitter.cancel(ticket)
