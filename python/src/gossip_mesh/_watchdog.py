"""Ends a process whose interpreter cannot keep a task's timeout, because a function holds the global lock."""

import faulthandler
import sys
import time

# The timer refuses times of centuries.
_LONGEST_SECONDS = 1e9


class Watchdog:
    """It is off until `grace` is set. Its timer is a thread in C, which prints the stack of each thread and exits."""

    def __init__(self) -> None:
        self.grace: float | None = None
        self._deadlines: dict[object, float] = {}
        self._armed_for: float | None = None

    def watch(self, run: object, timeout: float) -> None:
        """Ends the process after the timeout and the grace, unless `forget` comes first."""
        if self.grace is not None:
            self._deadlines[run] = time.monotonic() + timeout + self.grace
            self._arm()

    def forget(self, run: object) -> None:
        if self._deadlines.pop(run, None) is not None:
            self._arm()

    def _arm(self) -> None:
        deadline = min(self._deadlines.values(), default=None)
        if deadline == self._armed_for:
            return
        self._armed_for = deadline
        if deadline is None:
            faulthandler.cancel_dump_traceback_later()
        else:
            seconds = min(max(deadline - time.monotonic(), 0.001), _LONGEST_SECONDS)
            faulthandler.dump_traceback_later(seconds, file=sys.__stderr__ or 2, exit=True)


watchdog = Watchdog()
