"""Runs the selected rows, and prints their table."""

import argparse
import os
import re
import signal
import statistics
import sys
import traceback

from ..report import short
from . import __doc__ as description
from . import committee, keys, messages, tasks, values
from .lab import Lab
from .rows import Row

_MARGIN = 1.1
# The rows of a group share their agents.
_GROUPS = [keys.ROWS, values.ROWS, messages.ROWS, tasks.ROWS, committee.ROWS]


def measure(lab: Lab, row: Row, rounds: int) -> bool:
    """Prints a row of the table. Returns whether it is within its limit."""
    try:
        subject = row.subject(lab)
        baseline = row.baseline(lab)
        # The first round is a warm-up.
        pairs = [(subject(), baseline()) for _ in range(rounds + 1)][1:]
    except Exception:  # noqa: BLE001
        traceback.print_exc()
        print(f"| {row.title} | {row.sides} | failed | | | {row.limit} |", flush=True)
        return False

    ratios = [subject / baseline for subject, baseline in pairs]
    ratio = statistics.median(ratios)
    times = "; ".join(short(1e6 * statistics.median(side)) for side in zip(*pairs, strict=True))
    spread = f"{short(min(ratios))} to {short(max(ratios))}"
    print(f"| {row.title} | {row.sides} | {times} | {short(ratio)} | {spread} | {row.limit} |", flush=True)
    return ratio <= row.limit * _MARGIN


def main() -> int:
    parser = argparse.ArgumentParser("breadth", description=description)
    parser.add_argument("binary", help="the program gossip")
    parser.add_argument("--rows", default="", type=re.compile, metavar="REGEX", help="only rows whose names match")
    parser.add_argument("--rounds", type=int, default=5, help="default: 5")
    options = parser.parse_args()
    groups = [[row for row in group if options.rows.search(row.title)] for group in _GROUPS]
    if not any(groups) or options.rounds < 1:
        parser.error("--rows must match a row, and --rounds must be at least 1")
    signal.signal(signal.SIGTERM, lambda *_: signal.raise_signal(signal.SIGINT))

    print("| operation | sides | CPU µs | ratio | range | limit |\n|---|---|---|---|---|---|")
    failures = []
    for group in groups:
        with Lab(os.path.abspath(options.binary)) as lab:
            failures += [row.title for row in group if not measure(lab, row, options.rounds)]

    for title in failures:
        print(f"FAILED: {title}")
    return 1 if failures else 0


if __name__ == "__main__":
    sys.exit(main())
