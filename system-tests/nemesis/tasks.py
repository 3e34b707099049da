"""Tasks: every acknowledged task finishes, all agents report the same correct result, and it never changes."""

import asyncio
from collections import defaultdict
from dataclasses import dataclass
from random import Random
from zlib import crc32

from .agents import Agent, Cluster
from .api import Json
from .clock import eventually, now
from .workload import Job, Workload

# The state of a task, and its result or the reason for the state.
Outcome = tuple[str, str]
NOT_FOUND: Outcome = ("status 404", "")
# The number of finished tasks that are looked up again at the end of the run.
SAMPLE = 600


@dataclass
class Submitted:
    id: str
    data: str
    at: float
    by: Agent
    copies: list[str]
    outcome: Outcome | None = None


def result_of(data: str, run: str) -> str:
    """Each run of a task has a unique result, which reveals agents that accept different runs."""
    return f"{crc32(data.encode()):08x} by {run}"


def is_right(data: str, runs: list[str], outcome: Outcome) -> bool:
    if outcome[0] == "lost":
        return data.startswith("once")
    return outcome in [("done", result_of(data, run)) for run in runs]


class Tasks(Workload):
    name = "tasks"

    def __init__(self, cluster: Cluster) -> None:
        super().__init__(cluster)
        self.open: list[Submitted] = []
        self.done: list[Submitted] = []
        # The starts of each task, by its data.
        self.runs: defaultdict[str, list[str]] = defaultdict(list)
        self.lookups = asyncio.Semaphore(16)

    def jobs(self) -> list[Job]:
        return self.clients(1, 1.2, self.submit) + [self.work(agent) for agent in self.cluster.agents]

    async def submit(self, agent: Agent, random: Random) -> None:
        once, at = random.random() < 0.35, now()
        data = self.unique("once" if once else "task", random)
        answer = await agent.call("POST", "/v1/tasks", 60, can="sum", data=data, once=once, retries=0 if once else 200)
        self.tally(answer, answered=(200,))
        if answer.ok:
            self.open.append(Submitted(answer.body["task"], data, at, agent, answer.body["copies"]))
            self.report.counts["tasks.few-copies"] += len(answer.body["copies"]) < 2

    async def work(self, agent: Agent) -> None:
        random = self.cluster.random(f"worker {agent.name}")
        await agent.work("sum", 3, lambda it: self.finish(agent, it, self.begin(agent, it), random.uniform(0.05, 1.5)))

    def begin(self, agent: Agent, order: Json) -> str:
        runs = self.runs[order["data"]]
        runs.append(f"{agent.name} at {now():.3f}")
        if runs[1:] and order["data"].startswith("once"):
            self.report.violation("once", f"{order['task']} has the starts {runs}")
        return runs[-1]

    @staticmethod
    async def finish(agent: Agent, order: Json, run: str, seconds: float) -> None:
        await asyncio.sleep(seconds)
        await agent.call("POST", "/v1/tasks/end", 60, task=order["task"], result=result_of(order["data"], run))

    async def ask(self, agent: Agent, task: Submitted) -> Outcome:
        async with self.lookups:
            answer = await agent.get("/v1/tasks/show", task=task.id)
            if not answer.ok:
                answer = await agent.get("/v1/tasks/show", task=task.id)
                self.report.counts["tasks.found-at-second-try"] += answer.ok
        row = answer.body
        return (
            (row["state"], row.get("result") or row.get("why") or "") if answer.ok else (f"status {answer.status}", "")
        )

    async def problem_of(self, task: Submitted) -> str | None:
        """Sets the task's outcome if all agents report the same correct one."""
        runs, outcome = self.runs[task.data], await self.ask(task.by, task)
        told = {task.by.name: outcome}
        if is_right(task.data, runs, outcome):
            told |= {agent.name: await self.ask(agent, task) for agent in self.cluster.agents}
            if set(told.values()) == {outcome}:
                task.outcome = outcome
                return None
        wiped = {agent.name for agent in self.cluster.agents if agent.wiped_at > task.at}
        if NOT_FOUND in told.values() and wiped.issuperset([task.by.name, *task.copies]):
            task.outcome = ("wiped", "")
            return None
        return f"{task.id}, submitted to {task.by.name} at {task.at:.1f}, copies {task.copies}, runs {runs}: {told}"

    async def settle(self) -> list[str]:
        await self.hold()
        tasks, self.open = self.open, []
        problems: list[str] = []

        async def all_have_ended() -> bool:
            found = await asyncio.gather(*(self.problem_of(task) for task in tasks if task.outcome is None))
            problems[:] = filter(None, found)
            return not problems

        await eventually(all_have_ended, every=0.5)
        for task in tasks:
            state = task.outcome[0] if task.outcome else "stuck"
            self.report.counts[f"tasks.{state}"] += 1
            self.report.counts["tasks.run-again"] += len(self.runs[task.data]) > 1
            self.done += [task] if state == "done" else []
        return problems

    async def judge(self) -> None:
        random = self.cluster.random("results")
        sample = random.sample(self.done, min(SAMPLE, len(self.done)))
        outcomes = await asyncio.gather(*(self.ask(random.choice(self.cluster.agents), task) for task in sample))
        for task, outcome in zip(sample, outcomes, strict=True):
            if outcome != task.outcome:
                self.report.violation("result-changed", f"{task.id} went from {task.outcome} to {outcome}")
