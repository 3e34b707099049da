"""The network of a run: three fast hosts at a router, then the shaped link, an optional NAT, and the thin host."""

import fcntl
import os
import struct

from nemesis.network import Network, execute, ip_of

from .case import Case
from .shaper import Shaper

FAST_HOSTS = (0, 1, 2)
SOURCE = 0
THIN = 3
NAT = 4

PRIVATE_GATEWAY = "192.168.0.1"
PRIVATE_IP = "192.168.0.2"
NAT_RULES = [
    "add table ip nat",
    "add chain ip nat outbound { type nat hook postrouting priority 100; }",
    "add rule ip nat outbound oifname wan masquerade",
    "add chain ip nat inbound { type filter hook input priority 0; policy drop; }",
]

# From linux/if_tun.h.
TUNSETIFF = 0x400454CA
IFF_TUN = 0x0001
IFF_NO_PI = 0x1000


class Topology(Network):
    def __init__(self, case: Case) -> None:
        super().__init__()
        self._has_nat = case.variant == "nat"
        self.build(len(FAST_HOSTS))
        for host in FAST_HOSTS:
            gateway = f"10.61.{host}.1"
            self.configure(host, f"route flush via {gateway}", f"route add default via {gateway} congctl cubic")

        self._add(self.namespace_of(THIN))
        self.configure(THIN, "link set dev lo up")
        if self._has_nat:
            self._add_nat()
        if case.variant == "relay":
            self.cut([(SOURCE, THIN), (THIN, SOURCE)])

        far_end = NAT if self._has_nat else THIN
        self.shaper = Shaper(case.link, self._add_tun(None), self._add_tun(far_end))
        self.configure(None, f"route add {ip_of(THIN)} dev wan", "route add blackhole default")
        self.configure(far_end, f"address add {ip_of(THIN)} dev wan", "route add default dev wan congctl cubic")
        self.shaper.start()

    def local_ip(self, host: int) -> str:
        return PRIVATE_IP if host == THIN and self._has_nat else ip_of(host)

    def _add_tun(self, host: int | None) -> int:
        """Gives a host, or the router, the device `wan`. Returns its file descriptor."""
        tun = os.open("/dev/net/tun", os.O_RDWR | os.O_NONBLOCK)
        fcntl.ioctl(tun, TUNSETIFF, struct.pack("16sH22x", b"wan", IFF_TUN | IFF_NO_PI))
        execute("ip", "link", "set", "dev", "wan", "netns", self.namespace_of(host))
        # The queue is long, so that only the shaper drops packets, which counts them.
        self.configure(host, "link set dev wan txqueuelen 10000 up")
        return tun

    def _add_nat(self) -> None:
        self._add(self.namespace_of(NAT))
        self.configure(
            NAT,
            f"link add name lan type veth peer name uplink netns {self.namespace_of(THIN)}",
            f"address add {PRIVATE_GATEWAY}/24 dev lan",
            "link set dev lan up",
        )
        self.configure(
            THIN,
            f"address add {PRIVATE_IP}/24 dev uplink",
            "link set dev uplink up",
            f"route add default via {PRIVATE_GATEWAY} congctl cubic",
        )
        self.at(NAT, "tee", "/proc/sys/net/ipv4/ip_forward", script=["1"])
        self.at(NAT, "nft", "-f", "-", script=NAT_RULES)
