"""Runs a function for the tasks of a skill."""

import asyncio
import contextlib
import inspect
import traceback
from collections import deque
from collections.abc import AsyncIterator, Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from ._http import Client, Interrupted, log
from ._session import take_batch
from ._values import Json, decode_call, encode, from_field, kinds_of, to_field
from .errors import AgentUnreachable, Error

# The end of a traceback that is longer than this tells the most.
_MAX_TRACEBACK = 8000
# Time for tasks to arrive that the agent has handed out just before the slots were closed.
_IN_FLIGHT_SECONDS = 0.05


def _describe(error: BaseException) -> str:
    report = traceback.TracebackException.from_exception(error)
    report.stack[:] = [it for it in report.stack if not it.filename.endswith((__file__, "/futures/thread.py"))]
    trace = "".join(report.format())[-_MAX_TRACEBACK:]
    return f"{type(error).__name__}: {error!s:.1000}\n\n{trace}".encode(errors="replace").decode()


class Worker:
    """Coroutines run in the event loop, and other functions in a thread for each slot."""

    def __init__(self, client: Client, function: Callable[..., Any], seat: Json) -> None:
        self._client, self._function, self._seat = client, function, seat
        # The agent's number for this worker, while the two are connected.
        self._number: int | None = None
        self._is_retired = False
        self._kind = kinds_of(function)[0]
        self._is_async = inspect.iscoroutinefunction(function) or inspect.isasyncgenfunction(function)
        self._threads = ThreadPoolExecutor(max(1, seat["slots"]), "gossip-worker")
        self._running: dict[str, asyncio.Task[None]] = {}
        self._ends: deque[tuple[Json, int]] = deque()
        self._reporting: asyncio.Task[None] | None = None

    async def serve(self) -> None:
        async with contextlib.aclosing(self._client.follow("POST /v1/tasks/work", **self._seat)) as orders:
            try:
                async for order in orders:
                    if order["event"] == "start":
                        # The tasks of an earlier connection start elsewhere.
                        self._stop(*self._running)
                        self._number = order["seat"]
                        if self._is_retired:
                            await self._close_slots()
                    elif order["event"] == "run":
                        self._stop(order["task"])
                        self._running[order["task"]] = asyncio.create_task(self._run(order))
                    elif order["event"] == "stop":
                        self._stop(order["task"])
            finally:
                self._number = None
                self._stop(*self._running)
                self._threads.shutdown(wait=False, cancel_futures=True)

    @property
    def running(self) -> set["asyncio.Task[None]"]:
        return set(self._running.values())

    @property
    def reporting(self) -> "asyncio.Task[None] | None":
        """The request that takes results to the agent, if one is under way."""
        return self._reporting if self._reporting and not self._reporting.done() else None

    async def retire(self) -> None:
        """Asks the agent for no more tasks."""
        self._is_retired = True
        if self._number is not None:
            await self._close_slots()
            await asyncio.sleep(_IN_FLIGHT_SECONDS)

    async def _close_slots(self) -> None:
        # An agent that has stopped gives no more tasks either.
        with contextlib.suppress(Error):
            await self._client.call("PUT /v1/tasks/work", seat=self._number, slots=0)

    def _stop(self, *tasks: str) -> None:
        for task in tasks:
            if running := self._running.pop(task, None):
                running.cancel()

    async def _run(self, order: Json) -> None:
        task, limit = order["task"], order.get("timeout_ms")
        try:
            output = await (asyncio.wait_for(self._call(order), limit / 1000) if limit else self._call(order))
            end, size = to_field("result", output), len(output)
        except (Exception, SystemExit, asyncio.CancelledError) as error:  # noqa: BLE001
            end, size = {"error": _describe(error)}, _MAX_TRACEBACK
        if self._running.get(task) is asyncio.current_task():
            del self._running[task]
            self._ends.append((end | {"task": task}, size))
            if not self.reporting:
                self._reporting = asyncio.create_task(self._report())

    async def _call(self, order: Json) -> bytes:
        args, kwargs = decode_call(from_field("data", order), self._kind)
        in_thread = asyncio.get_running_loop().run_in_executor
        if self._is_async:
            result = self._function(*args, **kwargs)
        else:
            result = await in_thread(self._threads, lambda: self._call_blocking(args, kwargs))
        if inspect.isawaitable(result):
            result = await result
        if isinstance(result, AsyncIterator):
            async for part in result:
                await self._send_part(order, part)
        elif isinstance(result, Iterator):
            while (part := await in_thread(self._threads, next, result, self)) is not self:
                await self._send_part(order, part)
        else:
            return encode(result)
        return b""

    def _call_blocking(self, args: list[Any], kwargs: Json) -> Any:
        try:
            return self._function(*args, **kwargs)
        except StopIteration as error:
            # A future of asyncio cannot carry this exception.
            raise RuntimeError("the function raised StopIteration") from error

    async def _send_part(self, order: Json, part: object) -> None:
        fields = to_field("data", encode(part)) | {"task": order["task"], "try": order["try"]}
        await self._client.call("POST /v1/tasks/part", **fields)

    async def _report(self) -> None:
        """One request is in flight. The next one has all tasks that have ended meanwhile."""
        while ends := take_batch(self._ends):
            try:
                await self._client.call("POST /v1/tasks/ends", tasks=ends)
            except Interrupted:
                # The agent ignores the end of a task that no longer runs there.
                self._ends.extend((it, len(str(it))) for it in ends)
                await asyncio.sleep(0.1)
            except Error as error:
                log.warning("the agent has not taken %d results: %s", len(ends), error)
                if not isinstance(error, AgentUnreachable):
                    why = f"the agent has refused the result: {error}"
                    self._ends.extend(({"task": it["task"], "error": why}, 0) for it in ends if "error" not in it)
