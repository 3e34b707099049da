"""Starts three agents with an invite that names the first one, on hosts with common quirks.

The third agent gets its invite from the first. All must reach each other directly, by UDP, at their own addresses.
"""

import asyncio
import sys
from collections.abc import Callable
from functools import partial

from .agents import Cluster, Invited
from .harness import conduct, new_folder, new_parser
from .network import ip_of

NAME = "first.test"
SECOND_ADDRESS = "10.61.0.9"


def name_first(cluster: Cluster, *addresses: str) -> None:
    for agent in cluster.agents:
        agent.set_hosts(*(f"{address} {NAME}" for address in addresses))


def dual_stack(cluster: Cluster) -> None:
    network = cluster.network
    network.at(None, "tee", "/proc/sys/net/ipv6/conf/all/forwarding", script=["1"])
    for host in range(cluster.size):
        prefix = f"fd61:{host}:"
        network.configure(None, *(f"address add {it}:1/64 dev port{host} nodad" for it in (prefix, "fe80:")))
        network.configure(host, f"address add {prefix}:2/64 dev uplink nodad", f"route add ::/0 via {prefix}:1")
    name_first(cluster, ip_of(0), "fd61::2")


def ipv6_only(cluster: Cluster) -> None:
    dual_stack(cluster)
    for agent in cluster.agents:
        cluster.network.configure(agent.host, f"address delete {agent.ip}/24 dev uplink")
    name_first(cluster, "fd61::2")


def own_name_on_loopback(cluster: Cluster) -> None:
    if "10.61" in cluster.network.at(0, "ip", "route"):
        cluster.network.configure(0, "route add default via 10.61.0.1")
    cluster.agents[0].set_hosts(f"127.0.1.1 {NAME}")


def nonlocal_bind(cluster: Cluster) -> None:
    """Hosts with floating addresses can bind addresses that they do not have."""
    for host in range(cluster.size):
        cluster.network.at(host, "tee", *(f"/proc/sys/net/ipv{it}/ip_nonlocal_bind" for it in (4, 6)), script=["1"])


def second_address(cluster: Cluster) -> None:
    """The first host's primary address is unreachable from outside its own network."""
    cluster.network.configure(0, f"address add {SECOND_ADDRESS}/24 dev uplink")
    cluster.network.cut(link for host in range(1, cluster.size) for link in ((0, host), (host, 0)))
    cluster.agents[0].options = [f"--advertise={SECOND_ADDRESS}"]
    name_first(cluster, SECOND_ADDRESS)


Quirks = list[Callable[[Cluster], None]]
CASES: list[Quirks] = [
    [dual_stack],
    [ipv6_only, nonlocal_bind],
    [ipv6_only, own_name_on_loopback],
    [own_name_on_loopback],
    [second_address, nonlocal_bind],
    [second_address, own_name_on_loopback],
]


async def check(cluster: Cluster, quirks: Quirks) -> None:
    first, second, third = cluster.agents
    name_first(cluster, first.ip)
    for quirk in quirks:
        quirk(cluster)

    invite = cluster.new_invite(NAME)
    await first.start()
    await second.start()
    invite.write_text(await first.run("invite"))
    await third.start()
    await cluster.converge(20)

    async def all_are_direct() -> bool:
        rows = [(it.name, row) for it in cluster.agents for row in (await it.get("/v1/members", 60)).body["members"]]
        detours[:] = [f"{name} sees {row}" for name, row in rows if row.get("route") or row["addr"].startswith("127.")]
        return not detours

    detours: list[str] = []
    # A member needs a moment to find out that it is seen at another address.
    await asyncio.sleep(1.5)
    if not await cluster.report.timed_wait("direct routes", all_are_direct, 0.25):
        cluster.report.violation("route", "; ".join(detours))


def main() -> int:
    binary = new_parser(__doc__).parse_args().binary
    codes = []
    for quirks in CASES:
        cluster = Cluster(binary, new_folder(), seed=1, size=3)
        cluster.agents = [Invited(cluster, host) for host in range(cluster.size)]
        title = ", ".join(quirk.__name__ for quirk in quirks)
        codes.append(conduct(cluster, title, partial(check, cluster, quirks), 300))
    return max(codes)


if __name__ == "__main__":
    sys.exit(main())
