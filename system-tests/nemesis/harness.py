"""The harness of every scenario: namespaces, a timeout, cleanup and the exit code."""

import argparse
import asyncio
import shutil
import signal
import tempfile
import traceback
from collections.abc import Callable
from pathlib import Path

from .agents import Cluster
from .report import Aborted
from .workload import Job

PASSED, FAILED, SKIPPED = 0, 1, 3


def program(text: str) -> str:
    path = str(Path(text).absolute())
    if not shutil.which(path):
        raise argparse.ArgumentTypeError(f"{text} is not an executable")
    return path


def new_parser(manual: str | None) -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(description=manual, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("binary", type=program, help="the gossip binary")
    return parser


def new_folder() -> Path:
    return Path(tempfile.mkdtemp(prefix="nemesis-"))


def conduct(cluster: Cluster, title: str, check: Callable[[], Job], seconds: float) -> int:
    """Runs a check, prints its findings, and returns the exit code."""
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    try:
        try:
            cluster.network.build(cluster.size + 1)
        except Aborted as error:
            print(f"skipped: it needs root, ip, nft and network namespaces: {error}")
            shutil.rmtree(cluster.folder)
            return SKIPPED
        asyncio.run(asyncio.wait_for(check(), seconds))
    except (ExceptionGroup, Aborted, TimeoutError, KeyboardInterrupt) as error:
        traceback.print_exc()
        cluster.report.violation("aborted", repr(error))
    finally:
        for agent in (*cluster.agents, cluster.outsider):
            agent.kill()
        cluster.network.remove()

    for agent in cluster.agents:
        for line in agent.log() if agent.file("log").exists() else []:
            if "panicked" in line:
                cluster.report.violation("panic", f"{agent.name}: {line}")
    if cluster.report.violations:
        print(f"the agents' logs and data are in {cluster.folder}")
    else:
        shutil.rmtree(cluster.folder)
    cluster.report.summarize(title)
    return FAILED if cluster.report.violations else PASSED
