"""Drives clients, and reads the cost of the servers from the kernel."""

import asyncio
import re
import time
from collections.abc import Awaitable, Callable, Sequence
from pathlib import Path

from .servers import Cluster

# One round trip of a client. It returns the number of operations that it has made.
Step = Callable[[], Awaitable[int]]
Drain = Callable[[], Awaitable[object]]

_WARM_UP_SECONDS = 0.15


def processor_seconds(cluster: Cluster) -> float:
    return sum(process.processor_seconds() for process in cluster.processes.values())


def proc_sum(cluster: Cluster, file: str, field: str) -> int:
    texts = (Path(f"/proc/{pid}/{file}").read_text() for pid in cluster.pids)
    return sum(int(re.findall(rf"^{field}:\s*(\d+)", text, re.MULTILINE)[0]) for text in texts)


async def repeat(clients: Sequence[Step], seconds: float = 0, turns: int = 1) -> int:
    """Each client repeats its step for the time, and at least `turns` times. Returns the number of operations."""
    deadline = time.monotonic() + seconds

    async def loop(step: Step) -> int:
        operations = turn = 0
        while (turn := turn + 1) <= turns or time.monotonic() < deadline:
            operations += await step()
        return operations

    async with asyncio.timeout(seconds + 180), asyncio.TaskGroup() as group:
        loops = [group.create_task(loop(step)) for step in clients]
    return sum(it.result() for it in loops)


async def processor_cost(
    cluster: Cluster, clients: Sequence[Step], seconds: float, drain: Drain | None = None, turns: int = 1
) -> tuple[float, float]:
    """Returns the servers' microseconds for one operation, and the operations a second. `drain` awaits their effects."""

    async def burst(seconds: float, turns: int) -> int:
        operations = await repeat(clients, seconds, turns)
        if drain:
            await drain()
        return operations

    await burst(_WARM_UP_SECONDS, 1)
    used, started = processor_seconds(cluster), time.monotonic()
    operations = await burst(seconds, turns)
    return 1e6 * (processor_seconds(cluster) - used) / operations, operations / (time.monotonic() - started)


async def syncs(cluster: Cluster, step: Step, turns: int) -> float:
    """Counts the syncs of all servers for one operation. Tracing slows them, so this is a run of its own."""
    calls, pids = cluster.folder / "syncs", (f"--attach={pid}" for pid in cluster.pids)
    command = ["strace", "-f", "--trace=fsync,fdatasync", f"--output={calls}", *pids]
    tracer = await asyncio.create_subprocess_exec(*command, stderr=asyncio.subprocess.PIPE)
    assert tracer.stderr
    try:
        for _ in cluster.pids:
            if b"attached" not in (line := await tracer.stderr.readline()):
                raise PermissionError(f"cannot count syncs: {line.decode().strip()}")
        operations = await repeat([step], turns=turns)
    finally:
        if tracer.returncode is None:
            tracer.terminate()
        await tracer.communicate()
    return calls.read_text().count("sync(") / operations


async def disk_kilobytes(cluster: Cluster, step: Step, turns: int) -> float:
    """Returns the kilobytes that all servers send to their disks for one operation."""
    # The servers save some changes later: those from before must not count, and the last ones must.
    await asyncio.sleep(2)
    before = proc_sum(cluster, "io", "write_bytes")
    operations = await repeat([step], turns=turns)
    await asyncio.sleep(2)
    if not (written := proc_sum(cluster, "io", "write_bytes") - before):
        raise OSError(f"no bytes were counted: {cluster.folder} is not on a disk")
    return written / operations / 1000
