"""Reads the kernel's counts of system calls and datagrams."""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from pathlib import Path

_TRACEPOINT = "raw_syscalls:sys_enter"


def _datagrams_sent() -> int:
    """Covers the whole network namespace."""
    lines = Path("/proc/net/snmp").read_text().splitlines()
    names, values = (line.split() for line in lines if line.startswith("Udp:"))
    return int(values[names.index("OutDatagrams")])


async def count(pids: Sequence[int], work: Callable[[], Awaitable[int]]) -> dict[str, float]:
    """`work` returns its number of operations. Unlike strace, a tracepoint leaves the timing of the agents as it is."""
    # perf counts for as long as `cat` runs. The echo of a line shows that it has begun.
    command = ["perf", "stat", "-x,", f"--event={_TRACEPOINT}", f"--pid={','.join(map(str, pids))}", "cat"]
    pipe = asyncio.subprocess.PIPE
    perf = await asyncio.create_subprocess_exec(*command, stdin=pipe, stdout=pipe, stderr=pipe)
    assert perf.stdin and perf.stdout
    try:
        perf.stdin.write(b"\n")
        await perf.stdout.readline()
        before = _datagrams_sent()
        operations = await work()
        datagrams = _datagrams_sent() - before
    finally:
        perf.stdin.close()
        _, report = await perf.communicate()

    calls = report.split(b",")[0]
    if not calls.isdigit() or int(calls) == 0:
        raise OSError(f"perf has counted no system calls: {report.decode()}")
    return {"system calls": int(calls) / operations, "datagrams": datagrams / operations}
