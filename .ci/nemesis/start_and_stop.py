"""Measures how soon the third member of an idle cluster on the loopback device is ready, and how soon it stops.

The times include the start of the processes. They depend on the machine's load, so they are only printed.
"""

import asyncio
import statistics
import sys

from .agents import Cluster, Invited
from .clock import now
from .harness import conduct, new_folder, new_parser

SAMPLES = 7


async def measure(cluster: Cluster) -> None:
    cluster.new_invite("127.0.0.1")
    *others, measured = cluster.agents
    for agent in cluster.agents:
        agent.namespace = others[0].namespace
    for agent in others:
        agent.spawn()
        await agent.ready()
        await agent.run("set", agent.name, "value")

    times: dict[str, list[float]] = {"ready": [], "stop": []}
    for _ in range(SAMPLES):
        begun = now()
        measured.spawn()
        await measured.ready()
        times["ready"].append(now() - begun)
        await asyncio.sleep(0.5)
        begun = now()
        await measured.stop()
        times["stop"].append(now() - begun)

    for step, samples in times.items():
        print(f"time to {step}: {statistics.median(samples):.2f} s (median), {max(samples):.2f} s (worst)")


def main() -> int:
    cluster = Cluster(new_parser(__doc__).parse_args().binary, new_folder(), seed=1, size=3)
    cluster.agents = [Invited(cluster, host) for host in range(cluster.size)]
    return conduct(cluster, "start and stop", lambda: measure(cluster), 120)


if __name__ == "__main__":
    sys.exit(main())
