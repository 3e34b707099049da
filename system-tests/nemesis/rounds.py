"""The phases of a run: cluster startup, rounds of faults and recovery under load, and the final checks."""

import asyncio
import json
from collections.abc import Awaitable

from .agents import Cluster
from .clock import PATIENCE, eventually, now
from .faults import Faults
from .report import Aborted
from .security import Security
from .workload import LARGE, Workload

# The committee must decide within this many seconds of healing, for every agent and for large values, too.
DECISION_BOUND = 5.0


class Run:
    def __init__(self, cluster: Cluster, workloads: list[Workload], faults: list[str]) -> None:
        self.cluster, self.report, self.workloads = cluster, cluster.report, workloads
        self.has_committee = any(workload.name != "map" for workload in workloads)
        self.faults = Faults(cluster, [kind for kind in faults if self.has_committee or kind != "committee"])

    async def perform(self, seconds: float, is_secure: bool) -> None:
        """No round begins after `seconds`. An exception in any client ends the run."""
        security = Security(self.cluster) if is_secure else None
        async with asyncio.TaskGroup() as group:
            supervisor = group.create_task(self.cluster.supervise())
            await self.assemble()
            deadline = now() + seconds
            jobs = [group.create_task(job) for workload in self.workloads for job in workload.jobs()]
            key_changes = group.create_task(security.change_keys_until(deadline - 30)) if security else None
            while (works := await self.round()) and now() < deadline:
                pass
            for workload in self.workloads:
                await workload.conclude(is_settled=True)
            for job in jobs:
                job.cancel()
            if security and key_changes and works:
                await key_changes
                await security.check_admission()
                await security.check_denial()
            for task in filter(None, (key_changes, supervisor)):
                task.cancel()

    async def assemble(self) -> None:
        agents = self.cluster.agents
        await self.cluster.start()
        await self.cluster.converge()
        if self.has_committee and not (answer := await agents[0].set_committee(agents[:5], 30)).ok:
            raise Aborted(f"the committee was not created: {answer}")

    async def round(self) -> bool:
        """Returns whether the cluster is healthy enough for another round."""
        for workload in self.workloads:
            workload.is_held = False
        await asyncio.sleep(2)
        await self.faults.round()
        self.report.counts["rounds"] += 1
        basics = {"members": self.unless(eventually(self.cluster.is_whole), "/v1/members")}
        if self.has_committee:
            basics["committee"] = self.unless(self.cluster.decides(), "/v1/committee")
            basics["committee-3kB"] = self.unless(self.cluster.decides(LARGE), "/v1/committee")
        # Agreed keys recover with the committee.
        parts = basics | {it.name: it.settle() for it in self.workloads if it.name != "agreed"}
        times = dict(zip(parts, await asyncio.gather(*map(self.time_until, parts, parts.values())), strict=True))
        self.report.note(
            "recovered: " + ", ".join(f"{part} {it:.1f} s" for part, it in times.items() if it is not None)
        )
        if any(times[part] is None for part in basics):
            return False
        if self.has_committee:
            await self.check_committee()
        return True

    async def time_until(self, part: str, recovery: Awaitable[list[str]]) -> float | None:
        healed, problems = now(), await recovery
        for problem in problems:
            self.report.violation(part, problem)
        if problems:
            return None
        seconds = now() - healed
        self.report.recoveries[part].append(seconds)
        if part.startswith("committee"):
            self.report.latency(f"recovery of {part}", seconds, DECISION_BOUND)
        return seconds

    async def unless(self, recovers: Awaitable[bool], evidence: str) -> list[str]:
        """Returns a problem unless a part recovers, and then prints each agent's answer to the path `evidence`."""
        if await recovers:
            return []
        for agent in self.cluster.agents:
            self.report.note(f"{agent.name}: {json.dumps((await agent.get(evidence)).body):.1500}")
        return [f"not recovered {PATIENCE:.0f} s after healing"]

    async def check_committee(self) -> None:
        for agent in self.cluster.agents:
            liars = (await agent.get("/v1/committee")).body.get("liars")
            if liars and not self.report.violations["liar"]:
                self.report.violation("liar", f"{agent.name} accuses honest members: {liars}")
        # A wiped member needs one more decision to get its seat back, before the next round wipes another.
        await self.cluster.decides()
