"""A star of network namespaces: one for each host, and a router in the middle that drops packets."""

import os
import re
import subprocess
from collections.abc import Iterable

from .report import Aborted

# From one host to another.
Link = tuple[int, int]


def execute(*command: str, script: Iterable[str] = ()) -> str:
    """Runs a program with these lines as its input, and returns its output."""
    lines = "".join(f"{line}\n" for line in script)
    try:
        return subprocess.run(command, input=lines, capture_output=True, text=True, timeout=90, check=True).stdout
    except subprocess.CalledProcessError as error:
        raise Aborted(f"`{' '.join(command)}` failed: {error.stderr.strip()}") from error
    except (OSError, subprocess.TimeoutExpired) as error:
        raise Aborted(f"cannot run {command[0]}: {error}") from error


def ip_of(host: int) -> str:
    return f"10.61.{host}.2"


class Network:
    def __init__(self) -> None:
        self.router = f"nemesis{os.getpid()}"
        self._namespaces: list[str] = []

    def namespace_of(self, host: int | None) -> str:
        return self.router if host is None else f"{self.router}.{host}"

    def build(self, hosts: int) -> None:
        self._add(self.router)
        self.at(None, "tee", "/proc/sys/net/ipv4/ip_forward", script=["1"])
        for host in range(hosts):
            namespace, port, gateway = self.namespace_of(host), f"port{host}", f"10.61.{host}.1"
            self._add(namespace)
            outside = [
                f"link add name {port} type veth peer name uplink netns {namespace}",
                f"address add {gateway}/24 dev {port}",
                f"link set dev {port} up",
            ]
            inside = [
                f"address add {ip_of(host)}/24 dev uplink",
                "link set dev uplink up",
                "link set dev lo up",
                f"route add 10.61.0.0/16 via {gateway}",
            ]
            self.configure(None, *outside)
            self.configure(host, *inside)
        self.cut([])
        self.lose(0)

    def configure(self, host: int | None, *lines: str) -> None:
        """Runs commands of `ip` at a host, or at the router."""
        execute("ip", "-netns", self.namespace_of(host), "-batch", "-", script=lines)

    def at(self, host: int | None, *command: str, script: Iterable[str] = ()) -> str:
        """Runs a program at a host, or at the router."""
        return execute("ip", "netns", "exec", self.namespace_of(host), *command, script=script)

    def remove(self) -> None:
        while self._namespaces:
            subprocess.run(["ip", "netns", "delete", self._namespaces.pop()], check=False)

    def cut(self, links: Iterable[Link]) -> None:
        """Drops all packets on these links, and none on the others."""
        self._set_rules("cuts", [f"ip saddr {ip_of(source)} ip daddr {ip_of(to)} drop" for source, to in links])

    def lose(self, percent: int) -> None:
        self._set_rules("losses", [f"numgen random mod 100 < {percent} drop"] if percent else [])

    def put_behind_nat(self, host: int) -> None:
        """Gives the host's packets the router's address and random ports, and lets only answers reach the host."""
        rule = f"ip saddr {ip_of(host)} snat to 10.61.{host}.1 random"
        self.at(None, "nft", f"table ip nat {{ chain out {{ type nat hook postrouting priority 100; {rule}; }}; }}")
        self._set_rules(f"hidden{host}", [f"ip daddr {ip_of(host)} ct state != {{ established, related }} drop"])

    def start_counting(self, host: int) -> None:
        """Counts all packets but TCP segments without data. The kernel sends those to whoever opens a connection."""
        kinds = ("meta l4proto != tcp", "tcp flags & psh == psh")
        self._set_rules("counted", [f"ip daddr {ip_of(host)} {kind} counter" for kind in kinds])

    def packets_counted(self) -> int:
        """The number of packets to the host since `start_counting`."""
        return sum(map(int, re.findall(r"packets (\d+)", self.at(None, "nft", "list", "table", "ip", "counted"))))

    def _add(self, namespace: str) -> None:
        execute("ip", "netns", "add", namespace)
        self._namespaces.append(namespace)

    def _set_rules(self, table: str, rules: list[str]) -> None:
        script = [
            f"add table ip {table}",
            f"add chain ip {table} passing {{ type filter hook forward priority 0; }}",
            f"flush chain ip {table} passing",
            *(f"add rule ip {table} passing {rule}" for rule in rules),
        ]
        self.at(None, "nft", "-f", "-", script=script)
