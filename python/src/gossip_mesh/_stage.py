"""The stages of a start. A process of `python -m gossip_mesh` writes one byte for each to its supervisor."""

import contextlib
import enum
import socket


class Stage(enum.Enum):
    # Tasks may run from here on, so a crash no longer means that the start has failed.
    OFFERING = b"o"
    READY = b"r"
    FAILED = b"f"

    def report(self, lifeline: socket.socket) -> None:
        with contextlib.suppress(OSError):
            lifeline.send(self.value)
