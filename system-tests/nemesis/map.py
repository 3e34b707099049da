"""The map: after healing, all replicas converge, no acknowledged change is lost, and no deleted value reappears."""

import asyncio
import re
from collections import defaultdict
from collections.abc import Iterator
from dataclasses import dataclass
from random import Random
from typing import Any

from .agents import Agent, Cluster
from .api import NOT_SENT, Json
from .clock import eventually, now
from .report import Aborted
from .workload import Job, Workload

Values = frozenset[str]
# The number of a counter, the elements of a set, or the siblings of a register.
State = dict[str, int | Values]
NOTHING = Values()


@dataclass
class Change:
    """A request that was sent. It is certain if it was acknowledged and its agent has kept its disk since."""

    is_certain: bool
    adds: str | None = None
    # The values that the agent showed before, and that the request replaces or removes.
    removes: Values = NOTHING
    amount: int = 0
    start: float = 0.0
    end: float = 0.0
    host: int = 0
    # An agent that restarted after it showed the values may have lost those of other members.
    is_same_life: bool = True


def content(entry: Json) -> int | Values:
    match entry["type"]:
        case "counter":
            return int(entry["value"])
        case "register":
            return Values(sibling["value"] for sibling in entry.get("siblings", [entry]))
    return Values(entry["value"])


def counter_problems(old: int, changes: list[Change], new: int) -> Iterator[str]:
    least = old + sum(change.amount for change in changes if change.is_certain or change.amount < 0)
    most = old + sum(change.amount for change in changes if change.is_certain or change.amount > 0)
    if not least <= new <= most:
        yield f"is {new}, but must be between {least} and {most}"


def value_problems(kind: str, old: Values, changes: list[Change], new: Values) -> Iterator[str]:
    origins = {change.adds: change for change in changes if change.adds is not None}
    for value in new.difference(old, origins):
        yield f"has {value:.12} again, which was absent in an earlier round"
    for change in changes:
        for value in change.removes & new if change.is_certain and change.is_same_life else NOTHING:
            yield f"has {value:.12} again, which n{change.host} removed at {change.end:.1f}"
    for value in old.union(value for value, change in origins.items() if change.is_certain) - new:
        origin = origins.get(value)
        if kind == "set":
            is_explained = any(value in change.removes for change in changes)
        else:
            is_explained = any(it is not origin and (origin is None or it.end > origin.start) for it in changes)
        if not is_explained:
            yield f"has lost {value:.12}" + (f", written to n{origin.host} at {origin.start:.1f}" if origin else "")
    if kind == "register" and not new and (old or any(change.is_certain for change in changes)):
        yield "has no value, though nobody deletes it"


def problems(before: State, changes: dict[str, list[Change]], after: State) -> list[str]:
    """Checks that the changes lead from one state of the whole cluster to the next."""
    found = []
    for key in sorted({*before, *changes, *after}):
        kind = key.split("/")[-2]
        empty = 0 if kind == "counter" else NOTHING
        old, own, new = before.get(key, empty), changes.get(key, []), after.get(key, empty)
        if isinstance(old, int) and isinstance(new, int):
            found += [f"{key} {text}" for text in counter_problems(old, own, new)]
        elif isinstance(old, frozenset) and isinstance(new, frozenset):
            found += [f"{key} {text}" for text in value_problems(kind, old, own, new)]
        else:
            found.append(f"{key} has changed its type")
    return found


class Map(Workload):
    """Keys are named `map/KIND/NAME`. A key of the kind `single` is written once, and perhaps deleted."""

    name = "map"

    def __init__(self, cluster: Cluster) -> None:
        super().__init__(cluster)
        self.state: State = {}
        self.changes: defaultdict[str, list[Change]] = defaultdict(list)
        self.singles: list[str] = []

    def jobs(self) -> list[Job]:
        return self.clients(2, 0.35, self.operate)

    async def operate(self, agent: Agent, random: Random) -> None:
        weights = {self.create: 4, self.delete: 5, self.overwrite: 3, self.count: 4, self.add: 3, self.remove: 4}
        await random.choices(list(weights), list(weights.values()))[0](agent, random)

    async def create(self, agent: Agent, random: Random) -> None:
        key = self.unique(f"@{agent.owner}/map/single/" if random.random() < 0.25 else "map/single/")
        value = self.unique("v", random)
        if await self.send(agent, "PUT", key, Change(False, adds=value), value=value):
            self.singles.append(key)

    async def delete(self, agent: Agent, random: Random) -> None:
        keys = [key for key in self.singles[-300:] if key.startswith(("map/", f"@{agent.owner}/"))]
        if keys and (change := await self.look(agent, key := random.choice(keys))).removes:
            await self.send(agent, "DELETE", key, change)
            if change.is_certain and key in self.singles:
                self.singles.remove(key)

    async def overwrite(self, agent: Agent, random: Random) -> None:
        change = await self.look(agent, key := f"map/register/{random.randrange(3)}")
        change.adds = self.unique("v", random)
        await self.send(agent, "PUT", key, change, value=change.adds)

    async def count(self, agent: Agent, random: Random) -> None:
        key, amount = f"map/counter/{random.randrange(3)}", random.choice([-7, 1, 3, 4, 13])
        await self.send(agent, "POST", key, Change(False, amount=amount), change={"type": "counter", "value": amount})

    async def add(self, agent: Agent, random: Random) -> None:
        key, element = f"map/set/{random.randrange(3)}", self.unique("e")
        edit = {"type": "set", "value": {"add": [element]}}
        await self.send(agent, "POST", key, Change(False, adds=element), change=edit)

    async def remove(self, agent: Agent, random: Random) -> None:
        change = await self.look(agent, key := f"map/set/{random.randrange(3)}")
        if change.removes:
            change.removes = Values([element := random.choice(sorted(change.removes))])
            await self.send(agent, "POST", key, change, change={"type": "set", "value": {"remove": [element]}})

    @staticmethod
    async def look(agent: Agent, key: str) -> Change:
        """Begins a change that removes all that the agent shows of a key."""
        process = agent.process
        answer = await agent.get("/v1/key", 60, key=key)
        shown = content(answer.body) if answer.ok and agent.process is process else NOTHING
        return Change(False, removes=shown if isinstance(shown, frozenset) else NOTHING)

    async def send(self, agent: Agent, method: str, key: str, record: Change, /, **fields: Any) -> bool:
        """Makes a request and records it. Returns whether it may have had an effect."""
        process, record.start, record.host = agent.process, now(), agent.host
        answer = await agent.call(method, "/v1/key", 60, key=key, **fields)
        record.end, record.is_certain, record.is_same_life = now(), answer.ok, agent.process is process
        self.tally(answer)
        if answer.status == 400:
            raise Aborted(f"{agent.name} rejected {method} of {key} as invalid: {answer.body}")
        if answer.status in (NOT_SENT, 404):
            return False
        self.changes[key].append(record)
        return True

    @staticmethod
    async def state_at(agent: Agent) -> State:
        def named(key: str) -> str:
            return re.sub(r"(?<=^@)[^/]+", lambda owner: agent.cluster.former_names.get(owner[0], owner[0]), key)

        entries = await agent.entries("") or {}
        return {named(key): content(entry) for key, entry in entries.items() if re.match(r"(@[^/]+/)?map/", key)}

    async def settle(self) -> list[str]:
        await self.hold()
        before, changes, self.changes = self.state, self.changes, defaultdict(list)
        for change in (change for of_key in changes.values() for change in of_key):
            if self.cluster.agents[change.host].wiped_at >= change.start:
                change.is_certain = False
        found: list[str] = []

        async def has_converged() -> bool:
            states = await asyncio.gather(*map(self.state_at, self.cluster.agents))
            self.state = states[0]
            keys = sorted({key for state in states for key, _ in state.items() ^ self.state.items()})
            found[:] = [
                f"{key}, one of {len(keys)}, differs: {[f'{it.get(key)!s:.50}' for it in states]}" for key in keys
            ]
            found[:] = found[:4] or problems(before, changes, self.state)
            return not found

        await eventually(has_converged, every=0.5)
        return found
