"""The common part of the workloads: clients at every agent, which can be paused between rounds."""

import asyncio
from abc import ABC, abstractmethod
from collections.abc import Awaitable, Callable, Coroutine, Iterable
from itertools import count
from random import Random

from .agents import Agent, Cluster
from .api import NOT_SENT, Answer

Job = Coroutine[None, None, None]

# It does not fit a datagram.
LARGE = "#" * 3000
LARGE_SHARE = 0.03


class Workload(ABC):
    name: str

    def __init__(self, cluster: Cluster) -> None:
        self.cluster, self.report = cluster, cluster.report
        self.is_held = False
        self._under_way = 0
        self._serials = count(1)

    @abstractmethod
    def jobs(self) -> list[Job]:
        """The clients. They run until they are cancelled."""

    async def settle(self) -> list[str]:
        """Waits after healing until this part works. Returns the problems that remain."""
        return []

    async def judge(self) -> None:
        """Checks the history of the whole run."""

    async def conclude(self, is_settled: bool = False) -> None:
        """Runs the final checks, and reports their violations."""
        problems = [] if is_settled else await self.settle()
        await self.judge()
        if not self.report.counts[f"{self.name}.answered"]:
            problems.append("no operation was answered in the whole run")
        for problem in problems:
            self.report.violation(self.name, problem)

    def clients(self, per_agent: int, pause: float, operate: Callable[[Agent, Random], Awaitable[None]]) -> list[Job]:
        """Clients that repeat an operation, with this mean pause in seconds."""

        async def repeat(agent: Agent, random: Random) -> None:
            while True:
                await asyncio.sleep(random.expovariate(1 / pause))
                if self.is_held:
                    continue
                self._under_way += 1
                await operate(agent, random)
                self._under_way -= 1

        agents = self.cluster.agents * per_agent
        return [repeat(agent, self.cluster.random(f"{self.name} {pause} {at}")) for at, agent in enumerate(agents)]

    async def hold(self) -> None:
        """Lets the clients finish their operations without starting new ones. Each operation has a timeout."""
        self.is_held = True
        while self._under_way:
            await asyncio.sleep(0.02)

    def unique(self, prefix: str, random: Random | None = None) -> str:
        """A text that this workload has not used yet. With `random`, some are large."""
        is_large = random is not None and random.random() < LARGE_SHARE
        return f"{prefix}{next(self._serials)}{LARGE if is_large else ''}"

    def tally(self, answer: Answer, answered: tuple[int, ...] = (200, 404, 412)) -> None:
        outcome = "answered" if answer.status in answered else "not-sent" if answer.status == NOT_SENT else "open"
        self.report.counts[f"{self.name}.{outcome}"] += 1


def inversion(intervals: Iterable[tuple[float, float, int]]) -> tuple[int, int] | None:
    """Takes (start, end, number). Finds two numbers that do not increase, although one interval follows the other."""
    moments = []
    for start, end, number in intervals:
        moments += [(start, False, number), (end, True, number)]
    highest_ended = None
    for _, is_end, number in sorted(moments):
        if is_end:
            highest_ended = max(number, highest_ended or 0)
        elif highest_ended is not None and number <= highest_ended:
            return highest_ended, number
    return None
