"""The tasks of `nemesis.backlog` and `nemesis.expel`: their workers, their histories, and the checker."""

import asyncio
from collections.abc import Iterator
from dataclasses import dataclass, field
from math import inf

from .agents import Agent, Cluster
from .api import Json
from .clock import eventually, now
from .report import Aborted
from .workload import Job

SKILL = "job"
SLOTS = 4
ENDS = ("done", "cancelled", "failed", "expired", "lost")
# Seconds by which the rounding of an age may shorten a delay.
ROUNDING = 0.1
# Seconds between two listings of an agent's tasks.
WATCH_INTERVAL = 2
# A listing has room for this many tasks that a check submits by itself.
OTHER_TASKS = 100


@dataclass(frozen=True)
class Kind:
    """The options of a task. Times are in seconds."""

    name: str
    lasts: float
    delay: int = 0
    retries: int = 2
    once: bool = False


# Its delay outlasts any stop, so it is cancelled before it can start.
CANCELLED = Kind("cancelled", lasts=0.5, delay=25)
# It runs until all stops are over, so drains abort it more often than it has tries.
ENDLESS = Kind("endless", lasts=inf, retries=1)


@dataclass
class Run:
    agent: str
    at: float
    # Whether its agent has aborted it, or has not taken its result.
    is_interrupted: bool = False


@dataclass
class History:
    kind: Kind
    origin: int
    at: float
    id: str = ""
    copies: list[str] = field(default_factory=list)
    cancelled_at: float = inf
    runs: list[Run] = field(default_factory=list)
    # The ends that each agent has shown, in order.
    ends: dict[str, list[str]] = field(default_factory=dict)
    # The state at its origin after the run.
    outcome: str = ""

    def note(self, agent: str, state: str) -> None:
        if state in ENDS and self.ends.setdefault(agent, [])[-1:] != [state]:
            self.ends[agent].append(state)


def violations(task: History) -> Iterator[str]:
    allowed = {"cancelled" if task.cancelled_at < inf else "done"}
    if task.kind.retries == 0 and any(run.is_interrupted for run in task.runs):
        allowed.add("lost")
    if task.outcome not in allowed:
        yield f"ends-{task.outcome}"
    elif any(end not in allowed for ends in task.ends.values() for end in ends):
        yield "wrong-end-shown"
    if any("done" in ends[:-1] or ("done" in ends and task.outcome != "done") for ends in task.ends.values()):
        yield "done-changes"
    if any(run.at > task.cancelled_at for run in task.runs):
        yield "cancelled-starts"
    if any(run.at < task.at + task.kind.delay - ROUNDING for run in task.runs):
        yield "starts-early"
    if task.kind.retries == 0 and len(task.runs) > 1:
        yield "starts-twice"


class Jobs:
    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self.report = cluster.report
        # The input of a task is its place in this list.
        self.tasks: list[History] = []
        self.stops_are_over = asyncio.Event()

    async def submit(self, agent: Agent, kind: Kind) -> History:
        task = History(kind, agent.host, now())
        data = str(len(self.tasks))
        self.tasks.append(task)
        options = {"once": kind.once, "retries": kind.retries, "delay_ms": kind.delay * 1000}
        answer = await agent.call("POST", "/v1/tasks", 60, can=SKILL, data=data, **options)
        if not answer.ok:
            raise Aborted(f"{agent.name} did not accept a task: {answer}")
        task.id = answer.body["task"]
        task.copies = answer.body["copies"]
        self.report.counts["tasks.answered"] += 1
        return task

    async def cancel(self, task: History) -> None:
        answer = await self.cluster.agents[task.origin].call("POST", "/v1/tasks/cancel", 30, task=task.id)
        if answer.body.get("state") != "cancelled":
            raise Aborted(f"{task.id} could not be cancelled: {answer}")
        task.cancelled_at = now()

    async def work(self, agent: Agent, has_network: bool = True) -> None:
        def begin(order: Json) -> Job:
            task = self.tasks[int(order["data"])]
            task.id = order["task"]
            task.runs.append(Run(agent.name, round(order["at"], 3), is_interrupted=has_network))
            return self.finish(agent, task, task.runs[-1], has_network)

        await agent.work(SKILL, SLOTS, begin)

    async def finish(self, agent: Agent, task: History, run: Run, has_network: bool) -> None:
        if not has_network:
            await agent.call("POST", "/v1/tasks/end", 30, task=task.id, error="no network")
            return
        await (self.stops_are_over.wait() if task.kind == ENDLESS else asyncio.sleep(task.kind.lasts))
        answer = await agent.call("POST", "/v1/tasks/end", 30, task=task.id, result="finished")
        run.is_interrupted = not answer.ok

    async def watch(self, agent: Agent) -> None:
        while True:
            await self.read_states(agent)
            await asyncio.sleep(WATCH_INTERVAL)

    async def read_states(self, agent: Agent) -> None:
        answer = await agent.get("/v1/tasks", all="true", limit=len(self.tasks) + OTHER_TASKS)
        states = {row["task"]: row["state"] for row in answer.body.get("tasks", [])}
        for task in self.tasks:
            state = states.get(task.id, "missing")
            task.note(agent.name, state)
            if task.origin == agent.host:
                task.outcome = state

    async def judge(self) -> None:
        async def all_have_ended() -> bool:
            await asyncio.gather(*map(self.read_states, self.cluster.agents))
            return all(task.outcome in ENDS for task in self.tasks)

        self.stops_are_over.set()
        await eventually(all_have_ended, every=WATCH_INTERVAL)
        for task in self.tasks:
            self.report.counts[f"{task.kind.name}.{task.outcome}"] += 1
            for kind in violations(task):
                self.report.violation(kind, str(task))
