"""The violations and latencies recorded in a run."""

import statistics
from collections import Counter, defaultdict
from collections.abc import Awaitable, Callable

from launcher import exceeds_timed_bound

from .clock import eventually, now

# Later violations of the same kind are only counted.
SHOWN = 8


class Aborted(Exception):
    """The run cannot continue, so it is inconclusive."""


class Report:
    def __init__(self) -> None:
        self.violations: Counter[str] = Counter()
        self.counts: Counter[str] = Counter()
        # Seconds from healing until a part worked, for each round.
        self.recoveries: defaultdict[str, list[float]] = defaultdict(list)
        # The longest delay of this process. A large one means that the machine was overloaded.
        self.delay = 0.0

    def note(self, text: str) -> None:
        print(f"{now():7.2f} {text}", flush=True)

    def violation(self, kind: str, text: str) -> None:
        self.violations[kind] += 1
        if self.violations[kind] <= SHOWN:
            self.note(f"VIOLATION {kind}: {text}")

    def latency(self, what: str, seconds: float, bound: float) -> None:
        if exceeds_timed_bound(f"{now():7.2f} {what}, in seconds", seconds, bound):
            self.violation("slow", what)

    async def timed_wait(self, what: str, condition: Callable[[], Awaitable[bool]], bound: float) -> bool:
        """Like `eventually`, and reports the wait as a latency."""
        begun, holds = now(), await eventually(condition)
        self.latency(f"wait for {what}", now() - begun, bound)
        return holds

    def summarize(self, title: str) -> None:
        if self.counts:
            print(", ".join(f"{name} {count}" for name, count in sorted(self.counts.items())))
        for part, times in self.recoveries.items():
            print(f"{part} recovered after {statistics.median(times):.1f} s (median), {max(times):.1f} s (worst)")
        if self.delay:
            print(f"this process ran up to {self.delay:.2f} s late")
        answered = sum(count for name, count in self.counts.items() if name.endswith(".answered"))
        found = ", ".join(f"{count} {kind}" for kind, count in self.violations.items()) or "none"
        extent = f"{answered} operations, {self.counts['faults']} faults; " if self.counts else ""
        print(f"{title}: {extent}violations: {found}")
