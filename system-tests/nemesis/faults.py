"""Injects network, process and disk faults, and operator actions."""

import asyncio
import signal
from collections.abc import Awaitable, Callable
from functools import partial
from itertools import permutations
from random import Random

from .agents import Agent, Cluster
from .network import Link

SHAPES = ("halves", "isolate", "bridge", "ring", "one-way", "links")
KINDS = (*SHAPES, "loss", "heal", "kill", "bounce", "kill-all", "pause", "wipe", "committee", "rolling")


def broken_links(shape: str, size: int, random: Random) -> list[Link]:
    """Draws the links that a partition of this shape breaks. Hosts get random places, and a rule judges each pair."""
    places = random.sample(range(size), size)
    half, senders = size // 2, random.randrange(1, size)
    rules: dict[str, Callable[[int, int], bool]] = {
        "halves": lambda a, b: (a < half) != (b < half),
        "isolate": lambda a, b: 0 in (a, b),
        # The host in the middle reaches both halves.
        "bridge": lambda a, b: min(a, b) < half < max(a, b),
        # Each host reaches a majority, and no two reach the same one.
        "ring": lambda a, b: min((a - b) % size, (b - a) % size) > (half + 1) // 2,
        "one-way": lambda a, b: a < senders <= b,
        "links": lambda a, b: random.random() < 0.3,
    }
    return [(a, b) for a, b in permutations(range(size), 2) if rules[shape](places[a], places[b])]


class Faults:
    def __init__(self, cluster: Cluster, kinds: list[str]) -> None:
        self.cluster, self.kinds, self.random = cluster, kinds, cluster.random("faults")
        self.background: list[asyncio.Task[None]] = []
        self.has_wiped = False

    async def round(self) -> None:
        """Injects some faults and heals them. Every agent is responsive when this returns."""
        actions: dict[str, Callable[[], Awaitable[None]]] = {
            **{shape: partial(self.partition, shape) for shape in SHAPES},
            "loss": self.lose,
            "heal": self.heal,
            "kill": lambda: self.crash(self.victims(), come_back=False),
            "bounce": lambda: self.crash(self.victims(), come_back=True),
            "kill-all": lambda: self.crash(self.cluster.agents, come_back=True),
            "pause": self.pause,
            "wipe": self.wipe,
            "committee": self.change_committee,
            "rolling": self.restart_in_turn,
        }
        self.has_wiped = False
        for _ in range(self.random.randint(2, 5)):
            self.cluster.report.counts["faults"] += 1
            await actions[self.random.choice(self.kinds)]()
            await asyncio.sleep(self.random.choice([0.5, 2, 5, 8, 14]))
        while self.background:
            self.background.pop().cancel()
        for agent in self.cluster.agents:
            agent.send(signal.SIGCONT)
        await self.heal()

    def tell(self, text: str, agents: list[Agent] | None = None) -> None:
        self.cluster.report.note(" ".join([text, *(agent.name for agent in agents or [])]))

    def victims(self) -> list[Agent]:
        """A minority of the agents, or occasionally one more."""
        most = (self.cluster.size - 1) // 2 + (self.random.random() < 0.2)
        return self.random.sample(self.cluster.agents, self.random.randint(1, most))

    async def partition(self, shape: str) -> None:
        links = broken_links(shape, self.cluster.size, self.random)
        self.tell(f"partition ({shape}): {' '.join(f'{source}>{to}' for source, to in links)}")
        self.cluster.network.cut(links)

    async def lose(self) -> None:
        percent = self.random.choice([5, 15, 30, 50])
        self.tell(f"drop {percent} % of the packets")
        self.cluster.network.lose(percent)

    async def heal(self) -> None:
        self.tell("heal the network, and start the agents that are down")
        self.cluster.network.cut([])
        self.cluster.network.lose(0)
        await self.cluster.start()

    async def crash(self, agents: list[Agent], come_back: bool) -> None:
        self.tell("kill and restart" if come_back else "kill", agents)
        for agent in agents:
            agent.kill()
        if come_back:
            await asyncio.sleep(self.random.choice([0, 0.5, 3]))
            await asyncio.gather(*(agent.start() for agent in agents))

    async def pause(self) -> None:
        agents, seconds = self.victims(), self.random.uniform(1, 30)

        async def wake() -> None:
            await asyncio.sleep(seconds)
            for agent in agents:
                agent.send(signal.SIGCONT)

        self.tell(f"pause for {seconds:.1f} s", agents)
        for agent in agents:
            agent.send(signal.SIGSTOP)
        self.background.append(asyncio.create_task(wake()))

    async def wipe(self) -> None:
        """Wipes at most one disk per round, which the smallest committee survives."""
        agent = self.random.choice(self.cluster.agents)
        if not self.has_wiped:
            self.has_wiped = True
            self.tell("wipe the disk of", [agent])
            agent.wipe()
            await agent.start()

    async def change_committee(self) -> None:
        asked = self.random.choice(self.cluster.agents)
        seats = self.random.randint(4 if self.cluster.byzantine else 3, self.cluster.size)
        members = self.random.sample(self.cluster.agents, seats)

        async def change() -> None:
            # The same request founds a committee at an agent that knows none.
            if (await asked.get("/v1/committee")).body.get("members"):
                await asked.set_committee(members, 5)

        self.tell(f"ask {asked.name} for a committee of", members)
        self.background.append(asyncio.create_task(change()))

    async def restart_in_turn(self) -> None:
        agents = self.random.sample(self.cluster.agents, self.cluster.size)
        self.tell("rolling restart", agents)
        for agent in agents:
            await agent.stop()
            await agent.start()
