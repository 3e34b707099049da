"""A drop-tail link between two tun devices. It runs in user space, because not every kernel has netem."""

import os
import select
import socket
import time
from collections import Counter, deque
from contextlib import suppress
from dataclasses import dataclass, field
from threading import Thread

from .case import Link

ONE_WAY_DELAY = 0.02
# The shaper sleeps this long after each round, so that it handles the packets of a fast link in batches.
TICK = 0.001
MTU = 1500
IP_PROTOCOL_OFFSET = 9


@dataclass
class Traffic:
    """Bytes of IP packets in both directions. All packets sent into the link count, including dropped ones."""

    by_protocol: Counter[int] = field(default_factory=Counter)
    dropped: int = 0
    longest_stall: float = 0

    @property
    def sent(self) -> int:
        return self.by_protocol.total()

    @property
    def udp(self) -> int:
        return self.by_protocol[socket.IPPROTO_UDP]

    @property
    def tcp(self) -> int:
        return self.by_protocol[socket.IPPROTO_TCP]


@dataclass
class Direction:
    link: Link
    source: int
    sink: int
    busy_until: float = 0
    # Each packet follows its time of arrival.
    in_flight: deque[tuple[float, bytes]] = field(default_factory=deque)

    def accept(self, traffic: Traffic) -> None:
        with suppress(BlockingIOError):
            while packet := os.read(self.source, MTU):
                traffic.by_protocol[packet[IP_PROTOCOL_OFFSET]] += len(packet)
                now = time.monotonic()
                queued_bytes = max(0, self.busy_until - now) * self.link.bytes_per_second
                if queued_bytes + len(packet) > self.link.buffer_bytes:
                    traffic.dropped += len(packet)
                else:
                    self.busy_until = max(now, self.busy_until) + len(packet) / self.link.bytes_per_second
                    self.in_flight.append((self.busy_until + ONE_WAY_DELAY, packet))

    def deliver(self, traffic: Traffic) -> None:
        now = time.monotonic()
        while self.in_flight and self.in_flight[0][0] <= now:
            due, packet = self.in_flight.popleft()
            traffic.longest_stall = max(traffic.longest_stall, now - due)
            os.write(self.sink, packet)


class Shaper(Thread):
    def __init__(self, link: Link, fast_end: int, thin_end: int) -> None:
        super().__init__(daemon=True)
        self._directions = [Direction(link, fast_end, thin_end), Direction(link, thin_end, fast_end)]
        self._traffic = Traffic()

    def take_traffic(self) -> Traffic:
        """Returns the traffic since the last call."""
        traffic = self._traffic
        self._traffic = Traffic()
        return traffic

    def run(self) -> None:
        sources = [direction.source for direction in self._directions]
        while True:
            arrivals = [direction.in_flight[0][0] for direction in self._directions if direction.in_flight]
            timeout = max(0, min(arrivals) - time.monotonic()) if arrivals else None
            select.select(sources, [], [], timeout)
            for direction in self._directions:
                direction.accept(self._traffic)
                direction.deliver(self._traffic)
            time.sleep(TICK)
