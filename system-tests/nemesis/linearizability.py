"""Agreed keys: reads, writes, compare-and-set and deletes must be linearizable, and versions must increase."""

import json
import re
from collections import defaultdict
from dataclasses import asdict, dataclass, replace
from math import inf
from random import Random

from .agents import Agent, Cluster
from .api import NOT_SENT, Answer, Json
from .clock import now
from .workload import Job, Workload, inversion

ABSENT = "(absent)"


@dataclass(frozen=True)
class Access:
    """One operation on one key. No two operations write the same value, except for ABSENT."""

    start: float
    # It is infinite without an answer: the operation may take effect at any later time, or never.
    end: float
    expects: str | None = None
    writes: str | None = None
    agent: str = ""


def _with_deadlines(history: list[Access]) -> list[Access]:
    """The operations that certainly took effect: the answered ones, and writes whose value somebody saw."""
    certain = [access for access in history if access.end < inf]
    sightings = {access.expects: access.end for access in sorted(certain, key=lambda access: -access.end)}
    for access in history:
        if access.end == inf and access.writes not in (None, ABSENT) and access.writes in sightings:
            certain.append(replace(access, end=max(access.start, sightings[access.writes])))
    return sorted(certain, key=lambda access: access.start)


def first_impossible(history: list[Access]) -> Access | None:
    """Searches for an order that explains all answers. Without one, returns the operation that blocks it."""
    accesses = _with_deadlines(history)
    # An unanswered delete is taken only when an answer needs it. The oldest one serves as well as any other.
    deletes = sorted(access.start for access in history if access.end == inf and access.writes == ABSENT)
    # A position: the first operation that is not placed, a bit for each later one that is, and the key's value.
    deletes_needed = {(0, 0, ABSENT): 0}
    to_visit, reached = list(deletes_needed), 0
    while to_visit:
        first, placed, value = position = to_visit.pop()
        if first == len(accesses):
            return None
        reached, taken = max(reached, first), deletes_needed[position]
        offsets, horizon = _candidates(accesses, first, placed)
        for offset in reversed(offsets):
            access = accesses[first + offset]
            needs_delete = access.expects not in (None, value)
            if needs_delete and not (access.expects == ABSENT and taken < len(deletes) and deletes[taken] <= horizon):
                continue
            bits = placed | 1 << offset
            leading = (bits ^ (bits + 1)).bit_length() - 1
            following = (first + leading, bits >> leading, access.writes or access.expects or value)
            if taken + needs_delete < deletes_needed.get(following, inf):
                deletes_needed[following] = taken + needs_delete
                to_visit.append(following)
    return accesses[reached]


def _candidates(accesses: list[Access], first: int, placed: int) -> tuple[list[int], float]:
    """The operations that may come next, and the earliest end among them. They all began before that time."""
    offsets, horizon, offset = [], inf, 0
    while first + offset < len(accesses) and accesses[first + offset].start <= horizon:
        if not placed >> offset & 1:
            offsets.append(offset)
            horizon = min(horizon, accesses[first + offset].end)
        offset += 1
    return offsets, horizon


class Agreed(Workload):
    name = "agreed"

    def __init__(self, cluster: Cluster) -> None:
        super().__init__(cluster)
        self.histories: defaultdict[str, list[Access]] = defaultdict(list)
        self.value_of = {0: ABSENT}
        self.version_of: dict[str, int] = {}
        # The version that the clients of an agent saw last, by agent and key.
        self.last_seen: defaultdict[tuple[str, str], int] = defaultdict(int)
        # A refused compare-and-set reads a version, whose value may become known only later.
        self.refusals: list[tuple[str, Access, int]] = []
        self.writes: list[tuple[float, float, int]] = []

    def jobs(self) -> list[Job]:
        return self.clients(2, 0.3, self.operate)

    async def operate(self, agent: Agent, random: Random) -> None:
        key = random.choice(["x", "y", "deleted"])
        draw = random.randrange(20 if key == "deleted" else 19)
        if draw < 8:
            await self.read(agent, key)
        elif draw < 19:
            await self.write(agent, key, self.unique("v", random), compares=draw >= 11)
        else:
            await self.delete(agent, key)

    async def request(self, agent: Agent, method: str, key: str, fields: Json) -> tuple[Answer, Access]:
        start = now()
        answer = await agent.call(method, "/v1/committee/key", 4, key=key, timeout_ms=3000, **fields)
        self.tally(answer)
        return answer, Access(start, now() if answer.status in (200, 404, 412) else inf, agent=agent.name)

    async def read(self, agent: Agent, key: str) -> None:
        answer, access = await self.request(agent, "GET", key, {})
        if answer.ok:
            self.pair(agent, key, answer.body["value"], answer.body["version"])
        if access.end < inf:
            self.histories[key].append(replace(access, expects=answer.body["value"] if answer.ok else ABSENT))

    async def delete(self, agent: Agent, key: str) -> None:
        answer, access = await self.request(agent, "DELETE", key, {})
        if answer.status != NOT_SENT:
            self.histories[key].append(replace(access, expects=ABSENT if answer.status == 404 else None, writes=ABSENT))

    async def write(self, agent: Agent, key: str, value: str, compares: bool) -> None:
        expected = self.last_seen[agent.name, key]
        condition = {"if_version": expected} if compares else {}
        answer, access = await self.request(agent, "PUT", key, {"value": value, **condition})
        if answer.status == 412:
            actual = int(next(iter(re.findall(r"has version (\d+)", answer.body["error"])), 0))
            if actual == expected or not compares:
                self.report.violation("version", f"a write of {key} was rejected at the correct version {actual}")
            if actual in self.value_of:
                self.last_seen[agent.name, key] = actual
            self.refusals.append((key, access, actual))
        elif answer.status != NOT_SENT:
            expects = self.value_of[expected] if compares else None
            self.histories[key].append(replace(access, expects=expects, writes=value))
        if answer.ok:
            self.pair(agent, key, value, answer.body["version"])
            self.writes.append((access.start, access.end, answer.body["version"]))

    def pair(self, agent: Agent, key: str, value: str, version: int) -> None:
        """Records that a value has a version. The mapping must be one-to-one."""
        self.last_seen[agent.name, key] = version
        known = self.value_of.setdefault(version, value), self.version_of.setdefault(value, version)
        if known != (value, version):
            self.report.violation(
                "version", f"{key} = {value[:12]} at {version} contradicts {known[0][:12]}, {known[1]}"
            )

    async def judge(self) -> None:
        await self.hold()
        for key, access, version in self.refusals:
            if version in self.value_of:
                self.histories[key].append(replace(access, expects=self.value_of[version]))
        for key, history in self.histories.items():
            if blocker := first_impossible(history):
                file = self.cluster.folder / f"history-{key}.json"
                file.write_text(json.dumps([asdict(access) for access in history], indent=1))
                self.report.violation(
                    "linearizability", f"{file.name} has no linearization that includes {blocker!s:.300}"
                )
        if versions := inversion(self.writes):
            self.report.violation("version", f"a write got version {versions[1]} after one got {versions[0]}")
