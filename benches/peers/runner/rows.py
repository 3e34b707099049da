"""The measurements. Each gives one or more rows of the table, and a lower figure is always the better one."""

import asyncio
import itertools
import math
import os
import re
import shutil
import statistics
import time
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from launcher import run

from .cluster import Cluster
from .connections import ID_DIGITS, Event
from .sides import Ability

_PAYLOAD_BYTES = 100
# The longest period of any side: a round of gossip's tree at rest. That rest begins after the same time.
_IDLE_SECONDS = 60
_LOSS_SECONDS = 30
_STREAM_SECONDS = 2
_MESSAGES = 40
_SEND_INTERVAL = 0.1
# A delivery counts as missing this long after the last send.
_DELIVERY_TIMEOUT = 5
_message_numbers = itertools.count()

Figures = dict[str, float]


class Cost:
    """The traffic and the processor time of all members, from now on."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._sent = cluster.network.sent()
        self._seconds = self._processor_seconds()

    def _processor_seconds(self) -> float:
        return sum(process.processor_seconds() for process in self._cluster.processes.values())

    def divided_by(self, count: float, unit: str) -> Figures:
        figures = {f"CPU µs {unit}": 1e6 * (self._processor_seconds() - self._seconds) / count}
        sent = self._cluster.network.sent()
        return figures | {f"{name} {unit}": (sent[name] - before) / count for name, before in self._sent.items()}


class Deliveries:
    """Sends messages or keys, and follows them to all other members."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._sent_at: dict[Event, float] = {}

    def publish(self, port: int, count: int = 1) -> None:
        numbers = list(itertools.islice(_message_numbers, count))
        payloads = [f"{number:0{ID_DIGITS}}{_random_text(_PAYLOAD_BYTES - ID_DIGITS)}" for number in numbers]
        for number in numbers:
            self._expect(port, ("message", number))
        self._cluster.connections[port].publish(payloads)

    def set(self, port: int) -> None:
        self._expect(port, ("key", port))
        self._cluster.connections[port].set(_random_text(_PAYLOAD_BYTES))

    def _expect(self, sender: int, event: Event) -> None:
        self._sent_at[event] = time.monotonic()
        # Only some libraries tell the sender too.
        self._cluster.arrivals[event] = {sender: self._sent_at[event]}

    async def wait(self) -> None:
        await self._cluster.wait_until(lambda: not self.missing(), _DELIVERY_TIMEOUT)

    def missing(self) -> int:
        return sum(len(self._cluster.live) - len(self._cluster.arrivals[event]) for event in self._sent_at)

    def made(self) -> int:
        return sum(len(self._cluster.arrivals[event]) - 1 for event in self._sent_at)

    def _delay(self, event: Event) -> float:
        times = self._cluster.arrivals[event].values()
        return max(times) - self._sent_at[event] if len(times) == len(self._cluster.live) else math.inf

    def figures(self) -> Figures:
        delay = statistics.median(map(self._delay, self._sent_at))
        return {"ms until all have it": 1000 * delay, "missing deliveries": self.missing()}


def _random_text(length: int) -> str:
    return os.urandom(length // 2).hex()


async def _send_paced(send: Callable[[int], None], senders: Sequence[int]) -> None:
    for port in senders:
        send(port)
        await asyncio.sleep(_SEND_INTERVAL)


async def _publish_paced(cluster: Cluster, count: int) -> Deliveries:
    deliveries = Deliveries(cluster)
    await _send_paced(deliveries.publish, [cluster.ports[-1]] * count)
    return deliveries


async def _warm_up(cluster: Cluster) -> None:
    """The first messages shape the tree, or fill the queues of repetitions."""
    await _publish_paced(cluster, 10)


async def _program_size(cluster: Cluster) -> Figures:
    """Counts code and data, but not symbols or debug information, which only some of the programs include."""
    path = shutil.which(cluster.side.program)
    if not path:
        raise FileNotFoundError(cluster.side.program)
    text, data, *_ = run("size", "--format=berkeley", path).splitlines()[1].split()
    return {"MB of code and data": (int(text) + int(data)) / 1e6}


async def _join(cluster: Cluster) -> Figures:
    return {"s until all list all": cluster.join_seconds}


async def _idle(cluster: Cluster) -> Figures:
    await asyncio.sleep(_IDLE_SECONDS)
    cost = Cost(cluster)
    await asyncio.sleep(_IDLE_SECONDS)
    figures = cost.divided_by(_IDLE_SECONDS * len(cluster.live), "per second")
    status = "".join(Path(f"/proc/{process.pid}/status").read_text() for process in cluster.processes.values())
    return figures | {"KiB of private memory": statistics.mean(map(int, re.findall(r"RssAnon:\s*(\d+)", status)))}


async def _message(cluster: Cluster) -> Figures:
    await _warm_up(cluster)
    cost = Cost(cluster)
    deliveries = await _publish_paced(cluster, _MESSAGES)
    # This is the cost of the steady flow. The wait for a missing delivery would add idle seconds.
    costs = cost.divided_by(_MESSAGES * (len(cluster.live) - 1), "per delivery")
    await deliveries.wait()
    return deliveries.figures() | costs


async def _stream(cluster: Cluster) -> Figures:
    await _warm_up(cluster)
    cost = Cost(cluster)
    batches = []
    deadline = time.monotonic() + _STREAM_SECONDS
    while time.monotonic() < deadline:
        batch = Deliveries(cluster)
        batch.publish(cluster.ports[-1], 32)
        await batch.wait()
        batches.append(batch)
    missing: Figures = {"missing deliveries": sum(batch.missing() for batch in batches)}
    return missing | cost.divided_by(sum(batch.made() for batch in batches), "per delivery")


async def _key(cluster: Cluster) -> Figures:
    cost = Cost(cluster)
    deliveries = Deliveries(cluster)
    await _send_paced(deliveries.set, cluster.ports[-20:])
    await deliveries.wait()
    return deliveries.figures() | cost.divided_by(deliveries.made(), "per delivery")


async def _detection_seconds(cluster: Cluster, crashes: int) -> float:
    began = time.monotonic()
    cluster.crash(crashes)
    await cluster.wait_for_views()
    return time.monotonic() - began


async def _crash(cluster: Cluster) -> Figures:
    return {"s until all know": statistics.median([await _detection_seconds(cluster, 1) for _ in range(3)])}


async def _mass_failure(cluster: Cluster) -> Figures:
    return {"s until all know": await _detection_seconds(cluster, len(cluster.live) // 2)}


async def _message_under_loss(percent: int, cluster: Cluster) -> Figures:
    await _warm_up(cluster)
    with cluster.network.losing(percent):
        deliveries = await _publish_paced(cluster, _MESSAGES)
        await deliveries.wait()
    return deliveries.figures()


async def _false_verdicts(percent: int, cluster: Cluster) -> Figures:
    before = cluster.false_verdicts
    with cluster.network.losing(percent):
        await asyncio.sleep(_LOSS_SECONDS)
    return {"false positives": cluster.false_verdicts - before}


@dataclass(frozen=True)
class Row:
    """With `in_turns`, the other sides are idle while one is measured."""

    name: str
    needs: Ability
    measure: Callable[[Cluster], Awaitable[Figures]]
    in_turns: bool = False


# The rows of a trial share their clusters. Loss has its own trial, because failure detectors adapt to it.
TRIALS = [
    [
        Row("program", Ability.NONE, _program_size),
        Row("join", Ability.MEMBERS, _join),
        Row("idle member", Ability.NONE, _idle),
        Row("message", Ability.MESSAGES, _message, in_turns=True),
        Row("key", Ability.KEYS, _key, in_turns=True),
        Row("stream", Ability.STREAMS, _stream, in_turns=True),
        Row("one crash", Ability.MEMBERS, _crash),
        Row("mass failure", Ability.MEMBERS, _mass_failure),
    ],
    [
        Row("message, 10 % loss", Ability.MESSAGES, partial(_message_under_loss, 10)),
        Row("20 % loss", Ability.MEMBERS, partial(_false_verdicts, 20)),
        Row("50 % loss", Ability.MEMBERS, partial(_false_verdicts, 50)),
    ],
]

# The figures that the README shows, in its order.
README_LABELS = [
    "one crash: s until all know",
    "20 % loss: false positives",
    "message: ms until all have it",
    "message: bytes per delivery",
    "message: CPU µs per delivery",
    "idle member: bytes per second",
    "idle member: KiB of private memory",
    "program: MB of code and data",
]

# The links that follow a label in the README.
README_LINKS = {
    "program: MB of code and data": (
        "[membership example](examples/membership/src/main.rs), [size profile](docs/memory.md#program-size)"
    ),
}
