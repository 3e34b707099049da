"""Workloads whose guarantees require graceful shutdowns. Locks and decisions also tolerate single crashes."""

import asyncio
from collections import defaultdict
from itertools import pairwise
from random import Random

from .agents import Agent, Cluster
from .api import Events, Json
from .clock import now
from .locks import Locks, Tenure
from .workload import Job, Workload

# The longest time in seconds for which the committee may decide nothing.
MAX_PAUSE = 2.0


class Decisions(Workload):
    """Each write makes a new agreed key. The writes never pause for long, and all keys stay."""

    name = "decisions"

    def __init__(self, cluster: Cluster) -> None:
        super().__init__(cluster)
        self.begun = now()
        self.decided_at: dict[str, float] = {}

    def jobs(self) -> list[Job]:
        return self.clients(1, 0.3, self.write)

    async def write(self, agent: Agent, _: Random) -> None:
        key = self.unique("decided/")
        answer = await agent.set_agreed(key, "")
        self.tally(answer, answered=(200,))
        if answer.ok:
            self.decided_at[key] = now()

    async def settle(self) -> list[str]:
        await self.hold()
        times = [self.begun, *self.decided_at.values(), now()]
        pause, since = max((end - start, start) for start, end in pairwise(times))
        self.report.latency(f"longest pause of the committee (at {since:.2f})", pause, MAX_PAUSE)

        answer = await self.cluster.agents[0].get("/v1/committee/keys")
        lost = self.decided_at.keys() - {entry["key"] for entry in answer.body.get("entries", [])}
        return [f"the agreed key {key} is lost" for key in sorted(lost)]


class KeptLocks(Locks):
    """All agents contend for one lock, and each holds one of its own. Only a stop of its agent takes a lock away."""

    brief = ("lock-1",)

    def jobs(self) -> list[Job]:
        async def contend(agent: Agent, random: Random) -> None:
            await self.claim(agent, self.brief[0], random.uniform(0, 0.2))

        async def hold_until_stop(agent: Agent, _: Random) -> None:
            await self.claim(agent, self.unique("own-"), 3600)

        return self.clients(1, 0.2, contend) + self.clients(1, 0.1, hold_until_stop)

    async def keep(self, tenure: Tenure, event: Json, events: Events, wanted: float) -> None:
        running = [(it, it.process) for it in self.cluster.agents if it.name == tenure.agent and it.process]
        await super().keep(tenure, event, events, wanted)
        if tenure.until < wanted and any(agent.process is process for agent, process in running):
            self.report.violation("lock-lost", f"{tenure} ended while its agent ran")

    async def judge(self) -> None:
        await super().judge()
        gaps = [later.since - earlier.until for earlier, later in pairwise(self.tenures[self.brief[0]])]
        self.report.note(f"longest time without a holder of the contended lock: {max(gaps, default=0):.2f} s")


class Messages(Workload):
    """A published message reaches another member, and all that run from then on. A direct message is read."""

    name = "messages"

    def __init__(self, cluster: Cluster) -> None:
        super().__init__(cluster)
        # The sender and the time of each accepted message, by its first word.
        self.accepted: dict[str, tuple[Agent, float]] = {}
        self.readers: defaultdict[str, set[Agent]] = defaultdict(set)
        # The time of the first published message that each agent's current process has got from another one.
        self.listens_since: dict[Agent, float] = {}

    def jobs(self) -> list[Job]:
        readers = [read(agent) for agent in self.cluster.agents for read in (self.subscribe, self.read_inbox)]
        return readers + self.clients(1, 0.25, self.send)

    async def send(self, agent: Agent, random: Random) -> None:
        label = self.unique(random.choice(["published", "direct"]))
        text = f"{label} {'#' * random.choice([0, 0, 0, 20_000])}"
        start = now()
        if label.startswith("published"):
            answer = await agent.call("POST", "/v1/publish", topic="load", payload=text)
        else:
            receiver = random.choice([other for other in self.cluster.agents if other is not agent])
            answer = await agent.call("POST", "/v1/send", 1, to=receiver.name, data=text)
        self.tally(answer, answered=(200,))
        if answer.ok:
            self.accepted[label] = (agent, start)

    async def subscribe(self, agent: Agent) -> None:
        while True:
            async with agent.follow("/v1/events", "GET", kind="message", history="true") as events:
                while (event := await events.get())["event"] != "closed":
                    if event["event"] == "message" and event["from"] != agent.name:
                        self.readers[event["payload"].split()[0]].add(agent)
                        self.listens_since.setdefault(agent, event["at"])
            self.listens_since.pop(agent, None)
            await asyncio.sleep(0.02)

    async def read_inbox(self, agent: Agent) -> None:
        while True:
            async with agent.follow("/v1/inbox", "GET") as events:
                while (event := await events.get())["event"] != "closed":
                    if event["event"] == "direct":
                        self.readers[event["data"].split()[0]].add(agent)
            await asyncio.sleep(0.02)

    def problems(self) -> list[str]:
        found = []
        for label, (sender, at) in self.accepted.items():
            readers = self.readers[label]
            listeners = {agent for agent, since in self.listens_since.items() if since < at} - {sender}
            if not readers or (label.startswith("published") and listeners - readers):
                hosts = sorted(agent.host for agent in readers)
                found.append(f"{label}, accepted by host {sender.host} at {at:.2f}, has reached the hosts {hosts}")
        return found

    async def settle(self) -> list[str]:
        async def all_have_arrived() -> bool:
            return not self.problems()

        await self.hold()
        await self.report.timed_wait("all messages", all_have_arrived, 30)
        return self.problems()
