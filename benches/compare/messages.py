"""Messages to all members, beside NATS."""

import asyncio
import contextlib
import os
import re
from collections.abc import AsyncIterator, Awaitable, Callable
from functools import partial

from .meters import Step, processor_cost, processor_seconds, repeat
from .servers import HOST, Gossip, Library, Nats
from .trial import Figure, Row, Trial

Bus = Gossip | Library | Nats
Publish = Callable[[list[bytes]], Awaitable[object]]

# A delivery counts as lost if nothing arrives for this long.
_PATIENCE = 30
_FLOOD, _FLOOD_BATCH = 3000, 50


class Subscribers:
    """One at each member."""

    def __init__(self, size: int) -> None:
        self.counts, self.published, self._arrived = [0] * size, 0, asyncio.Event()

    def count(self, member: int) -> None:
        self.counts[member] += 1
        self._arrived.set()

    async def catch_up(self, behind: int = 0) -> int:
        """Waits until none lacks more than `behind` messages. Returns the missing deliveries if that never happens."""
        while min(self.counts) < self.published - behind:
            self._arrived.clear()
            try:
                async with asyncio.timeout(_PATIENCE):
                    await self._arrived.wait()
            except TimeoutError:
                return self.published * len(self.counts) - sum(self.counts)
        return 0


async def _attach_library(
    bus: Library, member: int, heard: Callable[[], None], stack: contextlib.AsyncExitStack
) -> Publish:
    messages, subscriber = await bus.client(member)
    confirmations, publisher = await bus.client(member)

    async def listen() -> None:
        async for header in messages:
            _topic, length = header.split()
            await messages.readexactly(int(length))
            heard()

    async def publish(payloads: list[bytes]) -> None:
        frames = b"".join(b"%d\n%b" % (len(payload), payload) for payload in payloads)
        publisher.write(b"publish %d\n%b" % (len(payloads), frames))
        await confirmations.readexactly(1)

    subscriber.write(b"subscribe\n")
    await messages.readexactly(1)
    stack.callback(asyncio.create_task(listen()).cancel)
    return publish


async def _pipelined(bus: Gossip, member: int, stack: contextlib.AsyncExitStack) -> Publish:
    """Returns a function that writes one request for each payload, and then reads all responses."""
    reader, writer = await asyncio.open_connection(HOST, bus.client_ports[member])
    stack.callback(writer.close)
    head = f"POST /v1/publish HTTP/1.1\r\nhost: {HOST}\r\ncontent-type: application/json\r\n".encode()

    async def publish(payloads: list[bytes]) -> None:
        bodies = [b'{"topic":"t","payload":"%b"}' % payload for payload in payloads]
        writer.write(b"".join(b"%bcontent-length: %d\r\n\r\n%b" % (head, len(body), body) for body in bodies))
        for _ in bodies:
            response = await reader.readuntil(b"\r\n\r\n")
            [length] = re.findall(rb"content-length: (\d+)", response)
            body = await reader.readexactly(int(length))
            if not response.startswith(b"HTTP/1.1 200"):
                raise ConnectionError(f"the agent has refused a message: {body!r}")

    return publish


async def _attach(bus: Bus, member: int, heard: Callable[[], None], stack: contextlib.AsyncExitStack) -> Publish:
    """Subscribes at a member until the stack ends. Returns a function that publishes there."""
    if isinstance(bus, Library):
        return await _attach_library(bus, member, heard, stack)

    async def listen(messages: AsyncIterator[object]) -> None:
        async for _ in messages:
            heard()

    if isinstance(bus, Gossip):
        mesh = await bus.client(member)
        stack.callback(asyncio.create_task(listen(await mesh.subscribe("t").__aenter__())).cancel)
        return partial(mesh.publish_many, "t")

    async def deliver(_: object) -> None:
        heard()

    async def publish(payloads: list[bytes]) -> None:
        for payload in payloads:
            await publisher.publish("t", payload)
        await publisher.flush(60)

    subscriber, publisher = await bus.client(member), await bus.client(member)
    await subscriber.subscribe("t", cb=deliver)
    await subscriber.flush()
    return publish


@contextlib.asynccontextmanager
async def clients(
    bus: Bus, length: int, batch: int, ahead: int | None, *, pipelines: bool = False
) -> AsyncIterator[tuple[Subscribers, list[Step]]]:
    """Each publisher sends batches, and stays at most `ahead` messages ahead of the slowest subscriber."""
    subscribers, payloads = Subscribers(bus.size), [os.urandom(length // 2).hex().encode() for _ in range(batch)]

    async def step(publish: Publish) -> int:
        await publish(payloads)
        subscribers.published += batch
        if ahead is not None and (lost := await subscribers.catch_up(ahead)):
            raise TimeoutError(f"{lost} deliveries are missing")
        return batch * bus.size

    async with contextlib.AsyncExitStack() as stack:
        publishers = [await _attach(bus, member, partial(subscribers.count, member), stack) for member in bus.members]
        if pipelines and isinstance(bus, Gossip):
            publishers = [await _pipelined(bus, 0, stack)]
        # NATS tells the other servers of a subscription after it has confirmed it.
        await asyncio.sleep(0.1)
        yield subscribers, [partial(step, publish) for publish in publishers]


async def _paced(
    length: int, batch: int, ahead: int, publishers: int, bus: Bus, seconds: float, *, pipelines: bool = False
) -> Figure:
    async with clients(bus, length, batch, ahead, pipelines=pipelines) as (subscribers, steps):

        async def drain() -> None:
            if lost := await subscribers.catch_up():
                raise TimeoutError(f"{lost} deliveries are missing")

        return await processor_cost(bus, steps[:publishers], seconds, drain)


async def _flood(counts_losses: bool, bus: Bus, _: float) -> Figure:
    async with clients(bus, 2000, _FLOOD_BATCH, None) as (subscribers, steps):
        used, started = processor_seconds(bus), asyncio.get_running_loop().time()
        expected = await repeat(steps, turns=_FLOOD // _FLOOD_BATCH)
        lost = await subscribers.catch_up()
        seconds, used = asyncio.get_running_loop().time() - started, processor_seconds(bus) - used
        return lost if counts_losses else (1e6 * used / (expected - lost), (expected - lost) / seconds)


_SIZES = {"100 B": (100, 32, 512), "10 kB": (10_000, 8, 128), "1 MB": (1_000_000, 1, 8)}

TRIALS = [
    Trial(
        lambda: [Gossip(8), Nats(8)],
        [
            Row(f"messages of {size}, {who}", "µs", partial(_paced, *shape, publishers))
            for size, shape in _SIZES.items()
            for who, publishers in (("one of 8 members publishes", 1), ("all 8 members publish", 8))
        ],
        "Messages: the time is for one delivery, with a subscriber at each member. A publisher sends 32, 8 or 1 at a "
        "time, in one request or with one flush, and stays at most 512, 128 or 8 messages ahead of the subscribers.",
    ),
    Trial(
        lambda: [Gossip(8), Nats(8)],
        [Row("messages of 100 B, a request for each", "µs", partial(_paced, *_SIZES["100 B"], 1, pipelines=True))],
        "A request for each: one client pipelines 32 requests to `POST /v1/publish`.",
    ),
    Trial(
        lambda: [Gossip(8, settles=False), Nats(8)],
        [Row("messages of 100 B, right after the start", "µs", partial(_paced, *_SIZES["100 B"], 1))],
        "Right after the start: one member publishes as soon as all know each other. Other rows wait two seconds.",
    ),
    Trial(
        lambda: [Library(8), Nats(8)],
        [Row("messages of 100 B, between library members", "µs", partial(_paced, *_SIZES["100 B"], 1))],
        "Library members: eight services with gossip-mesh, of which one publishes. Like the NATS servers, they "
        "read each payload from a client, and write it to a subscriber at each member. A service has one thread.",
    ),
    Trial(
        lambda: [Gossip(3), Nats(3)],
        [
            Row("flood of 2 kB messages, 3 members", "µs", partial(_flood, False)),
            Row("flood of 2 kB messages, lost deliveries", "", partial(_flood, True)),
        ],
        f"Flood: each member publishes {_FLOOD} messages, {_FLOOD_BATCH} at a time, and waits for no subscriber.",
    ),
]
