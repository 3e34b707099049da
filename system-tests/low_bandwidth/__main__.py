"""The entry point. It measures the TCP baseline on each link, and then runs all cases."""

import argparse
import sys
from collections.abc import Callable, Collection, Iterator
from concurrent.futures import ThreadPoolExecutor, as_completed
from itertools import product
from pathlib import Path

from nemesis.harness import FAILED, PASSED, SKIPPED, new_parser
from nemesis.report import Aborted

from . import __doc__ as manual
from .case import BASELINE, VARIANTS, Case, Link
from .isolation import check_machine, run_isolated
from .loads import LOADS
from .result import Result

BASELINE_TIMEOUT = 300


def positive(text: str) -> int:
    if int(text) < 1:
        raise ValueError(text)
    return int(text)


def links(text: str) -> list[Link]:
    pairs = (item.split(":") for item in text.split(","))
    return [Link(positive(rate), float(buffer)) for rate, buffer in pairs]


def some_of(known: Collection[str]) -> Callable[[str], list[str]]:
    def parse(text: str) -> list[str]:
        names = text.split(",")
        if not set(names).issubset(known):
            raise argparse.ArgumentTypeError(f"choose from {','.join(known)}")
        return names

    return parse


def parse_options() -> argparse.Namespace:
    parser = new_parser(manual)
    parser.add_argument("--links", type=links, default="1000:0.1", help="kbit/s:buffer seconds. Default: %(default)s")
    parser.add_argument("--loads", type=some_of(LOADS), default=",".join(LOADS), help="Default: %(default)s")
    parser.add_argument("--variants", type=some_of(VARIANTS), default="plain", help="Default: %(default)s")
    parser.add_argument(
        "--jobs", type=positive, default=5, metavar="N", help="number of concurrent runs. Default: %(default)s"
    )
    parser.add_argument("--keep-logs", type=Path, metavar="DIR", help="keep each agent's log and final /metrics")
    return parser.parse_args()


def run_all(cases: list[Case], jobs: int) -> Iterator[Result]:
    """Yields the results as the runs end. An aborted run has none."""
    pool = ThreadPoolExecutor(jobs)
    try:
        for future in as_completed(pool.submit(run_isolated, case) for case in cases):
            if result := future.result():
                yield result
    finally:
        pool.shutdown(cancel_futures=True)


def main() -> int:
    options = parse_options()
    keep_logs = options.keep_logs.absolute() if options.keep_logs else None
    try:
        check_machine()
    except Aborted as error:
        print(f"skipped: it needs root, ip, nft, tun devices and namespaces: {error}")
        return SKIPPED

    baselines = [Case(options.binary, link, BASELINE, "plain", BASELINE_TIMEOUT) for link in set(options.links)]
    tcp_seconds = {}
    for result in run_all(baselines, options.jobs):
        tcp_seconds[result.case.link] = result.seconds
        print(result.line(result.seconds), flush=True)
    if len(tcp_seconds) < len(baselines):
        return FAILED

    cases = [
        Case(options.binary, link, load, variant, timeout=4 * tcp_seconds[link] + 10, keep_logs=keep_logs)
        for link, load, variant in product(options.links, options.loads, options.variants)
    ]
    passed = 0
    for result in run_all(cases, options.jobs):
        baseline = tcp_seconds[result.case.link]
        print(result.line(baseline), flush=True)
        if not result.failures(baseline):
            passed += 1
    print(f"{passed} of {len(cases)} runs passed")
    return PASSED if passed == len(cases) else FAILED


if __name__ == "__main__":
    sys.exit(main())
