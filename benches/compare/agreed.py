"""Agreed keys and locks, beside etcd."""

import itertools
from collections.abc import Iterator
from functools import partial
from typing import TypeAlias

import aetcd
import aetcd.rpc
from gossip_mesh import Mesh

from .meters import Step, disk_kilobytes, processor_cost, repeat, syncs
from .servers import Etcd, Gossip
from .trial import Figure, Row, Trial

Store = Gossip | Etcd
Client: TypeAlias = Mesh | aetcd.Client

_leases = itertools.count(128)


async def find_leader(store: Store) -> int:
    """Founds the committee first, if there is none."""
    if isinstance(store, Gossip):
        async with Mesh.connect(store.socket(0)) as mesh:
            if not (await mesh.api.call("GET /v1/committee"))["members"]:
                await mesh.set_committee(*(f"m{member}" for member in store.members))
                await mesh.set_agreed("founded", "")
            return int((await mesh.api.call("GET /v1/committee"))["leader"].removeprefix("m"))
    stubs = [(await store.client(member)).maintenancestub for member in store.members]
    states = [await stub.Status(aetcd.rpc.StatusRequest()) for stub in stubs]
    return [state.header.member_id for state in states].index(states[0].leader)


async def _clients(store: Store, count: int) -> list[Client]:
    """Spreads clients over the members, beginning with one that does not lead."""
    leader = await find_leader(store)
    return [await store.client((leader + 1 + place) % store.size) for place in range(count)]


async def write(client: Client, keys: Iterator[str], length: int) -> int:
    key, value = next(keys), b"v" * length
    await (client.set_agreed(key, value) if isinstance(client, Mesh) else client.put(key.encode(), value))
    return 1


async def _read(client: Client) -> int:
    await (client.get_agreed("read", bytes) if isinstance(client, Mesh) else client.get(b"read"))
    return 1


async def _contender(client: Client) -> Step:
    """A step takes the lock and releases it at once."""
    if isinstance(client, Mesh):

        async def hold() -> int:
            async with client.lock("l"):
                return 1

        return hold

    # The lock of aetcd wakes all waiters at each release. The lock service of etcd has a queue, as gossip does.
    lease = (await client.lease(600, next(_leases))).id
    lock, unlock = (client.channel.unary_unary(f"/v3lockpb.Lock/{name}") for name in ("Lock", "Unlock"))
    key = b"l/%x" % lease

    async def hold_by_service() -> int:
        # Protocol buffers: the name and the lease as a varint of two bytes; then the key of the holder.
        await lock(b"\x0a\x01l\x10" + bytes([0x80 | lease & 0x7F, lease >> 7]))
        await unlock(b"\x0a%c%b" % (len(key), key))
        return 1

    return hold_by_service


async def _writes(length: int, count: int, store: Store, seconds: float) -> Figure:
    keys = itertools.cycle(f"key/{number}" for number in range(64))
    return await processor_cost(
        store, [partial(write, it, keys, length) for it in await _clients(store, count)], seconds
    )


async def _reads(counts_syncs: bool, store: Store, seconds: float) -> Figure:
    [client] = await _clients(store, 1)
    await write(client, iter(["read"]), 100)
    step = partial(_read, client)
    if counts_syncs:
        await repeat([step], 0.2)
        return await syncs(store, step, 100)
    return await processor_cost(store, [step], seconds)


async def _hand_overs(count: int, store: Store, seconds: float) -> Figure:
    # With several turns each, the queue is full for most of the time.
    return await processor_cost(store, [await _contender(it) for it in await _clients(store, count)], seconds, turns=3)


async def _disk_bytes(count: int, store: Gossip, _: float) -> Figure:
    clients, keys = await _clients(store, 100), (f"fill/{number}" for number in range(count))
    await repeat([partial(write, it, keys, 1000) for it in clients], turns=count // len(clients))
    return await disk_kilobytes(store, partial(write, clients[0], itertools.repeat("small"), 100), 1000)


TRIALS = [
    Trial(
        lambda: [Gossip(3, disks=True), Etcd(3, disks=True)],
        [
            Row("agreed write of 100 B, 1 client", "µs", partial(_writes, 100, 1)),
            Row("agreed write of 1 kB, 64 clients", "µs", partial(_writes, 1000, 64)),
            Row("linearizable read, 1 client", "µs", partial(_reads, False)),
            Row("linearizable read, syncs", "", partial(_reads, True)),
            *(
                Row(f"hand-over of a lock, {count} contenders", "µs", partial(_hand_overs, count))
                for count in (64, 150)
            ),
        ],
        "Agreed keys and locks: three members with disks. Each client has one request open. A single client talks to a "
        "follower. etcd gets gRPC, and uses its own lock service.",
    ),
    Trial(
        lambda: [Gossip(3, disks=True)],
        [
            Row(
                f"disk bytes of a small write beside {count:,} agreed keys".replace(",", " "),
                "kB",
                partial(_disk_bytes, count),
            )
            for count in (4000, 40_000)
        ],
        "Disk bytes of agreed keys: the keys have 1 kB. The figure is the sum of three members, over 1 000 writes of 100 B.",
    ),
]
