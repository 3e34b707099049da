"""One try of a task: the user's function, in its thread or in the user's event loop."""

import asyncio
import contextlib
import contextvars
import functools
import inspect
import logging
import signal
import threading
import time
import traceback
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Coroutine, Generator, Iterator
from typing import Any

from ._calls import declaration_of
from ._hooks import coroutine_hooks, thread_hooks
from ._http import Client
from ._loops import service_loop, start_service, tell
from ._signature import Signature
from ._threads import Threads
from ._values import RECORD_END, Json, encode, encode_part, from_field, millis, to_field
from .errors import Error, Fail, InvalidInput, Retry

job_log = logging.getLogger("gossip_mesh.jobs")

# Longer tracebacks are truncated to their end, which is the most informative part.
_MAX_TRACEBACK = 8000


class CurrentTask:
    """The task being executed. `id` is stable across attempts, and `attempt` counts from 1."""

    def __init__(self, order: Json, client: Client) -> None:
        self.id: str = order["task"]
        self.attempt: int = order["try"]
        self._client = client
        self._progress: str | None = None
        self._reporting: asyncio.Task[None] | None = None
        self._is_stopped = False

    @property
    def is_stopped(self) -> bool:
        """Whether this attempt was cancelled or timed out. Synchronous functions can poll this to return early."""
        return self._is_stopped

    def progress(self, text: str) -> None:
        """Reports up to 200 bytes of progress text in the task's status. Non-blocking and thread-safe."""
        tell(service_loop(), functools.partial(self._set_progress, str(text)[:200]))

    def _set_progress(self, text: str) -> None:
        self._progress = text
        if not self._reporting or self._reporting.done():
            self._reporting = asyncio.create_task(self._report())

    async def _report(self) -> None:
        while self._progress is not None and not self._is_stopped:
            text, self._progress = self._progress, None
            # The task may have ended meanwhile.
            with contextlib.suppress(Error):
                await self._client.call("POST /v1/tasks/progress", task=self.id, text=text)


CURRENT: contextvars.ContextVar[CurrentTask | None] = contextvars.ContextVar("gossip_task", default=None)


def current_task() -> CurrentTask:
    """Returns the task that the calling worker is running."""
    if task := CURRENT.get():
        return task
    hint = (
        "call current_task() in a worker function and pass the result to other threads; in tests, use testing.fake_task"
    )
    raise Error("no task runs here", hint)


class Function:
    """The function of a worker. It sees the context variables of its registration, and a coroutine runs in the loop of `client`."""

    def __init__(self, call: Callable[..., Any], client: Client) -> None:
        self.call = call
        self.signature = Signature(call, is_strict=declaration_of(call) is not None)
        self.signature.check()
        self.is_async = inspect.iscoroutinefunction(call) or inspect.isasyncgenfunction(call)
        self.client = client
        self.loop = client.loop
        self.context = contextvars.copy_context()


class _Unfit(Exception):
    """An input or a result cannot be converted."""


class _UnfitInput(_Unfit):
    """During a deploy, another worker may have the function that takes this input. So the task keeps its tries."""


def _converted(convert: Callable[[Any], Any], value: object, unfit: type[_Unfit] = _Unfit) -> Any:
    try:
        return convert(value)
    except InvalidInput as error:
        raise unfit(f"InvalidInput: {error}") from None


def _describe(error: BaseException) -> str:
    report = traceback.TracebackException.from_exception(error)
    report.stack[:] = [it for it in report.stack if it.filename != __file__]
    trace = "".join(report.format())[-_MAX_TRACEBACK:]
    try:
        text = str(error)
    except Exception:  # noqa: BLE001
        text = "its message cannot be displayed"
    return f"{type(error).__name__}: {text:.1000}\n\n{trace}"


def _failure(error: BaseException) -> Json:
    text = str(error)[:_MAX_TRACEBACK] if isinstance(error, _Unfit) else _describe(error)
    end: Json = {"error": text.encode(errors="replace").decode()}
    if isinstance(error, Fail | _Unfit) and not isinstance(error, _UnfitInput):
        end["final"] = True
    elif isinstance(error, Retry) and error.after is not None:
        end["retry_after_ms"] = millis(error.after)
    return end


def _may_be_ctrl_c(error: BaseException) -> bool:
    is_main = threading.current_thread() is threading.main_thread()
    has_default = signal.getsignal(signal.SIGINT) is signal.default_int_handler
    return isinstance(error, KeyboardInterrupt) and is_main and has_default


class Run:
    """`ended` gets the fields of the task's end when the user's code has returned, in the thread of that code."""

    def __init__(
        self,
        order: Json,
        function: Function,
        client: Client,
        threads: Threads,
        ended: Callable[["Run", Json], None],
        add_part: Callable[[Client, "Run", bytes], Coroutine[Any, Any, None]],
    ) -> None:
        self.task = CurrentTask(order, client)
        self.timeout: float | None = order["timeout_ms"] / 1000 if order.get("timeout_ms") else None
        self.timer: asyncio.TimerHandle | None = None
        # Whether the user's loop has yet to see that the run was stopped.
        self.awaits_loop = False
        # Whether the agent waits for the end of this run.
        self.is_awaited = True
        # A restarted agent adopts the run by its ticket, and needs its parts again. `output_pool` has all of them.
        self.ticket: str = order["ticket"]
        self.output = bytearray()
        self.output_pool: str | None = None
        self._data = from_field("data", order)
        self._function = function
        self._client = client
        self._add_part = add_part
        self._threads = threads
        self._ended = ended
        self._has_parts = False
        self._is_in_loop = False
        self._coroutine: asyncio.Task[None] | None = None

    def start(self) -> None:
        self._started = time.monotonic()
        if self._function.is_async:
            self._to_loop(self._call)
        else:
            self._to_thread(self._call)

    def stop(self) -> None:
        """Cancels a coroutine. A generator ends at its next part, and a plain function runs on."""
        self.task._is_stopped = True
        if self._is_in_loop:
            self.awaits_loop = True
            tell(self._function.loop, self._cancel)

    def _cancel(self) -> None:
        self.awaits_loop = False
        if self._coroutine:
            self._coroutine.cancel()

    def _call(self) -> Any:
        args, kwargs = _converted(self._function.signature.read, self._data, _UnfitInput)
        self._data = b""
        return self._function.call(*args, **kwargs)

    def _end(self, end: Json) -> None:
        if "error" not in end and not self.task.is_stopped:
            seconds = time.monotonic() - self._started
            job_log.debug("task %s of %s has succeeded in %.3f s", self.task.id, self._function.signature.name, seconds)
        self._ended(self, end)

    def _context(self) -> contextvars.Context:
        context = self._function.context.copy()
        context.run(CURRENT.set, self.task)
        return context

    def _to_thread(self, produce: Callable[[], Any]) -> None:
        try:
            self._threads.start(functools.partial(self._context().run, self._in_thread, produce))
        except RuntimeError as error:
            self._end(_failure(error))

    def _in_thread(self, produce: Callable[[], Any]) -> Callable[[], None]:
        try:
            with thread_hooks():
                result = produce()
                if inspect.isawaitable(result) or isinstance(result, AsyncIterator):
                    return functools.partial(self._to_loop, lambda: result)
                end = self._send_parts(result) if isinstance(result, Iterator) else self._result(result)
                # A hook must not commit the half-done work of a function that has returned early.
                if self.task.is_stopped:
                    raise asyncio.CancelledError
        except BaseException as error:  # noqa: BLE001
            end = _failure(error)
        return functools.partial(self._end, end)

    def _send_parts(self, parts: Iterator[object]) -> Json:
        with contextlib.closing(parts) if isinstance(parts, Generator) else contextlib.nullcontext():
            for part in parts:
                if self.task.is_stopped:
                    break
                start_service(self._send(self._client, _converted(encode_part, part))).result()
        return self._end_of_parts()

    def _to_loop(self, produce: Callable[[], Any]) -> None:
        def start() -> None:
            self._coroutine = asyncio.create_task(self._in_loop(produce))
            self._coroutine.add_done_callback(ended)

        def ended(coroutine: "asyncio.Task[None]") -> None:
            # It was cancelled before its first step.
            if coroutine.cancelled():
                self._end(_failure(asyncio.CancelledError()))

        self._is_in_loop = True
        tell(self._function.loop, start, self._context())

    async def _in_loop(self, produce: Callable[[], Any]) -> None:
        try:
            async with coroutine_hooks():
                result = produce()
                if inspect.isawaitable(result):
                    result = await result
                if isinstance(result, Iterator):
                    last_step = functools.partial(self._to_thread, lambda: result)
                else:
                    is_stream = isinstance(result, AsyncIterator)
                    end = await self._stream_parts(result) if is_stream else self._result(result)
                    last_step = functools.partial(self._end, end)
            last_step()
        except BaseException as error:
            self._end(_failure(error))
            if _may_be_ctrl_c(error):
                raise

    async def _stream_parts(self, parts: AsyncIterator[object]) -> Json:
        async with contextlib.aclosing(parts) if isinstance(parts, AsyncGenerator) else contextlib.nullcontext():
            async for part in parts:
                await self._send(self._function.client, _converted(encode_part, part))
        return self._end_of_parts()

    async def _send(self, client: Client, data: bytes) -> None:
        self._has_parts = True
        await self._add_part(client, self, data)

    def _end_of_parts(self) -> Json:
        is_empty_list = not self._has_parts and self._function.signature.yields_records
        return to_field("result", RECORD_END if is_empty_list else b"")

    def _result(self, value: object) -> Json:
        signature = self._function.signature
        # A caller that expects bytes accepts any stored result, so only the worker can detect a wrong type.
        if signature.result_kind is bytes and not isinstance(value, bytes | bytearray | memoryview | str):
            misfit = f"{signature.name} should return bytes, but returned {type(value).__name__}"
            if value is None or not signature.tolerance:
                raise _Unfit(f"InvalidInput: {misfit}")
            signature.tolerance.warn(misfit)
        return to_field("result", _converted(encode, value))
