"""Runs a case in its own network, mount and PID namespaces, which the kernel removes when its process exits."""

import asyncio
import os
import pickle
import subprocess
import sys
from pathlib import Path
from tempfile import TemporaryDirectory

from nemesis.network import execute

from .case import Case
from .measurement import measure
from .result import Result

# With --pdeathsig, a run also ends if its parent is killed.
UNSHARE = ["setpriv", "--pdeathsig=KILL", "unshare", "--net", "--mount-proc", "--pid", "--kill-child"]


def check_machine() -> None:
    """Raises Aborted unless this machine can run the test."""
    execute(*UNSHARE, "sh", "-c", "ip tuntap add mode tun && nft list tables")


def run_isolated(case: Case) -> Result | None:
    """Returns None, and prints the reason, if the run was aborted."""
    command = [*UNSHARE, sys.executable, "-B", "-m", "low_bandwidth.isolation"]
    environment = {**os.environ, "PYTHONPATH": str(Path(__file__).resolve().parents[1])}
    with TemporaryDirectory(prefix="thin-link-") as directory:
        child = subprocess.run(
            command, input=pickle.dumps(case), capture_output=True, cwd=directory, env=environment, check=False
        )
    if child.returncode != 0:
        print(f"FAIL {case}  broke off\n{child.stderr.decode()}", flush=True)
        return None
    result: Result = pickle.loads(child.stdout)
    return result


def serve_run() -> None:
    """The child's side of `run_isolated`."""
    case = pickle.load(sys.stdin.buffer)
    # `ip netns` keeps its names there.
    execute("mount", "-t", "tmpfs", "tmpfs", "/run")
    pickle.dump(asyncio.run(measure(case)), sys.stdout.buffer)


if __name__ == "__main__":
    serve_run()
