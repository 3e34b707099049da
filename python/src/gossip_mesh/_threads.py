"""Threads for the user's plain functions."""

import queue
import threading
from collections.abc import Callable


class Threads:
    """Starts each job at once, in the thread that was used last if one is idle.

    Unlike the threads of a ThreadPoolExecutor, these do not keep the program alive. A run that a closed mesh has given
    up would otherwise finish here while it starts again elsewhere.
    """

    def __init__(self) -> None:
        self._idle: list[queue.SimpleQueue[Callable[[], Callable[[], None]] | None]] = []
        self._is_closed = False
        self._lock = threading.Lock()

    def start(self, job: Callable[[], Callable[[], None]]) -> None:
        """The job returns its last step, which runs when the thread counts as idle again."""
        with self._lock:
            jobs = self._idle.pop() if self._idle else None
        if jobs is None:
            jobs = queue.SimpleQueue()
            threading.Thread(target=self._work, args=(jobs,), name="gossip-worker", daemon=True).start()
        jobs.put(job)

    def _work(self, jobs: "queue.SimpleQueue[Callable[[], Callable[[], None]] | None]") -> None:
        while job := jobs.get():
            last_step = job()
            with self._lock:
                if self._is_closed:
                    jobs.put(None)
                else:
                    self._idle.append(jobs)
            last_step()
            del job, last_step

    def close(self) -> None:
        with self._lock:
            self._is_closed = True
            while self._idle:
                self._idle.pop().put(None)
