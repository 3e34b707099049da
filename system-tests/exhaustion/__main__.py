"""Runs the rows of the table, and exits with code 1 if one fails or a route is missing."""

import argparse
import json
import re
import resource
import sys
import tempfile
import time
from contextlib import ExitStack
from pathlib import Path
from subprocess import CalledProcessError

from .harness import MIB, Rig, Scale
from .table import PROCESS, READING, REASONS, ROWS, WAITING, Row, row_of_all_bodies

ROOT = Path(__file__).resolve().parents[2]
# A unit test checks that this document is generated from `ROUTES`.
OPENAPI = ROOT / "gossip-cli/src/agent/api/status/openapi.json"
OPEN_FILES = 8192


def all_rows() -> list[Row]:
    """Returns the rows, after checking that each route has either rows or a reason."""
    routes = set()
    with_bodies = []
    for path, methods in json.loads(OPENAPI.read_text())["paths"].items():
        for method, operation in methods.items():
            routes.add(operation["operationId"])
            if "application/json" in operation.get("requestBody", {}).get("content", {}):
                with_bodies.append((method.upper(), path))

    tested = {row.route for row in ROWS}
    exempt = {route for names in REASONS.values() for route in names.split()}
    if wrong := routes ^ tested ^ exempt | tested & exempt:
        sys.exit(
            f"each route needs either a row or a reason in system-tests/exhaustion/table.py: {', '.join(sorted(wrong))}"
        )
    return [*ROWS, row_of_all_bodies(with_bodies)]


def max_memory(row: Row, scale: Scale) -> int:
    """Adds up the row's terms from the manual's memory table."""
    section = (ROOT / "docs/production.md").read_text().split("### Worst-case memory")[1].split("\n#")[0]
    mib = {name: float(figure) for name, figure in re.findall(r"^\| (.+?) \|.*\| ([\d.]+) \|$", section, re.MULTILINE)}
    total = mib[PROCESS]
    for term, count in row.terms.items():
        total += mib[term] * (count / scale.clients if term in (WAITING, READING) else count)
    return int(total * MIB)


def passes(binary: str, row: Row, scale: Scale) -> bool:
    with tempfile.TemporaryDirectory() as folder, ExitStack() as stack:
        try:
            Rig(binary, Path(folder), scale, stack).run(row.load, max_memory(row, scale))
        except (AssertionError, OSError, EOFError, CalledProcessError) as error:
            print(f"FAILED: {error!r:.300}", flush=True)
            return False
    return True


def main() -> None:
    parser = argparse.ArgumentParser(prog="exhaustion")
    parser.add_argument("binary")
    parser.add_argument("--rows", default=".", help="a regular expression that selects rows")
    parser.add_argument("--divide-clients", type=int, default=1, metavar="N", help="runs fewer clients")
    parser.add_argument("--divide-sizes", type=int, default=1, metavar="N", help="uses less data, as for a debug build")
    args = parser.parse_args()

    _, hard_limit = resource.getrlimit(resource.RLIMIT_NOFILE)
    if hard_limit < OPEN_FILES:
        sys.exit(f"this check needs {OPEN_FILES} open files, but the limit is {hard_limit}")
    resource.setrlimit(resource.RLIMIT_NOFILE, (OPEN_FILES, hard_limit))

    started = time.monotonic()
    scale = Scale(args.divide_clients, args.divide_sizes)
    rows = {f"{row.route} {row.variant}".strip(): row for row in all_rows()}
    selected = [name for name in rows if re.search(args.rows, name)]
    failed = []
    for name in selected:
        print(f"{name:<20}", end=" ", flush=True)
        if not passes(args.binary, rows[name], scale):
            failed.append(name)
    print(f"{len(selected) - len(failed)} of {len(selected)} rows passed in {time.monotonic() - started:.0f} s")
    if failed or not selected:
        sys.exit(f"failed: {', '.join(failed) or 'no row matches'}")


if __name__ == "__main__":
    main()
