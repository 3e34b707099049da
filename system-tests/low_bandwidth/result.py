"""The measurements of one run, and the pass criteria."""

from dataclasses import dataclass

from .case import BASELINE, Case
from .shaper import Traffic

MAX_TIME_RATIO = 2
MAX_BYTES_RATIO = 1.6
# An idle link carries about 400 bytes a second. The rest is room for a periodic exchange.
MAX_IDLE_BYTES_PER_SECOND = 2000


@dataclass
class Result:
    case: Case
    finished: bool
    seconds: float
    traffic: Traffic
    bytes_per_second_after: float = 0
    declared_down: bool = False

    def failures(self, tcp_seconds: float) -> list[str]:
        checks = {"unfinished": not self.finished}
        if self.case.load not in (BASELINE, "send"):
            checks |= {
                "slow": self.finished and self.seconds > MAX_TIME_RATIO * tcp_seconds,
                "bytes": self.traffic.sent > MAX_BYTES_RATIO * self.case.payload_bytes,
                "busy": self.finished and self.bytes_per_second_after > MAX_IDLE_BYTES_PER_SECOND,
                "down": self.declared_down,
            }
        return [name for name, failed in checks.items() if failed]

    def line(self, tcp_seconds: float) -> str:
        failures = self.failures(tcp_seconds)
        traffic = self.traffic
        # The payload of `send` differs from that of the baseline.
        scaled_tcp_seconds = tcp_seconds * self.case.payload_bytes / self.case.link.payload_bytes
        columns = [
            f"{'FAIL' if failures else 'ok':4} {self.case}",
            f"{self.seconds:5.1f} s {self.seconds / scaled_tcp_seconds:4.2f}x",
            f"bytes {traffic.sent / self.case.payload_bytes:5.2f}x",
            f"drop {traffic.dropped / max(1, traffic.sent):3.0%}",
            f"udp {traffic.udp // 1000:5} tcp {traffic.tcp // 1000:5} kB",
            f"after {self.bytes_per_second_after:6.0f} B/s",
            f"stall {traffic.longest_stall * 1000:3.0f} ms",
        ]
        return "  ".join(columns + failures)
