"""The command line."""

import argparse
import asyncio
import os
import re
import shutil
import signal
import sys
from functools import partial
from statistics import mean

from launcher import isolate_network

from ..report import short
from ..servers import Gossip
from . import __doc__ as manual
from . import kernel
from .callgrind import Profiled, count_instructions
from .limits import COLUMNS, LIMITS
from .workloads import WORKLOADS, Workload

# A member keeps all messages of its first ten seconds for late subscribers. `Gossip` has waited two of them.
_SETTLE_SECONDS = 9
_PINGS = 1000
# A receiver that passes messages on takes up to a third more instructions. The cluster starts again until it is a leaf.
_MAX_CLUSTERS = 20
# The most that a leaf sends, as a share of the bytes that it receives.
_LEAF_SHARE = 0.25

Counts = dict[str, float]


def parse() -> argparse.Namespace:
    parser = argparse.ArgumentParser("counts", description=manual, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("binary", help="the program gossip, as a release build")
    parser.add_argument("turns", help="the program turns of gossip-benches, as a release build; only for the ping")
    parser.add_argument("--rows", default="", metavar="REGEX", help="only operations whose names match")
    options = parser.parse_args()
    try:
        options.rows = [name for name in LIMITS if re.search(options.rows, name)]
    except re.error as error:
        parser.error(f"--rows: {error}")
    if not options.rows:
        parser.error(f"no row matches. The rows are: {'; '.join(LIMITS)}")
    for name in options.rows:
        program = options.turns if name == "ping" else options.binary
        if not shutil.which(os.path.abspath(program)):
            parser.error(f"{program} is no program")
    return options


async def count_in_kernel(cluster: Gossip, workload: Workload) -> Counts:
    async with workload.clients(cluster) as clients:
        await clients.run(workload.rounds // 4)
        return await kernel.count(cluster.pids, partial(clients.run, workload.rounds))


async def count_in_callgrind(cluster: Profiled, workload: Workload) -> Counts:
    async with workload.clients(cluster) as clients:
        await cluster.tell_callgrind("instrumentation", "on")
        await clients.run(workload.rounds // 4)
        await cluster.tell_callgrind("zero")
        operations = await clients.run(workload.rounds)
        receivers = await cluster.profiles()
    sender = receivers.pop(clients.sender)
    if workload.counts_deliveries:
        operations //= cluster.size
    return {
        "sender's instructions": sender.instructions / operations,
        "receiver's instructions": mean(receiver.instructions for receiver in receivers) / operations,
        "sender's allocations": sender.allocations / operations,
        "receiver's allocations": mean(receiver.allocations for receiver in receivers) / operations,
    }


async def is_leaf(cluster: Gossip, member: int) -> bool:
    """Whether a member only acknowledges what it gets. Its place in the tree of broadcasts is random."""
    mesh = await cluster.client(member)
    traffic = (await mesh.api.call("GET /v1/status"))["traffic"]
    return bool(traffic["bytes_sent"] < traffic["bytes_received"] * _LEAF_SHARE)


async def count_agents(workload: Workload) -> Counts:
    settle_seconds = _SETTLE_SECONDS if workload.counts_deliveries else 0
    native = Gossip(workload.members, disks=workload.disks)
    async with native.running():
        await asyncio.sleep(settle_seconds)
        counts = await count_in_kernel(native, workload)
    if workload.profiled == 0:
        return counts
    for _ in range(_MAX_CLUSTERS):
        profiled = Profiled(workload.members, workload.profiled, disks=workload.disks)
        async with profiled.running():
            await asyncio.sleep(settle_seconds)
            counts |= await count_in_callgrind(profiled, workload)
            if workload.profiled == workload.members or await is_leaf(profiled, 1):
                return counts
    sys.exit(f"error: the receiver has passed messages on in each of {_MAX_CLUSTERS} clusters")


def count_ping(turns: str) -> Counts:
    """The ping has no I/O, and the test `costs` checks that it allocates nothing."""
    instructions = count_instructions("*measured*", os.path.abspath(turns), "ping", "64", str(_PINGS))
    return {"receiver's instructions": instructions / _PINGS}


def main() -> int:
    options = parse()
    isolate_network()
    os.environ["GOSSIP_BIN"] = os.path.abspath(options.binary)
    signal.signal(signal.SIGTERM, lambda *_: signal.raise_signal(signal.SIGINT))

    excesses = []
    print(f"| operation | {' | '.join(COLUMNS)} |\n{'|---' * (1 + len(COLUMNS))}|")
    for name in options.rows:
        counts = count_ping(options.turns) if name == "ping" else asyncio.run(count_agents(WORKLOADS[name]))
        print(f"| {name} | {' | '.join(short(counts.get(column)) for column in COLUMNS)} |", flush=True)
        for column, limit in zip(COLUMNS, LIMITS[name], strict=True):
            if limit is not None and counts[column] > limit:
                excesses.append(f"{name}, {column}: {short(counts[column])} is above the limit of {short(limit)}")
    for excess in excesses:
        print(f"error: {excess}", file=sys.stderr)
    return 1 if excesses else 0


sys.exit(main())
