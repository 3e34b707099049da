"""The key-value store: writes beside redis, bytes on the disk, and the memory of a restart."""

import asyncio
import itertools
from collections.abc import Iterator, Sequence
from functools import partial

import redis.asyncio
from gossip_mesh import Mesh

from .meters import Drain, Step, disk_kilobytes, proc_sum, processor_cost
from .servers import POLL_PAUSE, Gossip, Redis, wait_until
from .trial import Figure, Row, Trial

_VALUE = "v" * 100


def _key(number: int) -> str:
    return f"key/{number:012}"


async def _write(client: Mesh | redis.asyncio.Redis, keys: Iterator[str], batch: int) -> int:
    if batch == 1:
        await client.set(next(keys), _VALUE)
    else:
        values = dict.fromkeys(itertools.islice(keys, batch), _VALUE)
        await (client.update(values) if isinstance(client, Mesh) else client.mset(values))
    return batch


async def writers(batch: int, cluster: Gossip | Redis, *, pause: float = POLL_PAUSE) -> tuple[Sequence[Step], Drain]:
    """Returns 32 clients of the first member, and the wait until all members have their writes."""
    keys = itertools.cycle(map(_key, range(20_000)))
    steps = [partial(_write, await cluster.client(0), keys, batch) for _ in range(32)]
    meshes = [await cluster.client(member) for member in cluster.members] if isinstance(cluster, Gossip) else []

    async def all_have_all() -> bool:
        if isinstance(cluster, Redis):
            return await cluster.is_ready()
        return len({(await mesh.api.call("GET /v1/info"))["kv"]["fingerprint"] for mesh in meshes}) == 1

    return steps, partial(wait_until, "the last writes", all_have_all, pause=pause)


async def _writes(batch: int, cluster: Gossip | Redis, seconds: float) -> Figure:
    steps, drain = await writers(batch, cluster)
    return await processor_cost(cluster, steps, seconds, drain)


async def _entries(cluster: Gossip) -> int:
    async with Mesh.connect(cluster.socket(0)) as mesh:
        return int((await mesh.api.call("GET /v1/info"))["kv"]["entries"])


async def _fill(cluster: Gossip, count: int) -> None:
    async with Mesh.connect(cluster.socket(0)) as mesh:
        for first in range(await _entries(cluster), count, 10_000):
            entries = [(_key(number), _VALUE) for number in range(first, min(count, first + 10_000))]
            await mesh.api.call("POST /v1/keys", entries=entries)


async def _disk_bytes(count: int, cluster: Gossip, seconds: float) -> Figure:
    await _fill(cluster, count)
    mesh, keys = await cluster.client(0), map(_key, range(count))

    async def step() -> int:
        await asyncio.sleep(0.1)
        return await _write(mesh, keys, 1)

    return await disk_kilobytes(cluster, step, round(100 * seconds))


async def _restart(count: int, cluster: Gossip, _: float) -> Figure:
    async def has_all() -> bool:
        return await _entries(cluster) >= count

    await _fill(cluster, count)
    await cluster.processes[0].stop_async(120)
    cluster.start(0)
    await wait_until("the restart", has_all, 180)
    return proc_sum(cluster, "status", "VmHWM") / 1024


TRIALS = [
    Trial(
        lambda: [Gossip(5), Redis(5)],
        [
            Row("writes to five members", "µs", partial(_writes, 1)),
            Row("writes to five members, 32 in a request", "µs", partial(_writes, 32)),
        ],
        "Writes: 32 clients write values of 100 B at one member, without disks. redis has four replicas, and gets SET or "
        "MSET. The time lasts until all members have all writes.",
    ),
    Trial(
        lambda: [Gossip(1, disks=True)],
        [
            Row("disk bytes of a small write beside 20 000 keys", "kB", partial(_disk_bytes, 20_000)),
            Row("disk bytes of a small write beside 200 000 keys", "kB", partial(_disk_bytes, 200_000)),
            Row("peak memory of a restart with 1 000 000 keys", "MiB", partial(_restart, 1_000_000)),
        ],
        "Disk bytes and restart: one member, with values of 100 B. It gets ten writes a second.",
    ),
]
