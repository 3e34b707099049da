"""Tasks: handing work to other members, doing theirs, and trust in workers."""

import asyncio
import codecs
from collections.abc import AsyncGenerator, Callable, Iterable, Mapping, Sequence, Sized
from typing import TYPE_CHECKING, Any, TypedDict, TypeVar

from ._http import Client
from ._progress import Progress
from ._session import Session
from ._submitter import Submitter, Ticket
from ._values import JSON_END, Kind, decode, encode, millis
from ._worker import Worker
from .errors import Error, InvalidInput, TaskFailed

if TYPE_CHECKING:
    from typing_extensions import Unpack

F = TypeVar("F", bound=Callable[..., Any])
Skills = str | Sequence[str]

# The tasks of one `map` that are open at a time. An agent takes 10 000 by default.
_WINDOW = 2048


class TaskOptions(TypedDict, total=False):
    """The options of `gossip submit`. Times are in seconds."""

    retries: int
    timeout: float
    expires: float
    priority: int
    once: bool
    best: bool
    key: str
    tags: Mapping[str, str]
    share: int
    min_trust: float


def _names(skills: Skills) -> list[str]:
    return [skills] if isinstance(skills, str) else list(skills)


class Task:
    """A submitted task. It goes on if nobody waits for it."""

    def __init__(self, ticket: Ticket, client: Client, submitter: Submitter) -> None:
        self._ticket, self._client, self._submitter = ticket, client, submitter

    @property
    def id(self) -> str:
        return self._ticket.id

    @property
    def worker(self) -> str | None:
        """The member that has ended the task."""
        return self._ticket.worker

    async def result(self, kind: Kind = None) -> Any:
        """Waits for the result, or raises `TaskFailed`."""
        return decode(await self._ticket.result(), kind)

    async def cancel(self) -> None:
        """Cancels the task, and waits until it has ended."""
        self._submitter.cancel(self._ticket)
        await self._ticket.until(bool)

    async def rate(self, good: bool) -> None:
        """Judges the result. Workers with bad results get fewer tasks, from other members too."""
        await self._client.call("POST /v1/tasks/rate", task=self.id, verdict="good" if good else "bad")


class Tasks(Session):
    def __init__(self, client: Client) -> None:
        super().__init__(client)
        self._submitter = Submitter(client, self._spawn)
        self._workers: list[Worker] = []

    def worker(self, skill: Skills, *, slots: int = 1, max_load: int | None = None) -> Callable[[F], F]:
        """Decorates a function that runs the tasks of a skill, `slots` at a time. A generator streams its result."""
        if callable(skill):
            raise InvalidInput("a worker needs the name of its skill", 'write @mesh.worker("NAME")')

        def register(function: F) -> F:
            worker = Worker(self.api, function, {"can": _names(skill), "slots": slots, "max_load": max_load})
            self._workers.append(worker)
            self._spawn(worker.serve())
            return function

        return register

    def _submit(self, skill: Skills, data: bytes, options: TaskOptions) -> Ticket:
        if unknown := options.keys() - TaskOptions.__optional_keys__:
            raise TypeError(f"a task has no option {unknown.pop()!r}")
        first, *others = _names(skill) or [""]
        fields: dict[str, Any] = {"can": first, **options, **({"skills": others} if others else {})}
        for name in fields.keys() & {"timeout", "expires"}:
            fields[f"{name}_ms"] = millis(fields.pop(name))
        return self._submitter.submit(data, fields)

    async def submit(self, skill: Skills, value: object = "", **options: "Unpack[TaskOptions]") -> Task:
        """Submits a task, and returns once other members have copies of it."""
        ticket = self._submit(skill, encode(value), options)
        await ticket.until(lambda: ticket.id)
        if not ticket.id:
            await ticket.result()
        return Task(ticket, self.api, self._submitter)

    async def run(self, skill: Skills, value: object = "", kind: Kind = None, **options: "Unpack[TaskOptions]") -> Any:
        """Runs a task on any member with the skill, and returns its result. Cancelling the call cancels the task."""
        return await self._run(skill, encode(value), kind, options)

    async def _run(self, skill: Skills, data: bytes, kind: Kind, options: TaskOptions) -> Any:
        ticket = self._submit(skill, data, options)
        try:
            return decode(await ticket.result(), kind)
        finally:
            self._submitter.cancel(ticket)

    async def map(
        self,
        skill: Skills,
        values: Iterable[object],
        kind: Kind = None,
        *,
        progress: bool | None = None,
        return_exceptions: bool = False,
        **options: "Unpack[TaskOptions]",
    ) -> list[Any]:
        """Runs a task for each value, and returns the results in their order. A failure cancels the other tasks."""
        total = len(values) if isinstance(values, Sized) else None
        bar, waiting = Progress(",".join(_names(skill)), total, progress), enumerate(values)
        results: dict[int, Any] = {}

        async def run_some() -> None:
            for index, value in waiting:
                try:
                    results[index] = await self._run(skill, encode(value), kind, options)
                except Error as error:
                    if not return_exceptions:
                        raise
                    results[index] = error
                bar.advance()

        runners = [asyncio.create_task(run_some()) for _ in range(min(_WINDOW, _WINDOW if total is None else total))]
        try:
            await asyncio.gather(*runners)
        finally:
            for runner in runners:
                runner.cancel()
            bar.close()
            await asyncio.gather(*runners, return_exceptions=True)
        return [results[index] for index in range(len(results))]

    async def stream(
        self, skill: Skills, value: object = "", kind: type = str, **options: "Unpack[TaskOptions]"
    ) -> AsyncGenerator[Any, None]:
        """Runs a task, and yields its result as it grows: pieces of text or bytes, or whole JSON values of a kind."""
        ticket, seen, pending = self._submit(skill, encode(value), options), 0, b""
        text = codecs.getincrementaldecoder("utf-8")("replace")
        try:
            is_last = False
            while not is_last:
                await ticket.until(lambda: len(ticket.output) > seen)  # noqa: B023
                is_last = len(ticket.output) == seen
                output = await ticket.result() if is_last else ticket.output
                if is_last and not output.startswith(ticket.output):
                    message = f"task {ticket.id} ran again, and its result differs from the parts so far"
                    raise TaskFailed(message, ticket.id, "done", ticket.worker)
                piece, seen = bytes(output[seen:]), len(output)
                if kind in (str, bytes):
                    items = [it for it in [piece if kind is bytes else text.decode(piece, is_last)] if it]
                else:
                    *lines, pending = (pending + piece + b"\n" * is_last).split(b"\n")
                    items = [decode(line + JSON_END, kind) for line in lines if line.strip()]
                for item in items:
                    yield item
        finally:
            self._submitter.cancel(ticket)

    async def trust(self) -> dict[str, float]:
        """Returns this member's scores of the workers by name, from 0 to 1. A newcomer has 0.5."""
        return {it["name"]: it["score"] for it in (await self.api.call("GET /v1/trust"))["members"]}
