"""Tasks: handing work to other members, and trust in workers."""

# The overloads for generators overlap on purpose: the first match applies.
# mypy: disable-error-code="overload-overlap"

import asyncio
import codecs
import contextlib
from collections.abc import AsyncGenerator, Awaitable, Callable, Iterable
from typing import TYPE_CHECKING, Any, TypeVar, overload

from ._batch import Batch
from ._calls import Call, Parts, Skills, Target, TaskOptions, check_options
from ._collector import Collector
from ._handle import Task
from ._http import Client
from ._kinds import reader
from ._selection import select_skills
from ._signature import encode_arguments
from ._submitter import Submitter
from ._ticket import Ticket
from ._values import Kind, decode_line, decode_result, parse
from ._workers import Workers
from .errors import InvalidInput, TaskFailed, Unconfirmed

if TYPE_CHECKING:
    from typing_extensions import Unpack

A = TypeVar("A")
T = TypeVar("T")
Skill = Skills | Callable[..., Any] | Call[Any]

# Interval at which `map` yields to the event loop while consuming a slow iterable.
_TURN_SECONDS = 0.02


class Tasks(Workers):
    def __init__(self, client: Client) -> None:
        super().__init__(client)
        self._submitter = Submitter(client, self._spawn)
        self._collector = Collector(client, self._spawn)

    def _target(self, skill: Skill) -> Target:
        target = skill.target if isinstance(skill, Call) else Target.of(skill)
        return select_skills(target, target.function, self._offers()) if target.function else target

    def _prepare(
        self, skill: Skill, value: object, kind: object, options: TaskOptions, *, is_awaited: bool = True
    ) -> tuple[Ticket, object]:
        """Converts the input, and checks the kind of the result before any work is done. Any thread may call it."""
        target = self._target(skill)
        if isinstance(skill, Call) and not (isinstance(value, str) and not value):
            raise InvalidInput("the call already has its arguments", "pass the kind as kind=…")
        data = skill.data if isinstance(skill, Call) else encode_arguments((value,), {})
        kind = target.result_kind if kind is None else kind
        reader(kind)
        return Ticket(data, target.fields(options, is_awaited=is_awaited)), kind

    @overload
    async def submit(self, skill: Call[T], **options: "Unpack[TaskOptions]") -> Task[T]: ...
    @overload
    async def submit(self, skill: Callable[[], Parts[str]], **options: "Unpack[TaskOptions]") -> Task[str]: ...
    @overload
    async def submit(self, skill: Callable[[], Parts[bytes]], **options: "Unpack[TaskOptions]") -> Task[bytes]: ...
    @overload
    async def submit(self, skill: Callable[[], Parts[T]], **options: "Unpack[TaskOptions]") -> Task[list[T]]: ...
    @overload
    async def submit(self, skill: Callable[[], Awaitable[T]], **options: "Unpack[TaskOptions]") -> Task[T]: ...
    @overload
    async def submit(self, skill: Callable[[], T], **options: "Unpack[TaskOptions]") -> Task[T]: ...
    @overload
    async def submit(
        self, skill: Callable[[A], Parts[str]], value: A, **options: "Unpack[TaskOptions]"
    ) -> Task[str]: ...
    @overload
    async def submit(
        self, skill: Callable[[A], Parts[bytes]], value: A, **options: "Unpack[TaskOptions]"
    ) -> Task[bytes]: ...
    @overload
    async def submit(
        self, skill: Callable[[A], Parts[T]], value: A, **options: "Unpack[TaskOptions]"
    ) -> Task[list[T]]: ...
    @overload
    async def submit(
        self, skill: Callable[[A], Awaitable[T]], value: A, **options: "Unpack[TaskOptions]"
    ) -> Task[T]: ...
    @overload
    async def submit(self, skill: Callable[[A], T], value: A, **options: "Unpack[TaskOptions]") -> Task[T]: ...
    @overload
    async def submit(self, skill: Skills, value: object = "", **options: "Unpack[TaskOptions]") -> Task[Any]: ...
    async def submit(self, skill: Skill, value: object = "", **options: "Unpack[TaskOptions]") -> Task[Any]:
        """Submits a task, and returns once it has been replicated to the members that are reachable.

        Raises `Unconfirmed` if the task was accepted, but could not be saved or replicated in time.

        Not cancel safe: the task may still run. To submit it again safely, use an `idempotency_key`.
        """
        return await self._submit(*self._prepare(skill, value, None, options, is_awaited=False))

    async def _submit(self, ticket: Ticket, kind: object) -> Task[Any]:
        self.api.check()
        self._submitter.submit(ticket, is_awaited=False)
        await ticket.until(lambda: ticket.id)
        if not ticket.id:
            ticket.result()
        if ticket.unconfirmed:
            error = Unconfirmed(ticket.unconfirmed, "the task may still run: `mesh.task(error.task)` follows it")
            error.kind = "task_not_safe"
            error.task = ticket.id
            raise error
        self._collector.add(ticket)
        return Task(ticket, self._submitter, kind)

    @overload
    def task(self, id: str, kind: type[T]) -> Task[T]: ...
    @overload
    def task(self, id: str, kind: Kind = None) -> Task[Any]: ...
    def task(self, id: str, kind: Kind = None) -> Task[Any]:
        """Returns a handle to a task submitted by any member. No request is made until the handle is used."""
        if not isinstance(id, str) or not id:
            raise InvalidInput(f"{id!r:.80} is not a task id", "to declare a function, write @gossip_mesh.worker")
        reader(kind)
        return Task(Ticket(b"", {}, id), self._submitter, kind)

    @overload
    async def run(self, skill: Call[T], **options: "Unpack[TaskOptions]") -> T: ...
    @overload
    async def run(self, skill: Callable[[], Parts[str]], **options: "Unpack[TaskOptions]") -> str: ...
    @overload
    async def run(self, skill: Callable[[], Parts[bytes]], **options: "Unpack[TaskOptions]") -> bytes: ...
    @overload
    async def run(self, skill: Callable[[], Parts[T]], **options: "Unpack[TaskOptions]") -> list[T]: ...
    @overload
    async def run(self, skill: Callable[[], Awaitable[T]], **options: "Unpack[TaskOptions]") -> T: ...
    @overload
    async def run(self, skill: Callable[[], T], **options: "Unpack[TaskOptions]") -> T: ...
    @overload
    async def run(self, skill: Callable[[A], Parts[str]], value: A, **options: "Unpack[TaskOptions]") -> str: ...
    @overload
    async def run(self, skill: Callable[[A], Parts[bytes]], value: A, **options: "Unpack[TaskOptions]") -> bytes: ...
    @overload
    async def run(self, skill: Callable[[A], Parts[T]], value: A, **options: "Unpack[TaskOptions]") -> list[T]: ...
    @overload
    async def run(self, skill: Callable[[A], Awaitable[T]], value: A, **options: "Unpack[TaskOptions]") -> T: ...
    @overload
    async def run(self, skill: Callable[[A], T], value: A, **options: "Unpack[TaskOptions]") -> T: ...
    @overload
    async def run(self, skill: Skills, value: object, kind: type[T], **options: "Unpack[TaskOptions]") -> T: ...
    @overload
    async def run(self, skill: Skills | Call[Any], *, kind: type[T], **options: "Unpack[TaskOptions]") -> T: ...
    @overload
    async def run(
        self, skill: Skills, value: object = "", kind: Kind = None, **options: "Unpack[TaskOptions]"
    ) -> Any: ...
    async def run(self, skill: Skill, value: object = "", kind: Kind = None, **options: "Unpack[TaskOptions]") -> Any:
        """Runs a task on any member with the skill, and returns its result. Cancelling the call cancels the task."""
        ticket, result_kind = self._prepare(skill, value, kind, options)
        return decode_result(await self._run(ticket), result_kind)

    async def _run(self, ticket: Ticket) -> bytes:
        self.api.check()
        self._submitter.submit(ticket, is_awaited=True)
        try:
            await ticket.ended()
            return ticket.result()
        finally:
            self._submitter.cancel(ticket)

    @overload
    async def map(
        self,
        skill: Callable[[A], Parts[str]],
        values: Iterable[A],
        *,
        progress: bool | None = None,
        **options: "Unpack[TaskOptions]",
    ) -> list[str]: ...
    @overload
    async def map(
        self,
        skill: Callable[[A], Parts[bytes]],
        values: Iterable[A],
        *,
        progress: bool | None = None,
        **options: "Unpack[TaskOptions]",
    ) -> list[bytes]: ...
    @overload
    async def map(
        self,
        skill: Callable[[A], Parts[T]],
        values: Iterable[A],
        *,
        progress: bool | None = None,
        **options: "Unpack[TaskOptions]",
    ) -> list[list[T]]: ...
    @overload
    async def map(
        self,
        skill: Callable[[A], Awaitable[T]],
        values: Iterable[A],
        *,
        progress: bool | None = None,
        **options: "Unpack[TaskOptions]",
    ) -> list[T]: ...
    @overload
    async def map(
        self,
        skill: Callable[[A], T],
        values: Iterable[A],
        *,
        progress: bool | None = None,
        **options: "Unpack[TaskOptions]",
    ) -> list[T]: ...
    @overload
    async def map(
        self,
        skill: Callable[[A], object],
        values: Iterable[A],
        *,
        progress: bool | None = None,
        return_exceptions: bool,
        **options: "Unpack[TaskOptions]",
    ) -> list[Any]: ...
    @overload
    async def map(
        self,
        skill: Skills,
        values: Iterable[object],
        kind: type[T],
        *,
        progress: bool | None = None,
        **options: "Unpack[TaskOptions]",
    ) -> list[T]: ...
    @overload
    async def map(
        self,
        skill: Skills,
        values: Iterable[object],
        kind: Kind = None,
        *,
        progress: bool | None = None,
        return_exceptions: bool = False,
        **options: "Unpack[TaskOptions]",
    ) -> list[Any]: ...
    async def map(
        self,
        skill: Skills | Callable[..., Any],
        values: Iterable[object],
        kind: Kind = None,
        *,
        progress: bool | None = None,
        return_exceptions: bool = False,
        **options: "Unpack[TaskOptions]",
    ) -> list[Any]:
        """Runs a task for each value, and returns the results in input order. A failure cancels the other tasks.

        Cancelling the call cancels all unfinished tasks, and discards the results so far.
        """
        self.api.check()
        batch = self._batch(skill, kind, return_exceptions, options)
        turn = self._loop.time()
        with contextlib.closing(batch.steps(values, progress)) as steps:
            for must_wait in steps:
                if must_wait or self._loop.time() - turn > _TURN_SECONDS:
                    await (batch.wait() if must_wait else asyncio.sleep(0))
                    turn = self._loop.time()
        return batch.results

    def _batch(self, skill: Skill, kind: object, return_exceptions: bool, options: TaskOptions) -> Batch:
        if isinstance(skill, Call):
            raise InvalidInput("the call already has its arguments", "pass the function or the skill")
        check_options(options, are_shared=True)
        target = self._target(skill)
        kind = target.result_kind if kind is None else kind
        reader(kind)
        fields = target.fields(options, is_awaited=True)
        return Batch(self._submitter, fields, kind, return_exceptions=return_exceptions)

    async def stream(
        self, skill: Skill, value: object = "", kind: Kind = None, **options: "Unpack[TaskOptions]"
    ) -> AsyncGenerator[Any, None]:
        """Runs a task and streams its result, as chunks of text or bytes, or as complete values of another type.

        `kind` defaults to the type in the function's annotation, or to text if there is none. Not cancel safe:
        cancelling a read, like closing the generator, ends the stream and cancels the task.
        """
        self.api.check()
        signature = self._target(skill).signature
        ticket, part_kind = self._prepare(skill, value, kind or (signature and signature.part_kind) or str, options)
        text = codecs.getincrementaldecoder("utf-8")("replace")
        pending = b""
        items: list[Any]
        async with contextlib.aclosing(self._pieces(ticket)) as pieces:
            async for piece, is_last in pieces:
                if part_kind is bytes:
                    items = [piece] if piece else []
                elif part_kind is str:
                    whole = parse(piece) if is_last and not ticket.output else None
                    items = [it for it in [whole if isinstance(whole, str) else text.decode(piece, is_last)] if it]
                else:
                    *lines, pending = (pending + piece + b"\n" * is_last).split(b"\n")
                    items = [decode_line(line, part_kind) for line in lines if line.strip()]
                for item in items:
                    yield item

    async def _pieces(self, ticket: Ticket) -> AsyncGenerator[tuple[bytes, bool], None]:
        """Runs a task. Yields the new bytes of its result, and whether they are the last ones."""
        self._submitter.submit(ticket, is_awaited=True)
        seen = 0
        try:
            while True:
                await ticket.until(lambda: len(ticket.output) > seen)  # noqa: B023
                if len(ticket.output) == seen:
                    break
                piece = bytes(ticket.output[seen:])
                seen += len(piece)
                yield piece, False
            if not ticket.result().startswith(ticket.output):
                message = f"task {ticket.id} ran again, and its result differs from the parts already received"
                raise TaskFailed(message, ticket.id, "done", ticket.worker)
            yield ticket.result()[seen:], True
        finally:
            self._submitter.cancel(ticket)

    async def trust(self) -> dict[str, float]:
        """Returns this member's trust scores (0 to 1), keyed by worker name. New workers start at 0.5."""
        return {it["name"]: it["score"] for it in (await self.api.call("GET /v1/trust"))["members"]}
