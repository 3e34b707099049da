#!/usr/bin/env python3
"""Runs real agents behind the kernel's NAT and firewalls, kills and moves them, and checks full connectivity.

Each agent has an invite and no other option. All traffic stays in network namespaces. Needs root, `ip` and `nft`.
Latencies and failed sends are always printed, but their bounds apply only with GOSSIP_TIMED=1.
Exit codes: 0 if all checks passed, 1 if one failed, 2 if the test cannot run on this machine.
"""

import argparse
import itertools
import json
import os
import subprocess
import sys
import tempfile
import time
from dataclasses import dataclass
from pathlib import Path
from random import Random

from launcher import Process, agent_command, exceeds_timed_bound, wait_until
from nemesis.network import Network
from nemesis.report import Aborted

ONLY_ANSWERS = "iifname wan ct state new drop"
NO_UDP = "meta l4proto udp drop"
HANG_SECONDS = 180


@dataclass(frozen=True)
class Place:
    """The network of one agent."""

    # The agent's address if it is behind a router. `{}` stands for the number of the site.
    inner: str = ""
    # Rules of the site's outer interface.
    filters: tuple[str, ...] = ()
    has_random_ports: bool = False

    @property
    def is_reachable(self) -> bool:
        return not self.filters


PLACES = {
    "public": Place(),
    "cloud": Place("172.31.{}.2"),
    "firewall": Place("", (ONLY_ANSWERS,)),
    "home": Place("192.168.1.2", (ONLY_ANSWERS,)),
    "strict-nat": Place("10.99.{}.2", (ONLY_ANSWERS,), has_random_ports=True),
    "tcp-only": Place("", (NO_UDP, ONLY_ANSWERS)),
    "udp-only": Place("", ("meta l4proto tcp drop",)),
    "office": Place("10.98.{}.2", (NO_UDP, ONLY_ANSWERS)),
}


class Failed(Exception):
    pass


class Internet(Network):
    """A router between the sites. It also owns all namespaces."""

    def add(self, host: int | None) -> None:
        self._add(self.namespace_of(host))
        self.configure(host, "link set lo up")
        self.at(host, "tee", "/proc/sys/net/ipv4/ip_forward", script=["1"])
        # The shortest time for which common routers keep a mapping.
        self.at(host, "nft", "add table ip site; add chain ip site on; add rule ip site on ct state new")
        self.at(host, "tee", "/proc/sys/net/netfilter/nf_conntrack_udp_timeout_stream", script=["30"])

    def attach(self, upper: int | None, port: str, address: str) -> int:
        """Adds a host whose default route leads through `upper`, and returns its number."""
        self.add(host := len(self._namespaces))
        gateway = address.rpartition(".")[0] + ".1"
        link = f"link add {port} type veth peer name wan netns {self.namespace_of(host)}"
        self.configure(upper, link, f"address add {gateway}/24 dev {port}", f"link set {port} up")
        self.configure(host, f"address add {address}/24 dev wan", "link set wan up", f"route add default via {gateway}")
        return host


class Site:
    """An agent and its network."""

    def __init__(self, internet: Internet, number: int, kind: str, folder: Path) -> None:
        self.name, self.place, self.folder = f"{kind}-{number}", PLACES[kind], folder
        self.prefix, self.host = f"10.62.{number}", 2
        self.socket = folder / f"{self.name}.sock"
        self.log = folder / f"{self.name}.log"
        self.process: Process | None = None
        self.internet = internet
        self.edge = internet.attach(None, f"site{number}", self.outer())
        self.space = internet.namespace_of(self.edge)
        chains = [("filter", "prerouting priority -150", f"iifname wan {rule}") for rule in self.place.filters]
        if inner := self.place.inner.format(number):
            self.space = internet.namespace_of(internet.attach(self.edge, "lan", inner))
            ports = "random" if self.place.has_random_ports else ""
            chains.append(("nat", "postrouting priority 100", f"oifname wan masquerade {ports}"))
            if self.place.is_reachable:
                chains.append(("nat", "prerouting priority -100", f"iifname wan dnat to {inner}"))
        for at, (job, hook, rule) in enumerate(chains):
            internet.at(self.edge, "nft", f"table ip site {{ chain c{at} {{ type {job} hook {hook}; {rule}; }}; }}")

    def outer(self) -> str:
        return f"{self.prefix}.{self.host}"

    def move(self) -> None:
        """Gives the site a new public address. A router loses its NAT mappings."""
        self.host += 1
        route = f"route add default via {self.prefix}.1"
        self.internet.configure(self.edge, "address flush dev wan", f"address add {self.outer()}/24 dev wan", route)

    def start(self) -> None:
        invite = f"--invite-file={self.folder / 'invite'}"
        command = agent_command(os.environ["GOSSIP_BIN"], self.name, invite, socket=self.socket)
        self.process = Process(command, log=self.log, namespace=self.space)

    def kill(self) -> None:
        if self.process is not None:
            self.process.kill()

    def ask(self, *arguments: str, text: str = "") -> str | None:
        command = [os.environ["GOSSIP_BIN"], f"--socket={self.socket}", *arguments]
        done = subprocess.run(command, input=text, text=True, capture_output=True, check=False)
        return None if done.returncode else done.stdout

    def view(self) -> dict[str, int]:
        """The generations of the members that this agent considers alive."""
        members = json.loads(self.ask("--json", "members") or "{}").get("members", [])
        return {member["name"]: member["generation"] for member in members if member["status"] == "alive"}


def check(sites: list[Site], after: str) -> None:
    """Checks that membership converges, and then that every message arrives."""

    def agree() -> bool:
        views = [site.view() for site in sites]
        return len(views[0]) == len(sites) and views.count(views[0]) == len(views)

    begun = time.monotonic()
    wait_until(f"membership converges after {after}", agree, HANG_SECONDS, interval=0.2)
    if exceeds_timed_bound(f"  after {after}: seconds until membership converged", time.monotonic() - begun, 45):
        raise Failed(f"membership converged too slowly after {after}")
    slowest, failures = 0.0, 0
    for (sender, receiver), length in itertools.product(itertools.permutations(sites, 2), (10, 20_000)):
        begun = time.monotonic()
        # The agent gives a message up after a fixed time.
        while sender.ask("send", receiver.name, text="x" * length) is None:
            failures += 1
            if time.monotonic() - begun > HANG_SECONDS:
                raise Failed(f"{length} bytes from {sender.name} did not reach {receiver.name} after {after}")
            print(f"    sending {length} bytes from {sender.name} to {receiver.name} again")
            time.sleep(1)
        slowest = max(slowest, time.monotonic() - begun)
    if exceeds_timed_bound(f"    slowest message {slowest:.1f} s, failed sends", failures, 0):
        raise Failed(f"messages had to be sent again after {after}")


def disturb(sites: list[Site], random: Random, idle: float) -> None:
    for site in sites:
        site.start()
    check(sites, "the start")
    time.sleep(idle)
    check(sites, f"{idle} idle seconds")
    for site in sites:
        if not site.place.is_reachable:
            site.move()
            check(sites, f"a new address of {site.name}")
    if any(" is down" in site.log.read_text() for site in sites):
        raise Failed("a live member was declared down")
    for site in random.sample(sites, len(sites)):
        site.kill()
        time.sleep(pause := random.choice([0, 0, 12]))
        site.start()
        check(sites, f"{site.name} was killed and started {pause} s later")
    contacts = [site for site in sites if site.place.is_reachable]
    for act in (Site.kill, Site.start):
        for site in contacts:
            act(site)
    check(sites, "all reachable members were killed and started")


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("places", nargs="*", help=f"any of {', '.join(PLACES)}. Default: chosen by the seed")
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--idle", type=float, default=40, help="seconds without messages")
    options = parser.parse_args()
    random = Random(options.seed)
    kinds = options.places or [random.choice(["public", "cloud"]), *random.choices(list(PLACES), k=5)]
    if not set(kinds) <= set(PLACES) or not PLACES[kinds[0]].is_reachable or "GOSSIP_BIN" not in os.environ:
        parser.error("set GOSSIP_BIN, name known places, and begin with public or cloud")
    print(f"seed {options.seed}: {' '.join(kinds)}", flush=True)
    internet, sites = Internet(), list[Site]()
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        try:
            internet.add(None)
            sites.extend(Site(internet, number, kind, folder) for number, kind in enumerate(kinds))
            contacts = [site.outer() for site in sites if site.place.is_reachable][:2]
            (folder / "invite").touch(0o600)
            (folder / "invite").write_text(sites[0].ask("invite", "--new", *contacts) or "")
            disturb(sites, random, options.idle)
        except Aborted as error:
            print(f"cannot run on this machine: {error}")
            return 2
        except (Failed, TimeoutError) as failure:
            for site in sites:
                log = site.log.read_text().splitlines()
                print(f"--- {site.name}", site.ask("members"), *log[-8:], sep="\n")
            print(f"FAILED: {failure}")
            return 1
        finally:
            for site in sites:
                site.kill()
            internet.remove()
    return 0


if __name__ == "__main__":
    sys.exit(main())
