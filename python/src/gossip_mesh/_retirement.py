"""Ends a worker process that has a hung function or old code, without harm to its healthy jobs."""

import asyncio
import contextlib
import inspect
import os
import socket
import sys
import time

from ._http import log
from ._loops import tell
from ._signature import definition
from ._stage import Stage
from ._worker import Worker

_CHECK_SECONDS = 0.25
_EXIT_RETIRED = 75


class Sources:
    """The files of the imported modules, apart from Python's own and the installed libraries."""

    def __init__(self) -> None:
        self._changed_at: dict[str, int] = {}
        self.changed_file()

    def changed_file(self) -> str | None:
        for module in sys.modules.copy().values():
            path = inspect.getattr_static(module, "__file__", None)
            if not isinstance(path, str) or "/lib/python3" in path:
                continue
            # An editor may be about to put a new file in its place.
            with contextlib.suppress(OSError):
                changed_at = os.stat(path).st_mtime_ns
                if self._changed_at.setdefault(path, changed_at) != changed_at:
                    return path
        return None


class Retirement:
    """Only the end of the process frees the slot of a hung thread. This runs in the service loop, which never hangs."""

    def __init__(self, lifeline: socket.socket, hung_after: float, sources: Sources | None) -> None:
        self.has_successor = False
        self._lifeline = lifeline
        self._hung_after = hung_after
        self._sources = sources
        self._job_loop = asyncio.get_running_loop()
        # The time of a probe that the loop of the jobs has not answered yet.
        self._probed_at: float | None = None

    async def watch(self, workers: list[Worker]) -> None:
        while not self._is_worn(workers):
            await asyncio.sleep(_CHECK_SECONDS)
        Stage.WORN.report(self._lifeline)

        # A process without jobs exits immediately, which frees capacity for its replacement.
        while not self.has_successor and any(it.unfinished(None) for it in self._able_to_finish(workers)):
            await asyncio.sleep(_CHECK_SECONDS)
        await asyncio.gather(*(it.retire() for it in workers))

        finishing = {it: asyncio.create_task(it.finished()) for it in workers}
        while running := [finishing[it] for it in self._able_to_finish(workers) if not finishing[it].done()]:
            await asyncio.wait(running, timeout=_CHECK_SECONDS)

        # The jobs that are left start elsewhere without losing a try.
        await asyncio.gather(*(it.announce_stop() for it in workers))
        with contextlib.suppress(OSError, ValueError):
            sys.stdout.flush()
        os._exit(_EXIT_RETIRED)

    def _is_worn(self, workers: list[Worker]) -> bool:
        if hung := [it.function.signature.name for it in workers if it.hung_seconds >= self._hung_after]:
            log.error("%s did not return after its task was stopped; replacing this process", hung[0])
            return True
        if self._sources and (path := self._sources.changed_file()):
            log.info("%s has changed; replacing this process", path)
            return True
        return False

    def _able_to_finish(self, workers: list[Worker]) -> list[Worker]:
        """No coroutine can end while a hung one blocks their loop."""
        if any(it.hung_seconds and _needs_loop(it) for it in workers) and self._is_loop_blocked():
            return [it for it in workers if not _needs_loop(it)]
        return workers

    def _is_loop_blocked(self) -> bool:
        probed_at = self._probed_at
        if probed_at is None:
            self._probed_at = time.monotonic()
            tell(self._job_loop, self._answer_probe)
            return False
        return time.monotonic() - probed_at >= self._hung_after

    def _answer_probe(self) -> None:
        self._probed_at = None


def _needs_loop(worker: Worker) -> bool:
    written = definition(worker.function.call)
    return worker.function.is_async or inspect.iscoroutinefunction(written) or inspect.isasyncgenfunction(written)
