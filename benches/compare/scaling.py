"""Checks that an operation's CPU time does not depend on unrelated data.

Each row starts two clusters, one with the data and one without, and measures them in alternating rounds. The ratio is
the median over the rounds. The exit code is 1 if a ratio exceeds its limit by more than a tenth.
"""

import argparse
import asyncio
import contextlib
import os
import re
import signal
import statistics
import sys
import time
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from functools import partial

from gossip_mesh import Mesh

from .report import short
from .servers import Gossip, wait_until

# Runs one round, and returns the CPU seconds per operation.
Round = Callable[[], Awaitable[float]]

_MARGIN = 1.1
_OPERATIONS = 50
# The pause keeps operations from sharing wake-ups and packets.
_PAUSE_SECONDS = 0.01
# The agent checks its health at this interval.
_IDLE_SECONDS = 5
_PAYLOAD = "v" * 100


async def _connect(cluster: Gossip) -> Mesh:
    return await cluster.cleanup.enter_async_context(Mesh.connect(cluster.socket(0)))


async def _paced(operation: Callable[[], Awaitable[object]], clock: Callable[[], float]) -> float:
    before = clock()
    for _ in range(_OPERATIONS):
        await operation()
        await asyncio.sleep(_PAUSE_SECONDS)
    return (clock() - before) / _OPERATIONS


def _at_agent(cluster: Gossip, operation: Callable[[], Awaitable[object]]) -> Round:
    return partial(_paced, operation, cluster.processes[0].processor_seconds)


async def _publish(cluster: Gossip, subscribers: int) -> Round:
    mesh = await _connect(cluster)
    for number in range(subscribers):
        await cluster.cleanup.enter_async_context(mesh.subscribe(f"room/{number}"))
    return _at_agent(cluster, partial(mesh.publish, "other", _PAYLOAD))


async def _python_message(cluster: Gossip, topics: int) -> Round:
    mesh = await _connect(cluster)
    feeds = [await cluster.cleanup.enter_async_context(mesh.subscribe(f"room/{number}")) for number in range(topics)]

    async def round_trip() -> None:
        await mesh.publish("room/0", _PAYLOAD)
        await feeds[0].get(60)

    return partial(_paced, round_trip, time.process_time)


async def _store_keys(cluster: Gossip, shared_keys: int) -> Mesh:
    mesh = await _connect(cluster)
    await mesh.set("load", "1", own=True)
    await mesh.update({f"key/{number}": "v" for number in range(shared_keys)})
    return mesh


async def _list_keys(cluster: Gossip, shared_keys: int) -> Round:
    mesh = await _store_keys(cluster, shared_keys)
    return _at_agent(cluster, partial(mesh.items, "@m0/"))


async def _watch_keys(cluster: Gossip, shared_keys: int) -> Round:
    mesh = await _store_keys(cluster, shared_keys)

    async def watch_until_listed() -> None:
        async with mesh.api.stream("GET /v1/watch", prefix="@m0/", list=True) as lines:
            while (await anext(lines))["event"] != "listed":
                pass

    return _at_agent(cluster, watch_until_listed)


async def _idle(cluster: Gossip, delayed_tasks: int) -> Round:
    mesh = await _connect(cluster)
    batch = [{"can": "mail", "data": "v", "delay_ms": 3_600_000}] * 1000
    for _ in range(delayed_tasks // len(batch)):
        async with mesh.api.stream("POST /v1/tasks/batch", tasks=batch) as lines:
            accepted = [line async for line in lines if line["event"] == "accepted"]
        if len(accepted) < len(batch):
            raise RuntimeError("the agent has rejected tasks")

    async def idle_second() -> float:
        before = cluster.processes[0].processor_seconds()
        await asyncio.sleep(_IDLE_SECONDS)
        return (cluster.processes[0].processor_seconds() - before) / _IDLE_SECONDS

    return idle_second


async def _increment(cluster: Gossip, fields: int) -> Round:
    mesh = await _connect(cluster)

    async def increment(count: int) -> None:
        counters = {f"u{number}": {"type": "counter", "value": 1} for number in range(count)}
        await mesh.api.call("POST /v1/key", key="map", change={"type": "map", "value": counters})

    await increment(fields)
    peer = await cluster.client(1)
    await wait_until("the replication of the map", partial(peer.items, "map"))
    return _at_agent(cluster, partial(increment, 1))


@dataclass(frozen=True)
class Row:
    """`prepare` gets a running cluster, and either `large` or `small` as the amount of data."""

    name: str
    prepare: Callable[[Gossip, int], Awaitable[Round]]
    large: int
    small: int
    limit: float
    members: int = 1
    disks: bool = False


ROWS = [
    Row("publish, subscribers of other topics", _publish, 100, 0, 1.3, members=2),
    Row("the same at an agent without peers", _publish, 100, 0, 1.3),
    Row("message in a Python program, topics", _python_message, 100, 1, 1.5),
    Row("list one member's keys, shared keys", _list_keys, 100_000, 0, 2),
    Row("watch one member's keys, shared keys", _watch_keys, 100_000, 0, 2),
    Row("idle second, delayed tasks", _idle, 70_000, 0, 4),
    # The goal is 3, but the response, the journal and the store each still process the whole map.
    Row("increment a map's field, fields", _increment, 1000, 10, 5.6, members=2, disks=True),
]


async def measure(row: Row, rounds: int) -> list[tuple[float, float]]:
    """Returns the CPU seconds with the large and the small amount of data, for each round."""
    async with contextlib.AsyncExitStack() as stack:

        async def start(amount: int) -> Round:
            cluster = Gossip(row.members, disks=row.disks)
            await stack.enter_async_context(cluster.running())
            return await row.prepare(cluster, amount)

        large = await start(row.large)
        small = await start(row.small)
        # The first round is a warm-up.
        return [(await large(), await small()) for _ in range(rounds + 1)][1:]


def main() -> int:
    parser = argparse.ArgumentParser("scaling", description=__doc__)
    parser.add_argument("binary", help="the program gossip")
    parser.add_argument("--rows", default="", type=re.compile, metavar="REGEX", help="only rows whose names match")
    parser.add_argument("--rounds", type=int, default=5, help="default: 5")
    options = parser.parse_args()
    rows = [row for row in ROWS if options.rows.search(row.name)]
    if not rows or options.rounds < 1:
        parser.error("--rows must match a row, and --rounds must be at least 1")
    os.environ["GOSSIP_BIN"] = os.path.abspath(options.binary)
    signal.signal(signal.SIGTERM, lambda *_: signal.raise_signal(signal.SIGINT))

    print("| operation, data | amounts | CPU µs | ratio | range | limit |\n|---|---|---|---|---|---|")
    failures = []
    for row in rows:
        rounds = asyncio.run(measure(row, options.rounds))
        ratios = [large / small for large, small in rounds]
        ratio = statistics.median(ratios)
        times = "; ".join(short(1e6 * statistics.median(side)) for side in zip(*rounds, strict=True))
        amounts = f"{short(row.large)}; {short(row.small)}"
        spread = f"{short(min(ratios))} to {short(max(ratios))}"
        print(f"| {row.name} | {amounts} | {times} | {short(ratio)} | {spread} | {row.limit} |", flush=True)
        if ratio > row.limit * _MARGIN:
            failures.append(row.name)

    for name in failures:
        print(f"FAILED: {name}")
    return 1 if failures else 0


if __name__ == "__main__":
    sys.exit(main())
