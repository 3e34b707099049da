"""Fixed work for a cluster of agents. Clients go in step, so that the batches do not depend on the machine's speed."""

import asyncio
import contextlib
import itertools
from collections.abc import AsyncIterator, Callable
from dataclasses import dataclass
from functools import partial

from .. import agreed, keys, messages
from ..meters import Drain, Step, repeat
from ..servers import Gossip

# Seconds between two checks that all members have all keys. Each check costs an agent as much as 40 keys, and is counted.
_DRAIN_PAUSE = 0.5
# Seconds between two sparse messages, so that they share no wake-ups or datagrams.
_SPARSE_PAUSE = 0.1


@dataclass(frozen=True)
class Clients:
    """`step` makes one round of operations at the member `sender`. `drain` awaits their effects."""

    step: Step
    sender: int = 0
    drain: Drain | None = None

    async def run(self, rounds: int) -> int:
        operations = await repeat([self.step], turns=rounds)
        if self.drain:
            await self.drain()
        return operations


@dataclass(frozen=True)
class Workload:
    """With `counts_deliveries`, each member makes its own share of the operations."""

    clients: Callable[[Gossip], contextlib.AbstractAsyncContextManager[Clients]]
    members: int
    rounds: int
    # The agents under callgrind, with the sender. Each one slows the cluster, so that timers add more to the counts.
    # With 0, only the kernel counts.
    profiled: int = 2
    disks: bool = False
    counts_deliveries: bool = False


@contextlib.asynccontextmanager
async def _messages(cluster: Gossip, *, pipelines: bool = False) -> AsyncIterator[Clients]:
    async with messages.clients(cluster, length=100, batch=32, ahead=0, pipelines=pipelines) as (_, publishers):
        yield Clients(publishers[0])


@contextlib.asynccontextmanager
async def _sparse_messages(cluster: Gossip) -> AsyncIterator[Clients]:
    async with messages.clients(cluster, length=100, batch=1, ahead=0) as (_, publishers):

        async def step() -> int:
            await asyncio.sleep(_SPARSE_PAUSE)
            return await publishers[0]()

        yield Clients(step)


@contextlib.asynccontextmanager
async def _keys(batch: int, cluster: Gossip) -> AsyncIterator[Clients]:
    writers, drain = await keys.writers(batch, cluster, pause=_DRAIN_PAUSE)
    yield Clients(partial(repeat, writers), drain=drain)


@contextlib.asynccontextmanager
async def _agreed_writes(cluster: Gossip) -> AsyncIterator[Clients]:
    follower = (await agreed.find_leader(cluster) + 1) % cluster.size
    names = (f"key/{number:012}" for number in itertools.count())
    yield Clients(partial(agreed.write, await cluster.client(follower), names, 100), sender=follower)


WORKLOADS = {
    "sparse delivery": Workload(_sparse_messages, members=8, rounds=200, profiled=0, counts_deliveries=True),
    "delivery": Workload(_messages, members=8, rounds=150, counts_deliveries=True),
    "delivery with a disk": Workload(_messages, members=8, rounds=150, disks=True, counts_deliveries=True),
    "pipelined delivery": Workload(partial(_messages, pipelines=True), members=8, rounds=150, counts_deliveries=True),
    "key in a batch": Workload(partial(_keys, 32), members=5, rounds=15),
    "key alone": Workload(partial(_keys, 1), members=5, rounds=100),
    "agreed write": Workload(_agreed_writes, members=3, rounds=200, profiled=3, disks=True),
}
