"""Locks and roles: one holder at a time, increasing tokens, and waiters that are served in order and never lost."""

import asyncio
from collections import defaultdict
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass
from math import inf
from random import Random

from .agents import Agent, Cluster
from .api import Events, Json
from .clock import eventually, now
from .workload import Job, Workload, inversion

BRIEF = ("lock-1", "lock-2", "role-1")
# These are held for longer than a lease, so faults meet their holders.
LONG = tuple(f"role-long-{number}" for number in range(6))
# The seconds that `gossip lock` leaves a command between SIGTERM and SIGKILL.
TIME_TO_STOP = 2.0


@dataclass
class Tenure:
    """A claim that was granted, as its client saw it."""

    token: int
    since: float
    until: float
    # The end of its command. That is later than `until` if the lock was taken away.
    stopped: float
    asked: float = 0.0
    # The time at which the client knew that its claim was in the queue.
    queued: float = inf
    agent: str = ""


def violations(tenures: list[Tenure]) -> Iterator[tuple[str, str]]:
    """Checks the tenures of one lock."""
    tenures = sorted(tenures, key=lambda tenure: tenure.since)
    active: list[Tenure] = []
    for at, tenure in enumerate(tenures):
        active = [other for other in active if other.stopped > tenure.since]
        for other in active:
            yield "two-holders" if other.until > tenure.since else "no-time-to-stop", f"{other} meets {tenure}"
        active.append(tenure)
        if at and tenure.token <= tenures[at - 1].token:
            yield "token", f"{tenure} comes after {tenures[at - 1]}"
    if tokens := inversion((tenure.asked, min(tenure.queued, tenure.since), tenure.token) for tenure in tenures):
        yield "order", f"the claim with the token {tokens[1]} overtook the one with {tokens[0]}"


class Locks(Workload):
    name = "locks"
    brief: tuple[str, ...] = BRIEF

    def __init__(self, cluster: Cluster) -> None:
        super().__init__(cluster)
        self.tenures: defaultdict[str, list[Tenure]] = defaultdict(list)
        self.granted_at: defaultdict[str, float] = defaultdict(float)
        # The claims without an answer, by their notes.
        self.waiting: dict[str, Events] = {}

    def jobs(self) -> list[Job]:
        async def briefly(agent: Agent, random: Random) -> None:
            await self.claim(agent, random.choice(self.brief), random.uniform(0, 0.4))

        async def for_long(agent: Agent, random: Random) -> None:
            await self.claim(agent, random.choice(LONG), random.uniform(5, 40))

        return self.clients(2, 0.4, briefly) + self.clients(3, 0.5, for_long)

    async def claim(self, agent: Agent, lock: str, seconds: float) -> None:
        note, asked, queued = self.unique(f"{lock}@{agent.name}-"), now(), inf
        async with agent.follow("/v1/committee/lock", name=lock, role=lock.startswith("role"), note=note) as events:
            self.waiting[note] = events
            while (event := await events.get())["event"] == "waiting":
                queued = min(queued, event["at"])
            del self.waiting[note]
            if event["event"] != "granted":
                self.report.counts[f"locks.{event['event']}"] += 1
                return
            self.report.counts["locks.answered"] += 1
            self.granted_at[lock] = since = event["at"]
            tenure = Tenure(event["token"], since, since, since, asked, queued, agent.name)
            self.tenures[lock].append(tenure)
            await self.keep(tenure, event, events, since + seconds)
            if since < tenure.until < since + seconds:
                self.report.counts["locks.taken-away"] += 1
                tenure.stopped = tenure.until + TIME_TO_STOP
                await asyncio.sleep(tenure.stopped - now())

    async def keep(self, tenure: Tenure, event: Json, events: Events, wanted: float) -> None:
        """Holds the lock until the given time, until the last lease expires, or until it is reported lost."""
        with suppress(TimeoutError):
            while event["event"] == "granted":
                if event["token"] != tenure.token:
                    self.report.violation("token", f"{tenure} was renewed with the token {event['token']}")
                tenure.until = tenure.stopped = min(wanted, event["at"] + event["valid_ms"] / 1000)
                async with asyncio.timeout(tenure.until - now()):
                    event = await events.get()
            tenure.until = tenure.stopped = min(tenure.until, event["at"])

    async def settle(self) -> list[str]:
        healed, waited = now(), set(self.waiting)

        def idle() -> list[str]:
            return [
                f"{lock} has not been granted since healing" for lock in self.brief if self.granted_at[lock] < healed
            ]

        async def all_are_granted() -> bool:
            return not idle()

        async def all_are_known() -> bool:
            locks = (await self.cluster.agents[0].get("/v1/committee/locks")).body.get("locks", [])
            waited.intersection_update(self.waiting)
            unknown[:] = waited - {claim["note"] for lock in locks for claim in (lock, *lock["waiting"])}
            return not unknown

        unknown: list[str] = []
        if (
            await eventually(all_are_granted)
            and await self.cluster.decides()
            and not await self.report.timed_wait("all claims to be queued", all_are_known, 25)
        ):
            for note in self.waiting.keys() & unknown:
                self.report.violation(
                    "waiter-forgotten", f"the client of {note} is waiting, but its claim is not queued"
                )
                self.waiting[note].put_nowait({"event": "forgotten"})
        return idle()

    async def judge(self) -> None:
        for lock, tenures in self.tenures.items():
            for kind, text in violations(tenures):
                self.report.violation(kind, f"{lock}: {text}")
