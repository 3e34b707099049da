"""Prepares and measures one run, inside its namespaces."""

import asyncio
import shutil
import time
from contextlib import suppress
from pathlib import Path

from .case import BASELINE, Case
from .cluster import Cluster
from .loads import LOADS, plain_tcp
from .result import Result
from .topology import Topology

SETUP_TIMEOUT = 120
# Before the load, the agents find their routes and end the traffic of their start.
SETTLE_SECONDS = 5
DRAIN_SECONDS = 5
IDLE_SECONDS = 5


async def measure(case: Case) -> Result:
    cluster = Cluster(case, Topology(case))
    try:
        return await (measure_baseline if case.load == BASELINE else measure_load)(case, cluster)
    finally:
        if case.keep_logs:
            save_logs(cluster, case.keep_logs / f"{case.link}-{case.load}-{case.variant}")


async def measure_baseline(case: Case, cluster: Cluster) -> Result:
    transfer = await plain_tcp(cluster, case.payload_bytes)
    start = time.monotonic()
    await asyncio.wait_for(transfer(), case.timeout)
    return Result(case, True, time.monotonic() - start, cluster.topology.shaper.take_traffic())


async def measure_load(case: Case, cluster: Cluster) -> Result:
    shaper = cluster.topology.shaper
    transfer = await asyncio.wait_for(LOADS[case.load](cluster, case.payload_bytes), SETUP_TIMEOUT)
    await asyncio.sleep(SETTLE_SECONDS)

    shaper.take_traffic()
    start = time.monotonic()
    finished = False
    with suppress(TimeoutError, ChildProcessError):
        await asyncio.wait_for(transfer(), case.timeout)
        finished = True
    seconds = time.monotonic() - start

    await asyncio.sleep(DRAIN_SECONDS)
    traffic = shaper.take_traffic()
    await asyncio.sleep(IDLE_SECONDS)
    rate_after = shaper.take_traffic().sent / IDLE_SECONDS

    declared_down = any(agent.metric("verdicts_total") for agent in cluster.started())
    return Result(case, finished, seconds, traffic, rate_after, declared_down)


def save_logs(cluster: Cluster, directory: Path) -> None:
    directory.mkdir(parents=True, exist_ok=True)
    for log in Path().glob("*.log"):
        shutil.copy(log, directory)
    for agent in cluster.started():
        # An agent that has crashed has no metrics.
        with suppress(OSError):
            (directory / f"{agent.name}.metrics").write_text(agent.metrics())
