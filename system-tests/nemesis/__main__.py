"""The command-line entry point."""

import argparse
import sys
from collections.abc import Callable

from . import __doc__ as manual
from .agents import Cluster
from .faults import KINDS
from .harness import conduct, new_folder, new_parser
from .linearizability import Agreed
from .locks import Locks
from .map import Map
from .rounds import Run
from .tasks import Tasks
from .workload import Workload

WORKLOADS: dict[str, Callable[[Cluster], Workload]] = {"agreed": Agreed, "locks": Locks, "tasks": Tasks, "map": Map}
# The last round and the final checks may take this many seconds.
OVERTIME = 480


def parse() -> argparse.Namespace:
    parser = new_parser(manual)
    parser.add_argument("workloads", nargs="*", default=list(WORKLOADS), help="default: all")
    parser.add_argument("--seed", type=int, default=1, help="also selects 5, 6 or 7 agents")
    parser.add_argument("--seconds", type=float, default=120, help="how long to keep starting rounds")
    parser.add_argument("--faults", nargs="+", default=KINDS, choices=KINDS, metavar="KIND", help=" ".join(KINDS))
    parser.add_argument("--secure", action="store_true", help="use key pairs and key rotation, and check admission")
    parser.add_argument(
        "--byzantine", action="store_true", help="like --secure, with a Byzantine fault tolerant committee"
    )
    options = parser.parse_args()
    if unknown := set(options.workloads) - set(WORKLOADS):
        parser.error(f"there is no workload {unknown.pop()}")
    return options


async def perform(cluster: Cluster, options: argparse.Namespace) -> None:
    run = Run(cluster, [WORKLOADS[name](cluster) for name in options.workloads], options.faults)
    await run.perform(options.seconds, options.secure or options.byzantine)


def main() -> int:
    options = parse()
    cluster = Cluster(options.binary, new_folder(), options.seed, 5 + options.seed % 3, options.byzantine)
    title = f"seed {options.seed}, {cluster.size} agents"
    return conduct(cluster, title, lambda: perform(cluster, options), options.seconds + OVERTIME)


if __name__ == "__main__":
    sys.exit(main())
