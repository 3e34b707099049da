"""Counts and drops the packets of a cluster, with nftables."""

import contextlib
import re
from collections.abc import Iterator

from launcher import run

HOST = "127.0.0.1"
# The runner talks to the members at this address, where nothing is counted or dropped.
CONTROL_HOST = "127.0.0.2"


class Network:
    """All packets from or to some ports."""

    def __init__(self, ports: range) -> None:
        self._table = f"ip cluster{ports[0]}"
        rules = f"""
            table {self._table} {{
                counter sent {{}}
                chain loss {{}}
                chain arrivals {{
                    type filter hook input priority 0
                    ip saddr {CONTROL_HOST} accept
                    ip daddr {CONTROL_HOST} accept
                    meta l4proto != {{ tcp, udp }} accept
                    th sport {ports[0]}-{ports[-1]} counter name sent goto loss
                    th dport {ports[0]}-{ports[-1]} counter name sent goto loss
                }}
            }}
        """
        run("nft", "-f", "-", text=rules)

    def sent(self) -> dict[str, int]:
        """Returns `packets` and `bytes`. The bytes include the headers of IP, UDP and TCP."""
        counts = re.findall(r"(packets|bytes) (\d+)", run("nft", f"list counter {self._table} sent"))
        return {name: int(count) for name, count in counts}

    @contextlib.contextmanager
    def losing(self, percent: int) -> Iterator[None]:
        run("nft", f"add rule {self._table} loss numgen random mod 100 < {percent} drop")
        try:
            yield
        finally:
            run("nft", f"flush chain {self._table} loss")
