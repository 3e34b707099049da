"""The loads. Each function prepares one, and returns the transfer that is measured."""

import asyncio
import json
import secrets
import sys
from collections.abc import Awaitable, Callable
from pathlib import Path

from launcher import Process

from .case import MESSAGE_BYTES, MESSAGES
from .cluster import POLL_INTERVAL, Cluster, succeeded
from .topology import SOURCE, THIN

Transfer = Callable[[], Awaitable[None]]

VALUE_BYTES = 500
AGREED_VALUE_BYTES = 8000


def random_text(size: int) -> str:
    return secrets.token_urlsafe(size)[:size]


def write_keys(size: int) -> int:
    """Writes keys.json, and returns the number of its keys."""
    keys = {f"k{number}": random_text(VALUE_BYTES) for number in range(size // VALUE_BYTES)}
    Path("keys.json").write_text(json.dumps(keys))
    return len(keys)


async def plain_tcp(cluster: Cluster, size: int) -> Transfer:
    topology = cluster.topology
    program = [sys.executable, "-B", "-m", "low_bandwidth.tcp"]
    ip = topology.local_ip(THIN)
    receiver = Process([*program, "receive", ip], namespace=topology.namespace_of(THIN), pipe_stdout=True)
    receiver.read_line()

    async def transfer() -> None:
        await succeeded(Process([*program, "send", ip, str(size)], namespace=topology.namespace_of(SOURCE)))
        await succeeded(receiver)

    return transfer


async def join(cluster: Cluster, size: int) -> Transfer:
    await cluster.start(with_thin=False)
    entries = cluster.source.metric("kv_entries") + write_keys(size)
    await cluster.source.run("import", "keys.json")
    for agent in cluster.fast:
        await agent.reaches("kv_entries", entries)

    async def transfer() -> None:
        cluster.thin.start()
        await cluster.thin.reaches("kv_entries", entries)

    return transfer


async def import_keys(cluster: Cluster, size: int) -> Transfer:
    await cluster.start(with_thin=True)
    count = write_keys(size)

    async def transfer() -> None:
        entries = cluster.source.metric("kv_entries") + count
        await cluster.source.run("import", "keys.json")
        await cluster.thin.reaches("kv_entries", entries)

    return transfer


async def task(cluster: Cluster, size: int) -> Transfer:
    await cluster.start(with_thin=True)
    Path("input").write_text(random_text(size))
    cluster.thin.spawn("work", "--can=compare", "--", "cmp", "-", "input")
    await cluster.source.reaches("task_workers ", 1)
    return lambda: cluster.source.run("submit", "--can=compare", "--wait", "input")


async def state(cluster: Cluster, size: int) -> Transfer:
    await cluster.start(with_thin=False)
    keys = [f"k{number}" for number in range(size // AGREED_VALUE_BYTES)]
    for key in keys:
        value = random_text(AGREED_VALUE_BYTES)
        while not (await cluster.source.call("PUT", "/v1/committee/key", key=key, value=value)).ok:
            await asyncio.sleep(POLL_INTERVAL)

    async def transfer() -> None:
        cluster.thin.start()
        while not (await cluster.thin.get("/v1/committee/key", 60, key=keys[-1])).ok:
            await asyncio.sleep(POLL_INTERVAL)

    return transfer


async def send(cluster: Cluster, _size: int) -> Transfer:
    await cluster.start(with_thin=True)
    Path("message").write_text(random_text(MESSAGE_BYTES))
    inbox = cluster.thin.spawn("inbox", f"--count={MESSAGES}")

    async def transfer() -> None:
        for _ in range(MESSAGES):
            await cluster.source.run("send", cluster.thin.name, "message")
        await succeeded(inbox)

    return transfer


LOADS: dict[str, Callable[[Cluster, int], Awaitable[Transfer]]] = {
    "join": join,
    "import": import_keys,
    "task": task,
    "state": state,
    "send": send,
}
