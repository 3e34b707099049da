"""Tasks that do nothing, beside a work queue of JetStream with three copies."""

import asyncio
from collections.abc import Awaitable, Callable
from functools import partial

from nats.aio.msg import Msg
from nats.js.api import AckPolicy, RetentionPolicy, StorageType

from .meters import processor_cost
from .servers import Gossip, JetStream, wait_until
from .trial import Figure, Row, Trial

_INPUT = "v" * 100
_SUBMITTERS = 32


class GossipQueue:
    def __init__(self, cluster: Gossip) -> None:
        self._cluster = cluster

    async def open(self) -> None:
        self._mesh = await self._cluster.client(0)

    async def work(self, member: int, slots: int, ran: Callable[[], None]) -> None:
        @(await self._cluster.client(member)).worker("nothing", slots=slots)
        async def nothing(_: bytes) -> bytes:
            ran()
            return b""

    async def submitter(self, batch: int) -> Callable[[], Awaitable[None]]:
        api, task = (await self._cluster.client(0)).api, {"can": "nothing", "data": _INPUT}

        # `Mesh.submit` would also fetch the results, which JetStream does not keep.
        async def submit() -> None:
            async with api.stream("POST /v1/tasks/batch", tasks=[task] * batch) as lines:
                answers = [line async for line in lines]
            if sum(line["event"] == "accepted" and "error" not in line for line in answers) != batch:
                raise RuntimeError(f"tasks were refused: {answers[-1:]}")

        return submit

    async def is_empty(self) -> bool:
        counts = (await self._mesh.api.call("GET /v1/info"))["tasks"]
        return bool(counts["done"] == counts["submitted"])


class JetStreamQueue:
    def __init__(self, cluster: JetStream) -> None:
        self._cluster = cluster

    async def open(self) -> None:
        self._streams = (await self._cluster.client(0)).jetstream(timeout=1)
        storage = StorageType.FILE if self._cluster.disks else StorageType.MEMORY

        async def create() -> object:
            retention = RetentionPolicy.WORK_QUEUE
            await self._streams.add_stream(
                name="q", subjects=["q"], retention=retention, storage=storage, num_replicas=3
            )
            return await self._streams.add_consumer(
                "q", durable_name="w", ack_policy=AckPolicy.EXPLICIT, max_ack_pending=-1
            )

        await wait_until("the stream", create)

    async def work(self, member: int, slots: int, ran: Callable[[], None]) -> None:
        """Asks for more whenever half of the slots are free, as the continuous consumers of NATS do."""
        client, taken = await self._cluster.client(member), 0
        inbox = client.new_inbox()

        async def pull(count: int) -> None:
            await client.publish("$JS.API.CONSUMER.MSG.NEXT.q.w", b'{"batch":%d}' % count, reply=inbox)

        async def nothing(message: Msg) -> None:
            nonlocal taken
            ran()
            await message.ack()
            if (taken := taken + 1) % (slots // 2) == 0:
                await pull(slots // 2)

        await client.subscribe(inbox, cb=nothing)
        await pull(slots)

    async def submitter(self, batch: int) -> Callable[[], Awaitable[None]]:
        streams = (await self._cluster.client(0)).jetstream()

        async def submit() -> None:
            await asyncio.gather(*[await streams.publish_async("q", _INPUT.encode()) for _ in range(batch)])

        return submit

    async def is_empty(self) -> bool:
        """Asks the consumer. In about one round of twenty, the stream of NATS 2.9 never becomes empty."""
        consumer = await self._streams.consumer_info("q", "w")
        return not consumer.num_pending and not consumer.num_ack_pending


async def _tasks(batch: int, slots: int, backlog: int, cluster: Gossip | JetStream, seconds: float) -> Figure:
    queue = GossipQueue(cluster) if isinstance(cluster, Gossip) else JetStreamQueue(cluster)
    room = asyncio.Semaphore(backlog)

    async def step(submit: Callable[[], Awaitable[None]]) -> int:
        for _ in range(batch):
            await room.acquire()
        await submit()
        return batch

    await queue.open()
    for member in cluster.members[1:]:
        await queue.work(member, slots, room.release)
    steps = [partial(step, await queue.submitter(batch)) for _ in range(_SUBMITTERS)]
    return await processor_cost(cluster, steps, seconds, partial(wait_until, "the last tasks", queue.is_empty))


TRIALS = [
    Trial(
        lambda: [Gossip(3), JetStream(3)],
        [Row("tasks, 800 at a time", "µs", partial(_tasks, 25, 256, 1800))],
        "Tasks, 800 at a time: three members without disks. 32 submitters at one member send 25 tasks of 100 B each, in "
        "one request or pipelined. The other two members have a worker with 256 slots. Only gossip keeps results.",
    ),
    Trial(
        lambda: [Gossip(3, disks=True), JetStream(3, disks=True)],
        [Row("tasks, 32 submitters with disks", "µs", partial(_tasks, 1, 8, 256))],
        "Tasks with disks: each submitter waits for one task to be stored, and workers have 8 slots. gossip syncs before "
        "it answers, and JetStream does not.",
    ),
]
