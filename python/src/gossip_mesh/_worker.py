"""Takes the tasks of a skill from the agent, and keeps its slots and time limits. It lives in the service loop."""

import asyncio
import contextlib
import time
import weakref
from collections import deque

from ._direct import MAX_BYTES, Direct
from ._http import Client, Interrupted, log
from ._loops import running_loop, spawn, tell
from ._run import CurrentTask, Function, Run
from ._session import take_batch
from ._signature import definition
from ._threads import Threads
from ._values import Json
from ._watchdog import watchdog
from .errors import AgentUnreachable, Error

# Time for tasks to arrive that the agent has handed out just before the slots were closed.
_IN_FLIGHT_SECONDS = 0.05
# Time for a stopped run to return before its slot is withheld.
_STOP_SECONDS = 0.1
# The agent fills the slot of a cancelled task at once. That task waits so long for the slot, and then runs without one.
_SLOT_SECONDS = 5

_all: "weakref.WeakSet[Worker]" = weakref.WeakSet()


def skills_run_by(loop: asyncio.AbstractEventLoop) -> set[str]:
    """The skills whose coroutines cannot run while this loop is blocked."""
    workers = [it for it in _all.copy() if it.function.is_async and it.function.loop is loop and not it.is_retired]
    return {skill for it in workers for skill in it.skills}


class Worker:
    """A run that was stopped keeps its slot until its code returns, so the agent's count of free slots is true."""

    def __init__(self, client: Client, function: Function, skills: list[str], slots: int, max_load: int | None) -> None:
        self.function = function
        self.skills = skills
        self.is_retired = False
        self._client = client
        self._slots = slots
        self._max_load = max_load
        # The agent's number for this worker while the two are connected, and the slots that it knows of.
        self._seat: int | None = None
        self._offered = slots
        self._offering = asyncio.Lock()
        self._threads = Threads()
        self._direct = Direct(client)
        # The runs whose results the agent waits for. Those in `_queued` have no slot yet.
        self._open: dict[str, Run] = {}
        self._queued: deque[Run] = deque()
        # The runs whose code has not returned, and those of them that were stopped, with the time of the stop.
        self._busy: set[Run] = set()
        self._stopped: dict[Run, float] = {}
        self._ends: deque[tuple[Json, int]] = deque()
        self._is_reporting = False
        self._changed = asyncio.Event()
        _all.add(self)

    def is_replaced_by(self, other: "Worker") -> bool:
        """One definition may serve a skill several times, as with one closure for each device."""
        old, new = definition(self.function.call), definition(other.function.call)
        if getattr(old, "__code__", old) is getattr(new, "__code__", new):
            return False
        has_same_name = getattr(old, "__qualname__", None) == getattr(new, "__qualname__", "")
        shared = set(self.skills) & set(other.skills)
        return set(self.skills) == set(other.skills) or (has_same_name and bool(shared))

    @property
    def hung_seconds(self) -> float:
        """The longest time for which a stopped run has not returned. Any thread may ask."""
        now = time.monotonic()
        return now - min(self._stopped.copy().values(), default=now)

    def unfinished(self, but: CurrentTask | None) -> int:
        return sum(run.task is not but for run in self._open.copy().values())

    async def serve(self) -> None:
        seat = {"can": self.skills, "slots": self._slots, "max_load": self._max_load}
        async with contextlib.aclosing(self._client.follow("POST /v1/tasks/work", **seat)) as orders:
            try:
                async for order in orders:
                    if order["event"] == "start":
                        # The tasks of an earlier connection start elsewhere.
                        self._stop(*self._open)
                        self._seat = order["seat"]
                        self._offered = self._slots
                        self._changed.set()
                        await self._offer()
                    elif order["event"] == "run":
                        self._stop(order["task"])
                        self._take(Run(order, self.function, self._client, self._threads, self._pass_end))
                    elif order["event"] == "stop":
                        self._stop(order["task"])
            finally:
                self.is_retired = True
                self._seat = None
                self._stop(*self._open)
                self._threads.close()
                self._direct.close()

    async def seated(self) -> None:
        """Waits until the agent has taken this worker."""
        while self._seat is None:
            self._changed.clear()
            await self._changed.wait()

    async def retire(self) -> None:
        """Asks the agent for no more tasks."""
        self.is_retired = True
        if self._seat is not None and self._offered:
            await self._offer()
            await asyncio.sleep(_IN_FLIGHT_SECONDS)

    async def announce_stop(self) -> None:
        """Retires before a planned stop. The runs that the stop cuts short use no try."""
        self.is_retired = True
        async with self._offering:
            if self._seat is not None:
                # Agents up to 0.1.3 refuse the field, and count the tries.
                with contextlib.suppress(Error):
                    await self._client.call("PUT /v1/tasks/work", seat=self._seat, slots=0, stopping=True)
        await self.retire()

    async def finished(self, but: CurrentTask | None = None) -> None:
        """Waits until the runs have ended, and the agent has their results."""
        while self.unfinished(but) or self._is_reporting:
            self._changed.clear()
            await self._changed.wait()

    def _take(self, run: Run) -> None:
        self._open[run.task.id] = run
        if len(self._busy) < self._slots:
            self._start(run)
        else:
            self._queued.append(run)
            run.timer = asyncio.get_running_loop().call_later(_SLOT_SECONDS, self._start, run)

    def _start(self, run: Run) -> None:
        self._clear_waits(run)
        self._busy.add(run)
        if run.timeout:
            run.timer = asyncio.get_running_loop().call_later(run.timeout, self._time_out, run)
            watchdog.watch(run, run.timeout)
        run.start()

    def _clear_waits(self, run: Run) -> None:
        watchdog.forget(run)
        if run.timer:
            run.timer.cancel()
        if run in self._queued:
            self._queued.remove(run)

    def _stop(self, *tasks: str) -> None:
        for task in tasks:
            if run := self._open.pop(task, None):
                self._interrupt(run)
                spawn(self._withhold_slot(run))
                self._changed.set()

    def _interrupt(self, run: Run) -> None:
        self._clear_waits(run)
        run.stop()
        if run in self._busy:
            self._stopped.setdefault(run, time.monotonic())

    def _time_out(self, run: Run) -> None:
        async def end() -> None:
            # The slot goes first, or the next try would get it.
            await self._withhold_slot(run)
            self._end(run, {"error": f"TimeoutError: the run took longer than its timeout of {run.timeout:g} s"})

        self._interrupt(run)
        spawn(end())

    async def _withhold_slot(self, run: Run) -> None:
        await asyncio.sleep(_STOP_SECONDS)
        if run in self._stopped and self._seat is not None:
            cause = "a call blocks the event loop" if run.awaits_loop else "its function runs on"
            name = self.function.signature.name
            log.warning("task %s of %s was stopped, but %s: its slot stays taken", run.task.id, name, cause)
            await self._offer()
            spawn(self._offer_when_unblocked(run))

    async def _offer_when_unblocked(self, run: Run) -> None:
        while run.awaits_loop and self._seat is not None:
            await asyncio.sleep(_STOP_SECONDS)
        await self._offer()

    async def _offer(self) -> None:
        """Tells the agent the number of slots that can be used."""
        async with self._offering:
            is_blocked = any(run.awaits_loop for run in self._stopped)
            slots = 0 if self.is_retired or is_blocked else max(0, self._slots - len(self._stopped))
            if self._seat is not None and slots != self._offered:
                self._offered = slots
                # An agent that has stopped gives no more tasks either.
                with contextlib.suppress(Error):
                    await self._client.call("PUT /v1/tasks/work", seat=self._seat, slots=slots)

    def _pass_end(self, run: Run, end: Json) -> None:
        """Runs in the thread of the user's code. A lone result goes straight to the agent, and others in batches."""
        answer = None
        is_short = "result" in end and len(end["result"]) <= MAX_BYTES
        if is_short and len(self._open) == 1 and not run.task.is_stopped and not running_loop():
            ends = [end | {"task": run.task.id}]
            answer = self._direct.exchange(self._client.encode("POST /v1/tasks/ends", {"tasks": ends}))
        tell(self._client.loop, lambda: self._returned(run, end, is_reported=bool(answer)))

    def _returned(self, run: Run, end: Json, *, is_reported: bool) -> None:
        self._busy.discard(run)
        if is_reported and self._open.get(run.task.id) is run:
            del self._open[run.task.id]
            self._changed.set()
        if self._stopped.pop(run, None) is None:
            self._clear_waits(run)
            self._end(run, end)
        else:
            spawn(self._offer())
        if self._queued and len(self._busy) < self._slots:
            self._start(self._queued[0])

    def _end(self, run: Run, end: Json) -> None:
        task = run.task
        if self._open.get(task.id) is not run:
            return
        del self._open[task.id]
        if error := end.get("error"):
            # Nobody may wait for the task.
            log.warning("task %s of %s has failed in try %d: %s", task.id, ",".join(self.skills), task.attempt, error)
        size = sum(len(it) for it in end.values() if isinstance(it, str))
        self._ends.append((end | {"task": task.id}, size))
        if not self._is_reporting:
            self._is_reporting = True
            spawn(self._report())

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
                    self._ends.extend((it, len(str(it))) for it in _second_choice(ends, error))
        self._is_reporting = False
        self._changed.set()


def _second_choice(ends: list[Json], error: Error) -> list[Json]:
    """The ends to send in the place of those that the agent has refused."""
    # Agents up to 0.1.2 do not know the fields that steer retries.
    plain = [{"task": it["task"], "error": it["error"]} if "error" in it else it for it in ends]
    if plain != ends:
        return plain
    why = f"the agent has refused the result: {error}"
    return [{"task": it["task"], "error": why} for it in ends if "error" not in it]
