"""The blocking forms of the calls that submit tasks and wait for them."""

# The overloads for generators overlap on purpose: the first match applies.
# mypy: disable-error-code="overload-overlap"

import contextlib
from collections.abc import Awaitable, Callable, Iterable
from typing import TYPE_CHECKING, Any, Generic, TypeVar, overload

from . import _handle, mesh
from ._calls import Call, Parts, Skills, TaskOptions
from ._tasks import Skill
from ._threadsafe import blocking, check_thread, in_loop, wait
from ._ticket import Ticket
from ._values import Kind, decode_result

A = TypeVar("A")
T = TypeVar("T")
if TYPE_CHECKING:
    import typing_extensions
    from typing_extensions import Unpack

    R = typing_extensions.TypeVar("R", default=Any)
else:
    R = TypeVar("R")


class Task(Generic[R]):
    """A handle to a submitted task. The task runs whether or not you wait for it."""

    def __init__(self, inner: _handle.Task[R]) -> None:
        self._inner = inner

    def __repr__(self) -> str:
        return repr(self._inner)

    @property
    def id(self) -> str:
        return self._inner.id

    @property
    def is_duplicate(self) -> bool:
        """Whether the idempotency key matched an existing task, so that no new task was created."""
        return self._inner.is_duplicate

    @property
    def worker(self) -> str | None:
        return self._inner.worker

    @overload
    def result(self, kind: None = None, *, timeout: float | None = None) -> R: ...
    @overload
    def result(self, kind: type[T], *, timeout: float | None = None) -> T: ...
    @overload
    def result(self, kind: Kind, *, timeout: float | None = None) -> Any: ...
    def result(self, kind: Kind = None, *, timeout: float | None = None) -> Any:
        """Waits for the result, or raises `TaskFailed`.

        Raises `WaitTimeout` after `timeout`, without cancelling the task. Neither does Ctrl-C cancel it, and a later
        call returns its result.
        """
        return decode_result(wait(lambda: self._inner._output(kind, timeout)), kind or self._inner._kind)

    status = blocking(_handle.Task.status)
    cancel = blocking(_handle.Task.cancel)
    rate = blocking(_handle.Task.rate)


class Tasks:
    _inner: mesh.Mesh

    @overload
    def submit(self, skill: Call[T], **options: "Unpack[TaskOptions]") -> Task[T]: ...
    @overload
    def submit(self, skill: Callable[[], Parts[str]], **options: "Unpack[TaskOptions]") -> Task[str]: ...
    @overload
    def submit(self, skill: Callable[[], Parts[bytes]], **options: "Unpack[TaskOptions]") -> Task[bytes]: ...
    @overload
    def submit(self, skill: Callable[[], Parts[T]], **options: "Unpack[TaskOptions]") -> Task[list[T]]: ...
    @overload
    def submit(self, skill: Callable[[], Awaitable[T]], **options: "Unpack[TaskOptions]") -> Task[T]: ...
    @overload
    def submit(self, skill: Callable[[], T], **options: "Unpack[TaskOptions]") -> Task[T]: ...
    @overload
    def submit(self, skill: Callable[[A], Parts[str]], value: A, **options: "Unpack[TaskOptions]") -> Task[str]: ...
    @overload
    def submit(self, skill: Callable[[A], Parts[bytes]], value: A, **options: "Unpack[TaskOptions]") -> Task[bytes]: ...
    @overload
    def submit(self, skill: Callable[[A], Parts[T]], value: A, **options: "Unpack[TaskOptions]") -> Task[list[T]]: ...
    @overload
    def submit(self, skill: Callable[[A], Awaitable[T]], value: A, **options: "Unpack[TaskOptions]") -> Task[T]: ...
    @overload
    def submit(self, skill: Callable[[A], T], value: A, **options: "Unpack[TaskOptions]") -> Task[T]: ...
    @overload
    def submit(self, skill: Skills, value: object = "", **options: "Unpack[TaskOptions]") -> Task[Any]: ...
    def submit(self, skill: Skill, value: object = "", **options: "Unpack[TaskOptions]") -> Task[Any]:
        """Submits a task, and returns once it has been replicated to the members that are reachable.

        Raises `Unconfirmed` if the task was accepted, but could not be saved or replicated in time.

        If the call is interrupted, the task may still run. To repeat it safely, use an `idempotency_key`.
        """
        ticket, kind = self._inner._prepare(skill, value, None, options, is_awaited=False)
        return Task(wait(lambda: self._inner._submit(ticket, kind)))

    @overload
    def task(self, id: str, kind: type[T]) -> Task[T]: ...
    @overload
    def task(self, id: str, kind: Kind = None) -> Task[Any]: ...
    def task(self, id: str, kind: Kind = None) -> Task[Any]:
        """Returns the handle of a task that any member has submitted."""
        return Task(self._inner.task(id, kind))

    @overload
    def run(self, skill: Call[T], **options: "Unpack[TaskOptions]") -> T: ...
    @overload
    def run(self, skill: Callable[[], Parts[str]], **options: "Unpack[TaskOptions]") -> str: ...
    @overload
    def run(self, skill: Callable[[], Parts[bytes]], **options: "Unpack[TaskOptions]") -> bytes: ...
    @overload
    def run(self, skill: Callable[[], Parts[T]], **options: "Unpack[TaskOptions]") -> list[T]: ...
    @overload
    def run(self, skill: Callable[[], Awaitable[T]], **options: "Unpack[TaskOptions]") -> T: ...
    @overload
    def run(self, skill: Callable[[], T], **options: "Unpack[TaskOptions]") -> T: ...
    @overload
    def run(self, skill: Callable[[A], Parts[str]], value: A, **options: "Unpack[TaskOptions]") -> str: ...
    @overload
    def run(self, skill: Callable[[A], Parts[bytes]], value: A, **options: "Unpack[TaskOptions]") -> bytes: ...
    @overload
    def run(self, skill: Callable[[A], Parts[T]], value: A, **options: "Unpack[TaskOptions]") -> list[T]: ...
    @overload
    def run(self, skill: Callable[[A], Awaitable[T]], value: A, **options: "Unpack[TaskOptions]") -> T: ...
    @overload
    def run(self, skill: Callable[[A], T], value: A, **options: "Unpack[TaskOptions]") -> T: ...
    @overload
    def run(self, skill: Skills, value: object, kind: type[T], **options: "Unpack[TaskOptions]") -> T: ...
    @overload
    def run(self, skill: Skills | Call[Any], *, kind: type[T], **options: "Unpack[TaskOptions]") -> T: ...
    @overload
    def run(self, skill: Skills, value: object = "", kind: Kind = None, **options: "Unpack[TaskOptions]") -> Any: ...
    def run(self, skill: Skill, value: object = "", kind: Kind = None, **options: "Unpack[TaskOptions]") -> Any:
        """Runs a task on any member with the skill, and returns its result. Ctrl-C cancels the task."""
        ticket, result_kind = self._inner._prepare(skill, value, kind, options)
        check_thread()
        self._inner.api.check_open()
        try:
            self._inner._submitter.run_briefly(ticket)
            output = wait(lambda: self._inner._run(ticket)) if ticket.outcome is None else ticket.result()
        except BaseException:
            if ticket.was_sent and ticket.outcome is None:
                in_loop(lambda: self._withdraw(ticket))
            raise
        return decode_result(output, result_kind)

    def _withdraw(self, ticket: Ticket) -> None:
        # Once `_run` has started, it cancels the task itself.
        if not ticket.is_awaited:
            self._inner._submitter.withdraw(ticket)

    @overload
    def map(
        self,
        skill: Callable[[A], Parts[str]],
        values: Iterable[A],
        *,
        progress: bool | None = None,
        **options: "Unpack[TaskOptions]",
    ) -> list[str]: ...
    @overload
    def map(
        self,
        skill: Callable[[A], Parts[bytes]],
        values: Iterable[A],
        *,
        progress: bool | None = None,
        **options: "Unpack[TaskOptions]",
    ) -> list[bytes]: ...
    @overload
    def map(
        self,
        skill: Callable[[A], Parts[T]],
        values: Iterable[A],
        *,
        progress: bool | None = None,
        **options: "Unpack[TaskOptions]",
    ) -> list[list[T]]: ...
    @overload
    def map(
        self,
        skill: Callable[[A], Awaitable[T]],
        values: Iterable[A],
        *,
        progress: bool | None = None,
        **options: "Unpack[TaskOptions]",
    ) -> list[T]: ...
    @overload
    def map(
        self,
        skill: Callable[[A], T],
        values: Iterable[A],
        *,
        progress: bool | None = None,
        **options: "Unpack[TaskOptions]",
    ) -> list[T]: ...
    @overload
    def map(
        self,
        skill: Callable[[A], object],
        values: Iterable[A],
        *,
        progress: bool | None = None,
        return_exceptions: bool,
        **options: "Unpack[TaskOptions]",
    ) -> list[Any]: ...
    @overload
    def map(
        self,
        skill: Skills,
        values: Iterable[object],
        kind: type[T],
        *,
        progress: bool | None = None,
        **options: "Unpack[TaskOptions]",
    ) -> list[T]: ...
    @overload
    def map(
        self,
        skill: Skills,
        values: Iterable[object],
        kind: Kind = None,
        *,
        progress: bool | None = None,
        return_exceptions: bool = False,
        **options: "Unpack[TaskOptions]",
    ) -> list[Any]: ...
    def map(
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

        Ctrl-C cancels all unfinished tasks.
        """
        self._inner.api.check_open()
        batch = self._inner._batch(skill, kind, return_exceptions, options)
        with contextlib.closing(batch.steps(values, progress)) as steps:
            for must_wait in steps:
                if must_wait:
                    wait(batch.wait)
        return batch.results
