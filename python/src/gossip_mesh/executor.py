"""A `concurrent.futures` executor that runs calls on any member."""

import asyncio
import builtins
import concurrent.futures
import contextlib
import queue
import threading
import weakref
from collections.abc import Callable, Iterable
from concurrent.futures import Future
from typing import Any, TypeVar

from ._calls import Target, TaskOptions, declaration_of
from ._http import Client, log
from ._kinds import reader
from ._loops import running_loop, service_loop, spawn, start_service, tell
from ._signature import definition, encode_arguments
from ._submitter import Submitter
from ._ticket import Ticket
from ._tolerance import Tolerance
from ._values import decode_result
from ._worker import skills_run_by
from .errors import Error, TaskFailed

T = TypeVar("T")

# The time for the agent to say whether a call has started.
_ANSWER_SECONDS = 10
# A closing mesh gives up its calls if none of them has a worker after this time.
_WORKER_SECONDS = 5
# The executors of one mesh share their connections.
_submitters: "weakref.WeakValueDictionary[Client, Submitter]" = weakref.WeakValueDictionary()


class _Call(Future[Any]):
    """The future of a task. It can be cancelled only until the task starts."""

    def __init__(self, ticket: Ticket, target: Target, submitter: Submitter, tolerance: Tolerance | None) -> None:
        super().__init__()
        self.ticket = ticket
        self.target = target
        self._submitter = submitter
        self._read_result = tolerance.read_result if tolerance else decode_result
        # While a cancellation is in flight, its answer decides about the future.
        self._deciding = threading.RLock()
        self._is_withdrawn = False

    def running(self) -> bool:
        """Asks the agent, unless the call is known to have started."""
        with self._deciding:
            if self._is_pending() and self.ticket.id:
                with contextlib.suppress(Error, concurrent.futures.TimeoutError):
                    if start_service(self._has_started()).result(_ANSWER_SECONDS):
                        self.set_running_or_notify_cancel()
        return super().running()

    def _is_pending(self) -> bool:
        return not (self.done() or super().running() or self._is_withdrawn)

    async def _has_started(self) -> bool:
        return bool((await self._submitter.client.call("GET /v1/tasks/show", task=self.ticket.id))["try"])

    def cancel(self) -> bool:
        with self._deciding:
            if self._is_pending():
                with contextlib.suppress(Error, concurrent.futures.TimeoutError):
                    self._is_withdrawn = start_service(self._withdraw()).result(_ANSWER_SECONDS)
                    if not self._is_withdrawn:
                        self.set_running_or_notify_cancel()
            if not self._is_withdrawn or self.cancelled():
                return self._is_withdrawn
            super().cancel()
            # Only this wakes `concurrent.futures.wait`.
            self.set_running_or_notify_cancel()
            return True

    async def _withdraw(self) -> bool:
        """Cancels the task unless it has started. Returns whether it will never run."""
        ticket = self.ticket
        if not ticket.was_sent and ticket.outcome is None:
            self._submitter.cancel(ticket)
            return True
        await ticket.until(lambda: ticket.id)
        if ticket.outcome is not None or await self._has_started():
            return False
        ticket.is_cancelled = True
        task = await self._submitter.client.call("POST /v1/tasks/cancel", task=ticket.id)
        return bool(task["state"] == "cancelled" and not task["try"])

    def settle(self) -> None:
        with self._deciding:
            if self._is_withdrawn:
                return
            if self._is_pending():
                self.set_running_or_notify_cancel()
        try:
            result = self._read_result(self.ticket.result(), self.target.result_kind)
        except TaskFailed as failure:
            self.set_exception(_as_raised(failure, self.target.function))
        except Exception as error:  # noqa: BLE001
            self.set_exception(error)
        else:
            self.set_result(result)


def _as_raised(failure: TaskFailed, function: Callable[..., Any] | None) -> TaskFailed:
    """Gives the failure the class of the worker's exception too, if that is built in or in the function's module."""
    name = failure.reason.partition(":")[0]
    names = getattr(definition(function), "__globals__", {}) if function else {}
    raised = names.get(name, getattr(builtins, name, None))
    if not (isinstance(raised, type) and issubclass(raised, Exception)) or issubclass(raised, StopIteration):
        return failure
    try:
        both: type[TaskFailed] = type(raised.__name__, (TaskFailed, raised), {"__module__": TaskFailed.__module__})
        error = both.__new__(both)
    except TypeError:
        return failure
    error.args = failure.args
    vars(error).update(vars(failure))
    return error


class Executor(concurrent.futures.Executor):
    """Created by `Mesh.executor`. Functions are not serialized: a worker must offer the function's name as a skill.

    Calls do not depend on the mesh's event loop. Their callbacks run in a thread owned by the executor.
    """

    def __init__(self, client: Client, target_of: Callable[[Any], Target], options: TaskOptions) -> None:
        self._submitter = _submitters.setdefault(client, Submitter(client, spawn))
        self._target_of = target_of
        self._options = options
        self._tolerances: dict[str, Tolerance] = {}
        self._is_shut_down = False
        self._open: set[_Call] = set()
        self._ended: queue.SimpleQueue[_Call] = queue.SimpleQueue()
        # It runs while calls are open.
        self._settler: threading.Thread | None = None
        self._lock = threading.Lock()

    def submit(self, fn: Callable[..., T] | str, /, *args: Any, **kwargs: Any) -> Future[T]:
        """Submits a task for the skill `fn`, or for the skill of the function."""
        target = self._target_of(fn)
        tolerance = None
        if target.signature and not declaration_of(fn):
            name = target.signature.name
            tolerance = self._tolerances.setdefault(name, Tolerance(name))
        else:
            reader(target.result_kind)
        fields = target.fields(self._options, is_awaited=True)
        call = _Call(Ticket(encode_arguments(args, kwargs), fields), target, self._submitter, tolerance)
        call.ticket.on_end.add(lambda _: self._ended.put(call))
        with self._lock:
            if self._is_shut_down:
                raise RuntimeError("cannot schedule new futures after shutdown")
            self._submitter.client.check_open()
            self._open.add(call)
            if not self._settler:
                self._settler = threading.Thread(target=self._settle_all, name="gossip-executor", daemon=True)
                self._settler.start()
        tell(service_loop(), lambda: self._submitter.submit(call.ticket, is_awaited=True))
        return call

    def _settle_all(self) -> None:
        while True:
            call = self._ended.get()
            try:
                call.settle()
            except BaseException:  # noqa: BLE001
                log.exception("a future's callback raised an exception")
            with self._lock:
                self._open.discard(call)
                if not self._open:
                    self._settler = None
                    return

    def shutdown(self, wait: bool = True, *, cancel_futures: bool = False) -> None:
        with self._lock:
            self._is_shut_down = True
            settler = self._settler
        if cancel_futures:
            # The oldest calls start first, and would take the slots that are left.
            for call in sorted(self._pending(), key=lambda it: -it.ticket.created):
                call.cancel()
        if wait and settler and settler is not threading.current_thread():
            _refuse_deadlock(self._pending())
            settler.join()

    def _pending(self) -> list[_Call]:
        with self._lock:
            return [it for it in self._open if not it.done()]

    async def _finish(self) -> None:
        """Waits for the open calls, as a program does at its exit, unless none of them has a worker."""
        loop = asyncio.get_running_loop()
        check_at = loop.time() + _WORKER_SECONDS
        while self._settler:
            await asyncio.sleep(0.02)
            if loop.time() >= check_at:
                # The callback that is left may be the one that closes the mesh.
                if not (calls := self._pending()):
                    return
                check_at = loop.time() + _WORKER_SECONDS
                if not await self._has_hope(calls):
                    return log.warning("the mesh is closed, and %d calls of an executor have no worker", len(calls))

    async def _has_hope(self, calls: list[_Call]) -> bool:
        """Asks for the oldest call of each skill."""
        oldest = {it.ticket.fields["can"]: it.ticket for it in sorted(calls, key=lambda it: -it.ticket.created)}
        with contextlib.suppress(Error):
            for ticket in oldest.values():
                await ticket.until(lambda: ticket.id)  # noqa: B023
                task = await self._submitter.client.call("GET /v1/tasks/show", task=ticket.id)
                if task.get("why_kind") != "no_worker":
                    return True
        return False


def _refuse_deadlock(calls: Iterable[_Call]) -> None:
    if (loop := running_loop()) and (stuck := skills_run_by(loop) & {it.ticket.fields["can"] for it in calls}):
        raise RuntimeError(
            f"waiting for the executor would block the event loop that runs the worker for {min(stuck)}: "
            "await the futures with asyncio.wrap_future first, or use the executor in a thread"
        )
