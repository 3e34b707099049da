"""Permanently kills seven agents with `--committee 3`, one after the other, and starts a new member for each.

Seats die first, and no operator intervenes. No running member may lose a lock. Agreed keys must stay linearizable.
The committee must be back at full size before the next kill. With GOSSIP_TIMED=1, it may pause for 2 s at most.
"""

import asyncio
import sys

from .agents import Agent, Cluster
from .clock import eventually, now
from .graceful import Decisions, KeptLocks
from .harness import conduct, new_folder, new_parser
from .linearizability import Agreed
from .report import Aborted

AGENTS = 7
SEATS = 3
# Seconds of load before the first kill.
MARGIN = 5


class Machine(Agent):
    """All machines share the loopback interface of one namespace."""

    def __init__(self, cluster: Cluster, host: int) -> None:
        super().__init__(cluster, host)
        self.namespace = cluster.network.namespace_of(0)
        self.ip = f"127.0.0.{host + 1}"
        self.options = [f"--committee={SEATS}"]

    async def replace(self) -> None:
        """Kills the agent, and starts one with another name, another address and an empty disk."""
        self.wipe()
        self.name = self.owner = f"new{self.host}"
        self.ip = f"127.0.1.{self.host + 1}"
        await self.start()


class Attrition:
    def __init__(self, cluster: Cluster, machines: list[Machine], interval: float) -> None:
        self.cluster = cluster
        self.report = cluster.report
        self.interval = interval
        # The machines that still run their first agent.
        self.originals = machines

    async def perform(self) -> None:
        async with asyncio.TaskGroup() as group:
            jobs = [group.create_task(self.cluster.supervise())]
            await self.cluster.start()
            if not await eventually(self.is_committee_whole) or not await self.cluster.decides():
                raise Aborted("the committee was not created")
            workloads = [kind(self.cluster) for kind in (Decisions, KeptLocks, Agreed)]
            jobs += [group.create_task(job) for workload in workloads for job in workload.jobs()]

            await asyncio.sleep(MARGIN)
            while self.originals:
                await self.replace_next()

            for workload in workloads:
                await workload.conclude()
            for job in jobs:
                job.cancel()

    async def seats(self) -> set[str]:
        """The members that any agent lists as seats."""
        answers = await asyncio.gather(*(agent.get("/v1/committee") for agent in self.cluster.agents))
        return {row["name"] for answer in answers for row in answer.body.get("members", []) if row["seat"]}

    async def is_committee_whole(self) -> bool:
        seats = await self.seats()
        return len(seats) == SEATS and seats <= {agent.name for agent in self.cluster.agents}

    async def replace_next(self) -> None:
        seats = await self.seats()
        victim = max(self.originals, key=lambda machine: machine.name in seats)
        self.originals.remove(victim)
        self.report.note(f"kill {victim.name}; the seats are {', '.join(sorted(seats))}")
        self.report.counts["faults"] += 1
        had_seat = victim.name in seats
        killed_at = now()
        await victim.replace()

        if not await eventually(self.is_committee_whole, self.interval, 1):
            raise Aborted(f"a dead seat was not replaced within {self.interval} s")
        if had_seat:
            self.report.recoveries["all seats"].append(now() - killed_at)
        await asyncio.sleep(killed_at + self.interval - now())


def main() -> int:
    parser = new_parser(__doc__)
    parser.add_argument("--interval", type=float, default=90, help="seconds between two kills")
    parser.add_argument("--seed", type=int, default=1)
    options = parser.parse_args()

    cluster = Cluster(options.binary, new_folder(), options.seed, AGENTS)
    machines = [Machine(cluster, host) for host in range(AGENTS)]
    cluster.agents = list(machines)
    check = Attrition(cluster, machines, options.interval)
    title = f"seed {options.seed}, one kill every {options.interval:.0f} s"
    return conduct(cluster, title, check.perform, 400 + AGENTS * options.interval)


if __name__ == "__main__":
    sys.exit(main())
