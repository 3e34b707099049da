"""The command line."""

import argparse
import asyncio
import contextlib
import math
import os
import re
import shutil
import signal
import sys
import time
from collections.abc import Awaitable, Callable, Mapping, Sequence
from functools import partial

from launcher import isolate_network, run

from . import __doc__ as manual
from .cluster import MAX_MEMBERS, Cluster
from .rows import README_LABELS, README_LINKS, TRIALS, Row
from .sides import ADAPTER_PROGRAMS, AGENT, MINIMAL, README_SIDES, SERF, SIDES, Side

# The traffic of the joins ends within this time.
_SETTLE_SECONDS = 15


def parse() -> argparse.Namespace:
    parser = argparse.ArgumentParser("run", description=manual, formatter_class=argparse.RawTextHelpFormatter)
    # The script `run` passes the build folder of cargo.
    parser.add_argument("target", help=argparse.SUPPRESS)
    parser.add_argument("--sides", default="", metavar="REGEX", help="only sides whose names match")
    parser.add_argument("--rows", default="", metavar="REGEX", help="only rows whose names match")
    parser.add_argument("--members", type=int, default=32, help="default: 32")
    parser.add_argument("--no-build", action="store_true", help="use the programs of the last build")
    options = parser.parse_args()
    if not 8 <= options.members <= MAX_MEMBERS:
        parser.error(f"--members must be from 8 to {MAX_MEMBERS}")
    rows = [row for trial in TRIALS for row in trial]
    try:
        options.rows = [row for row in rows if re.search(options.rows, row.name)]
        options.sides = taking_part([side for side in SIDES if re.search(options.sides, side.name)], options.rows)
    except re.error as error:
        parser.error(f"{error.pattern!r}: {error}")
    if not options.sides:
        parser.error(
            "no chosen row applies to a chosen side\n"
            f"rows: {'; '.join(row.name for row in rows)}\nsides: {'; '.join(side.name for side in SIDES)}"
        )
    return options


def taking_part(sides: Sequence[Side], rows: Sequence[Row]) -> list[Side]:
    return [side for side in sides if any(row.needs in side.abilities for row in rows)]


def short(figure: float) -> str:
    if math.isinf(figure):
        return "never"
    return f"{figure:,.0f}".replace(",", " ") if figure >= 100 else f"{figure:.3g}"


class Comparison:
    def __init__(self, sides: Sequence[Side], members: int) -> None:
        self.failures: dict[Cluster, str] = {}
        self._sides = sides
        self._members = members
        self._table: dict[str, dict[str, str]] = {}
        self._began = time.monotonic()

    async def run_trial(self, rows: Sequence[Row]) -> None:
        with contextlib.ExitStack() as cleanup:
            clusters = [Cluster(side, self._members, cleanup) for side in taking_part(self._sides, rows)]
            if not clusters:
                return
            await self._run_step("start", Cluster.start, clusters, in_turns=True)
            await self._run_step("member lists", Cluster.wait_for_views, clusters, in_turns=False)
            await asyncio.sleep(_SETTLE_SECONDS)
            for row in rows:
                able = [cluster for cluster in clusters if row.needs in cluster.side.abilities]
                await self._run_step(row.name, partial(self._measure, row), able, in_turns=row.in_turns)

    async def _run_step(
        self, name: str, step: Callable[[Cluster], Awaitable[None]], clusters: Sequence[Cluster], *, in_turns: bool
    ) -> None:
        """A failure ends the trial for its side only."""

        async def attempt(cluster: Cluster) -> None:
            try:
                await step(cluster)
            except (OSError, ZeroDivisionError) as error:
                self.failures[cluster] = f"{cluster.side.name}, from {name!r} on: {error!r}"

        print(f"{name}, after {time.monotonic() - self._began:.0f} s, load {os.getloadavg()[0]:.1f}", file=sys.stderr)
        working = [cluster for cluster in clusters if cluster not in self.failures]
        if in_turns:
            for cluster in working:
                await attempt(cluster)
        else:
            await asyncio.gather(*map(attempt, working))

    async def _measure(self, row: Row, cluster: Cluster) -> None:
        figures = await row.measure(cluster)
        cluster.check()
        for label, figure in figures.items():
            self._table.setdefault(f"{row.name}: {label}", {})[cluster.side.name] = short(figure)

    def as_markdown(self) -> str:
        """Returns the table of all figures, followed by the README's excerpt if the run has all of its rows."""
        names = [side.name for side in self._sides]
        parts = [self._format_table(list(self._table), names, links={})]
        if all(label in self._table for label in README_LABELS):
            shown = [name for name in README_SIDES if name in names]
            parts.append(self._format_table(README_LABELS, shown, links=README_LINKS))
        return "\n\n".join([*parts, *(f"FAILED: {failure}" for failure in self.failures.values())])

    def _format_table(self, labels: Sequence[str], names: Sequence[str], *, links: Mapping[str, str]) -> str:
        rows = [[f"{self._members} members", *names], ["---"] * (len(names) + 1)]
        for label in labels:
            title = f"{label} ({links[label]})" if label in links else label
            rows.append([title, *(self._table[label].get(name, "") for name in names)])
        widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
        return "\n".join(f"| {' | '.join(map(str.ljust, row, widths))} |" for row in rows)


def build(sides: Sequence[Side], target: str) -> None:
    """With --workspace the features do not depend on the choice of sides, so no crate is built twice."""
    cargo = ["cargo", "build", "--locked", "--release", f"--target-dir={target}"]
    if programs := [f"--bin={side.program}" for side in sides if side not in (MINIMAL, AGENT, SERF)]:
        run(*cargo, "--workspace", *dict.fromkeys(programs))
    if MINIMAL in sides:
        # Cargo would otherwise enable the adapters' features of the core in this program too.
        run(*cargo, "--workspace", *(f"--exclude={name}" for name in ADAPTER_PROGRAMS), f"--bin={MINIMAL.program}")
    if AGENT in sides:
        run(*cargo, "--manifest-path=../../gossip-cli/Cargo.toml")


def main() -> int:
    options = parse()
    os.environ["PATH"] = os.pathsep.join([f"{options.target}/release", os.environ["PATH"], "/usr/sbin"])
    if os.geteuid() != 0:
        sys.exit("error: a network namespace needs root")
    tools = ["ip", "nft", "size", "unshare", *([SERF.program] if SERF in options.sides else [])]
    if missing := [tool for tool in tools if not shutil.which(tool)]:
        sys.exit(f"error: these programs are missing: {', '.join(missing)}")
    if not options.no_build:
        build(options.sides, options.target)
    isolate_network("--no-build")
    signal.signal(signal.SIGTERM, lambda *_: signal.raise_signal(signal.SIGINT))

    comparison = Comparison(options.sides, options.members)
    try:
        for trial in TRIALS:
            asyncio.run(comparison.run_trial([row for row in trial if row in options.rows]))
    except KeyboardInterrupt:
        sys.exit("error: the run was interrupted")
    finally:
        print(comparison.as_markdown())
    return 1 if comparison.failures else 0


sys.exit(main())
