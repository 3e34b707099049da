"""Runs the tasks of one function, and keeps its slots and time limits. It lives in the service loop."""

import asyncio
import functools
import itertools
import time
import weakref

from ._http import log
from ._loops import spawn, tell
from ._pool import Pool
from ._run import CurrentTask, Function, Run
from ._signature import definition
from ._values import Json
from ._watchdog import watchdog
from .errors import InvalidInput

# Time for tasks to arrive that the agent has handed out just before the slots were closed.
_IN_FLIGHT_SECONDS = 0.05
# Time for a stopped run to return before its slot is withheld.
_STOP_SECONDS = 0.1
# The agent reassigns a cancelled task's slot immediately. The new task waits this long for it, then runs without one.
_SLOT_SECONDS = 5

_all: "weakref.WeakSet[Worker]" = weakref.WeakSet()
_numbers = itertools.count()


def skills_run_by(loop: asyncio.AbstractEventLoop) -> set[str]:
    """The skills whose coroutines cannot run while this loop is blocked."""
    workers = [it for it in _all.copy() if it.function.is_async and it.function.loop is loop and not it.is_retired]
    return {skill for it in workers for skill in it.skills}


class Worker:
    """A run that was stopped keeps its slot until its code returns, so the agent's count of free slots is true."""

    def __init__(self, pool: Pool, function: Function, skills: list[str], slots: int, max_load: int | None) -> None:
        self.number = next(_numbers)
        self.function = function
        self.skills = skills
        self.slots = slots
        self.max_load = max_load
        self.is_retired = False
        self.is_seated = asyncio.Event()
        self._pool = pool
        self._shared = pool.slots
        # The runs whose results the agent waits for.
        self._open: dict[str, Run] = {}
        # The runs whose code has not returned, and those of them that were stopped, with the time of the stop.
        self._busy: set[Run] = set()
        self._stopped: dict[Run, float] = {}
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

    @property
    def usable_slots(self) -> int:
        is_blocked = any(run.awaits_loop for run in self._stopped)
        return 0 if self.is_retired or is_blocked else max(0, self.slots - len(self._stopped))

    def tickets(self) -> list[str]:
        """Names the runs that the agent has to adopt."""
        return [run.ticket for run in self._open.values()]

    async def serve(self) -> None:
        try:
            if not isinstance(self.slots, int | float) or self.slots < 1:
                raise InvalidInput("a worker needs 1 to 16 skills, and at least one slot")
            await self._pool.serve(self)
        finally:
            self.is_retired = True
            self.is_seated.clear()
            self.stop_all()

    def handle(self, order: Json) -> None:
        if order["event"] in ("run", "stop"):
            self._stop(order["task"])
        if order["event"] == "run":
            pool = self._pool
            self._take(Run(order, self.function, pool.client, pool.threads, self._pass_end, pool.results.add_part))

    def stop_all(self) -> None:
        for task in list(self._open):
            self._stop(task)

    async def seated(self) -> None:
        """Waits until the agent has taken this worker."""
        await self.is_seated.wait()

    async def retire(self) -> None:
        """Asks the agent for no more tasks."""
        self.is_retired = True
        await self._pool.offer(self)
        if self.is_seated.is_set():
            await asyncio.sleep(_IN_FLIGHT_SECONDS)

    async def announce_stop(self) -> None:
        """Retires before a planned stop of the process. The runs that the stop cuts short use no try."""
        self._pool.is_stopping = True
        await self.retire()

    async def finished(self, but: CurrentTask | None = None) -> None:
        """Waits until the runs have ended, and the agent has their results."""
        while self.unfinished(but):
            self._changed.clear()
            await self._changed.wait()

    def _take(self, run: Run) -> None:
        self._open[run.task.id] = run
        self._start_or_queue(run)
        if run in self._shared.queued:
            run.timer = asyncio.get_running_loop().call_later(_SLOT_SECONDS, self._start_or_queue, run, True)

    def _start_or_queue(self, run: Run, is_overdue: bool = False) -> None:
        has_slot = is_overdue or len(self._busy) < self.slots
        if has_slot and self._shared.has_room(counts_stopped=not is_overdue):
            self._start(run)
        else:
            self._shared.queued[run] = functools.partial(self._start_or_queue, run, is_overdue)

    def _start(self, run: Run) -> None:
        self._clear_waits(run)
        self._busy.add(run)
        self._shared.busy.add(run)
        if run.timeout:
            run.timer = asyncio.get_running_loop().call_later(run.timeout, self._time_out, run)
            watchdog.watch(run, run.timeout)
        run.start()

    def _clear_waits(self, run: Run) -> None:
        watchdog.forget(run)
        if run.timer:
            run.timer.cancel()
        self._shared.queued.pop(run, None)

    def _stop(self, task: str) -> None:
        if run := self._open.get(task):
            self._settle(run)
            self._interrupt(run)
            spawn(self._withhold_slot(run))

    def _settle(self, run: Run) -> None:
        """Notes that the agent no longer waits for a run."""
        if run.is_awaited:
            run.is_awaited = False
            del self._open[run.task.id]
            self._changed.set()

    def _interrupt(self, run: Run) -> None:
        self._clear_waits(run)
        run.stop()
        if run in self._busy:
            self._stopped.setdefault(run, time.monotonic())
            self._shared.stopped.add(run)

    def _time_out(self, run: Run) -> None:
        async def end() -> None:
            # Withhold the slot first, or the retry would be assigned to it.
            await self._withhold_slot(run)
            self._end(run, {"error": f"TimeoutError: the run took longer than its timeout of {run.timeout:g} s"})

        self._interrupt(run)
        spawn(end())

    async def _withhold_slot(self, run: Run) -> None:
        await asyncio.sleep(_STOP_SECONDS)
        if run in self._stopped and self.is_seated.is_set():
            cause = "a call is blocking the event loop" if run.awaits_loop else "its function is still running"
            name = self.function.signature.name
            log.warning("task %s of %s was stopped, but %s: its slot remains occupied", run.task.id, name, cause)
            self._shared.start_queued()
            await self._pool.offer(self)
            spawn(self._offer_when_unblocked(run))

    async def _offer_when_unblocked(self, run: Run) -> None:
        while run.awaits_loop and self.is_seated.is_set():
            await asyncio.sleep(_STOP_SECONDS)
        await self._pool.offer(self)

    def _pass_end(self, run: Run, end: Json) -> None:
        """Runs in the thread of the user's code. A lone result goes straight to the agent, and others in batches."""
        is_reported = len(self._open) == 1 and self._pool.results.report_directly(run, end)
        tell(self._pool.client.loop, lambda: self._returned(run, end, is_reported=is_reported))

    def _returned(self, run: Run, end: Json, *, is_reported: bool) -> None:
        self._busy.discard(run)
        self._shared.busy.discard(run)
        self._shared.stopped.discard(run)
        if is_reported:
            self._settle(run)
        if self._stopped.pop(run, None) is None:
            self._clear_waits(run)
            self._end(run, end)
        else:
            spawn(self._pool.offer(self))
        self._shared.start_queued()

    def _end(self, run: Run, end: Json) -> None:
        task = run.task
        if not run.is_awaited:
            return
        if error := end.get("error"):
            # Log the failure, because there may be no caller waiting for the task. A call of `dictConfig` or
            # `fileConfig` may have disabled the logger at any time.
            log.disabled = False
            log.warning("task %s of %s has failed in try %d: %s", task.id, ",".join(self.skills), task.attempt, error)
        self._pool.results.report(run, end, self._settle)
