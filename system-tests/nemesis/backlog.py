"""Puts five agents with a task backlog through rollouts and a full stop. A bystander is periodically partitioned.

Each task that is not cancelled must end as `done`, unless it has no retries and its own run was interrupted.
No `done` may change, no cancelled task may start, and no delayed task may start early.
"""

import asyncio
import sys

from .agents import Agent, Cluster
from .harness import conduct, new_folder, new_parser
from .jobs import CANCELLED, ENDLESS, Jobs, Kind

# The tasks that are submitted before each stop, with their numbers.
BATCH = {
    Kind("short", lasts=0.5): 6,
    Kind("delayed", lasts=0.5, delay=15): 2,
    Kind("once", lasts=1, retries=0, once=True): 5,
    Kind("no-retries", lasts=1, retries=0): 5,
}
# The tasks that are submitted before each rollout. They outlast a drain, or become due during a cut.
LONG_BATCH = {
    Kind("long", lasts=12): 3,
    Kind("delayed-no-retries", lasts=0.5, delay=32, retries=0): 6,
    Kind("long-once", lasts=8, retries=0, once=True): 1,
    Kind("long-no-retries", lasts=8, retries=0): 1,
}
# The bystander is cut off in the first of this many rollouts.
CUT_EVERY = 3
# Seconds for which the bystander is cut off, and for which the first agent is alone after the stop of all.
CUT_TIME = 38
ALONE_TIME = 30


class Backlog:
    def __init__(self, cluster: Cluster, rollouts: int) -> None:
        self.cluster = cluster
        self.report = cluster.report
        self.rollouts = rollouts
        self.random = cluster.random("backlog")
        self.jobs = Jobs(cluster)
        *self.workers, self.bystander = cluster.agents

    async def perform(self) -> None:
        async with asyncio.TaskGroup() as group:
            background = [group.create_task(self.cluster.supervise())]
            for agent in self.cluster.agents:
                agent.options = ["--committee=n0,n1,n2"]
            await self.start_all()
            background += [group.create_task(self.jobs.work(agent)) for agent in self.workers]
            background += [group.create_task(self.jobs.watch(agent)) for agent in self.cluster.agents]

            await self.submit({ENDLESS: 3})
            for number in range(self.rollouts):
                await self.submit(LONG_BATCH | BATCH)
                outages = [self.cut_off_bystander()] if number % CUT_EVERY == 0 else []
                await asyncio.gather(*outages, self.restart_workers())
                await self.restart(self.bystander)
            await self.stop_all()
            await self.start_all()

            await self.jobs.judge()
            for job in background:
                job.cancel()

    async def start_all(self) -> None:
        await self.cluster.start()
        await asyncio.gather(*(agent.ready() for agent in self.cluster.agents))
        await self.cluster.converge()

    async def submit(self, batch: dict[Kind, int]) -> None:
        kinds = [kind for kind, count in batch.items() for _ in range(count)]
        await asyncio.gather(*(self.jobs.submit(self.random.choice(self.workers), kind) for kind in kinds))

    async def restart_workers(self) -> None:
        for agent in self.random.sample(self.workers, len(self.workers)):
            await self.submit(BATCH)
            await self.jobs.cancel(await self.jobs.submit(agent, CANCELLED))
            await self.restart(agent)

    async def restart(self, agent: Agent) -> None:
        self.report.note(f"restart {agent.name}")
        self.report.counts["restarts"] += 1
        await agent.stop()
        await agent.start()
        await agent.ready()

    async def cut_off_bystander(self) -> None:
        """The bystander runs a worker only while it is partitioned. Its jobs need the network, so they all fail."""
        self.report.note(f"cut off {self.bystander.name}")
        self.report.counts["faults"] += 1
        host = self.bystander.host
        self.cluster.network.cut(link for agent in self.workers for link in ((host, agent.host), (agent.host, host)))
        worker = asyncio.create_task(self.jobs.work(self.bystander, has_network=False))
        await asyncio.sleep(CUT_TIME)
        worker.cancel()
        # Its agent has to notice that the worker is gone.
        await asyncio.sleep(1)
        self.cluster.network.cut([])
        self.report.note(f"reconnect {self.bystander.name}")

    async def stop_all(self) -> None:
        """One agent stops first, misses some cancellations, and starts long before the others."""
        origin = self.random.choice(self.workers)
        unwanted = [await self.jobs.submit(origin, CANCELLED) for _ in range(5)]
        first = next(agent for agent in self.workers if agent.name in unwanted[0].copies)
        self.report.note(f"stop all, {first.name} first")
        await self.submit(LONG_BATCH | BATCH)
        await first.stop()
        await asyncio.gather(*map(self.jobs.cancel, unwanted))
        await asyncio.gather(*(agent.stop() for agent in self.cluster.agents))
        await first.start()
        await asyncio.sleep(ALONE_TIME)
        self.report.note("start the others")


def main() -> int:
    parser = new_parser(__doc__)
    parser.add_argument("--count", type=int, default=10, choices=range(1, 51), metavar="N", help="rollouts, up to 50")
    parser.add_argument("--seed", type=int, default=1)
    options = parser.parse_args()

    cluster = Cluster(options.binary, new_folder(), options.seed, size=5)
    title = f"seed {options.seed}, {options.count} rollouts with a backlog"
    return conduct(cluster, title, Backlog(cluster, options.count).perform, 300 + 60 * options.count)


if __name__ == "__main__":
    sys.exit(main())
