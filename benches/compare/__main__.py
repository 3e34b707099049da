"""The command line."""

import argparse
import asyncio
import os
import re
import shutil
import signal
import sys
import time
import traceback
from collections.abc import Sequence

from . import __doc__ as manual
from . import agreed, keys, library, messages, tasks
from .report import Report, short
from .servers import Cluster
from .trial import Figure, Row, Trial

TRIALS = [*messages.TRIALS, *agreed.TRIALS, *tasks.TRIALS, *keys.TRIALS, *library.TRIALS]


def parse() -> argparse.Namespace:
    parser = argparse.ArgumentParser("compare", description=manual, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("binary", help="the program gossip, as a release build, with gossip-bench-member beside it")
    parser.add_argument("--rows", default="", metavar="REGEX", help="only rows whose names match")
    parser.add_argument("--rounds", type=int, default=5, help="default: 5")
    parser.add_argument("--seconds", type=float, default=1, help="the length of a burst; default: 1")
    parser.add_argument("--json", action="store_true", help="print JSON with all rounds instead of a table")
    parser.add_argument(
        "--chart", type=argparse.FileType("w", encoding="utf-8"), metavar="FILE", help="also draw the ratios, as SVG"
    )
    options = parser.parse_args()
    if options.rounds < 1 or options.seconds < 0.05:
        parser.error("--rounds must be at least 1, and --seconds at least 0.05")
    if not shutil.which(os.path.abspath(options.binary)):
        parser.error(f"{options.binary} is no program")
    rows = [row for trial in TRIALS for row in trial.rows]
    try:
        options.rows = [row for row in rows if re.search(options.rows, row.name)]
    except re.error as error:
        parser.error(f"--rows: {error}")
    if not options.rows:
        parser.error("no row matches. The rows are:\n" + "\n".join(row.name for row in rows))
    return options


async def measure_side(cluster: Cluster, rows: Sequence[Row], seconds: float, report: Report) -> list[Figure | None]:
    """A failure ends this side's round. Its remaining rows have no figure."""
    figures: list[Figure | None] = []
    try:
        async with cluster.running():
            for row in rows:
                async with cluster.cleanup:
                    figures.append(figure := await row.measure(cluster, seconds))
                value = short(figure[0] if isinstance(figure, tuple) else figure)
                print(f"    {cluster.name}, {row.name}: {value} {row.unit}", file=sys.stderr)
    except Exception as error:  # noqa: BLE001
        traceback.print_exception(error)
        report.failures.append(f"{cluster.name}, {rows[min(len(figures), len(rows) - 1)].name}: {error!r}")
    return figures + [None] * (len(rows) - len(figures))


async def measure(options: argparse.Namespace, report: Report) -> None:
    plan: list[tuple[Trial, list[Row], int]] = []
    for trial in TRIALS:
        if rows := [row for row in trial.rows if row in options.rows]:
            report.methods.append(trial.method)
            plan += [(trial, rows, turn) for turn in range(options.rounds if len(trial.sides()) > 1 else 1)]
    started = time.monotonic()
    for place, (trial, rows, turn) in enumerate(plan, 1):
        load, elapsed = os.getloadavg()[0], time.monotonic() - started
        print(f"[{place}/{len(plan)}] round {turn + 1}, after {elapsed:.0f} s, load {load:.1f}", file=sys.stderr)
        for cluster in trial.sides()[:: -1 if turn % 2 else 1]:
            for row, figure in zip(rows, await measure_side(cluster, rows, options.seconds, report), strict=True):
                report.add(row, cluster.name, figure)


def main() -> int:
    options, report = parse(), Report()
    os.environ["GOSSIP_BIN"] = os.path.abspath(options.binary)
    # Debian puts nats-server there.
    os.environ["PATH"] += os.pathsep + "/usr/sbin"
    signal.signal(signal.SIGTERM, lambda *_: signal.raise_signal(signal.SIGINT))
    try:
        asyncio.run(measure(options, report))
    except KeyboardInterrupt:
        report.failures.append("the run was interrupted")
    print(report.as_json() if options.json else report.as_markdown())
    if options.chart:
        options.chart.write(report.as_chart())
    return 1 if report.failures else 0


sys.exit(main())
