"""Reads the kernel's counts of system calls, datagrams and wake-ups."""

import asyncio
import contextlib
import re
from collections.abc import Awaitable, Callable, Sequence
from pathlib import Path

_TRACEPOINT = "raw_syscalls:sys_enter"


def _datagrams_sent() -> int:
    """Covers the whole network namespace."""
    lines = Path("/proc/net/snmp").read_text().splitlines()
    names, values = (line.split() for line in lines if line.startswith("Udp:"))
    return int(values[names.index("OutDatagrams")])


def _sleeps(pids: Sequence[int]) -> dict[Path, int]:
    """Returns how often each thread has gone to sleep, and thus been woken."""
    sleeps = {}
    for status in (status for pid in pids for status in Path(f"/proc/{pid}/task").glob("*/status")):
        # Idle threads of the blocking pool may end at any time.
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):
            [switches] = re.findall(r"^voluntary_ctxt_switches:\s*(\d+)", status.read_text(), re.MULTILINE)
            sleeps[status] = int(switches)
    return sleeps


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
        datagrams_before, sleeps_before = _datagrams_sent(), _sleeps(pids)
        operations = await work()
        datagrams = _datagrams_sent() - datagrams_before
        wakeups = sum(sleeps - sleeps_before.get(thread, 0) for thread, sleeps in _sleeps(pids).items())
    finally:
        perf.stdin.close()
        _, report = await perf.communicate()

    calls = report.split(b",")[0]
    if not calls.isdigit() or int(calls) == 0:
        raise OSError(f"perf has counted no system calls: {report.decode()}")
    totals = {"system calls": int(calls), "datagrams": datagrams, "wake-ups": wakeups}
    return {column: total / operations for column, total in totals.items()}
