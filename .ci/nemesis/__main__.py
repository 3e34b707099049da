"""The command line."""

import argparse
import asyncio
import shutil
import signal
import sys
import tempfile
import traceback
from collections.abc import Callable
from pathlib import Path

from . import __doc__ as manual
from .agents import Cluster
from .agreed import Agreed
from .faults import KINDS
from .locks import Locks
from .map import Map
from .report import Aborted
from .rounds import Run
from .tasks import Tasks
from .workload import Workload

WORKLOADS: dict[str, Callable[[Cluster], Workload]] = {"agreed": Agreed, "locks": Locks, "tasks": Tasks, "map": Map}
PASSED, FAILED, SKIPPED = 0, 1, 3
# The last round and the final checks may take this many seconds.
OVERTIME = 480


def parse() -> argparse.Namespace:
    parser = argparse.ArgumentParser("nemesis", description=manual, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("binary", type=Path, help="the program gossip")
    parser.add_argument("workloads", nargs="*", default=list(WORKLOADS), help="default: all")
    parser.add_argument("--seed", type=int, default=1, help="it also selects 5, 6 or 7 agents")
    parser.add_argument("--seconds", type=float, default=120, help="the time in which rounds begin")
    parser.add_argument("--faults", nargs="+", default=KINDS, choices=KINDS, metavar="KIND", help=" ".join(KINDS))
    parser.add_argument("--secure", action="store_true", help="with key pairs and a changing key; checks admission")
    parser.add_argument("--byzantine", action="store_true", help="as --secure, with a committee that tolerates liars")
    options = parser.parse_args()
    if unknown := set(options.workloads) - set(WORKLOADS):
        parser.error(f"there is no workload {unknown.pop()}")
    if not shutil.which(options.binary.absolute()):
        parser.error(f"{options.binary} is no program")
    return options


async def perform(cluster: Cluster, options: argparse.Namespace) -> None:
    run = Run(cluster, [WORKLOADS[name](cluster) for name in options.workloads], options.faults)
    async with asyncio.timeout(options.seconds + OVERTIME):
        await run.perform(options.seconds, options.secure or options.byzantine)


def main() -> int:
    options = parse()
    folder = Path(tempfile.mkdtemp(prefix="nemesis-"))
    cluster = Cluster(str(options.binary.absolute()), folder, options.seed, 5 + options.seed % 3, options.byzantine)
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    try:
        try:
            cluster.network.build(cluster.size + 1)
        except Aborted as error:
            print(f"skipped: it needs root, ip, nft and network namespaces: {error}")
            folder.rmdir()
            return SKIPPED
        asyncio.run(perform(cluster, options))
    except (ExceptionGroup, Aborted, TimeoutError, KeyboardInterrupt) as error:
        traceback.print_exc()
        cluster.report.violation("aborted", repr(error))
    finally:
        for agent in (*cluster.agents, cluster.outsider):
            agent.kill()
        cluster.network.remove()
    if cluster.report.violations:
        print(f"the agents' logs and data are in {folder}")
    else:
        shutil.rmtree(folder)
    cluster.report.summarize(f"seed {options.seed}, {cluster.size} agents")
    return FAILED if cluster.report.violations else PASSED


if __name__ == "__main__":
    sys.exit(main())
