"""The parameters of one run."""

from dataclasses import dataclass
from pathlib import Path

VARIANTS = ("plain", "sealed", "relay", "nat")
# The load that all others are compared with.
BASELINE = "tcp"

MESSAGES = 10
MESSAGE_BYTES = 60_000


@dataclass(frozen=True)
class Link:
    kbit_per_second: int
    buffer_seconds: float

    def __str__(self) -> str:
        return f"{self.kbit_per_second}:{self.buffer_seconds:g}"

    @property
    def bytes_per_second(self) -> int:
        return self.kbit_per_second * 125

    @property
    def buffer_bytes(self) -> float:
        """At least three full packets."""
        return max(4500, self.buffer_seconds * self.bytes_per_second)

    @property
    def payload_bytes(self) -> int:
        return min(max(500_000, 12 * self.bytes_per_second), 8_000_000)


@dataclass(frozen=True)
class Case:
    binary: str
    link: Link
    load: str
    variant: str
    timeout: float
    keep_logs: Path | None = None

    def __str__(self) -> str:
        return f"{self.link!s:10} {self.load:6} {self.variant:6}"

    @property
    def payload_bytes(self) -> int:
        return MESSAGES * MESSAGE_BYTES if self.load == "send" else self.link.payload_bytes
