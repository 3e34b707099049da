"""The stages of a process of `python -m gossip_mesh`. It writes one byte for each to its supervisor."""

import contextlib
import enum
import socket

# After its grace, a process has so long to close its mesh and to exit.
EXIT_SECONDS = 10
# The supervisor's answer to `Stage.WORN`: a successor starts, so take no more jobs.
RETIRE = b"r"


class Stage(enum.Enum):
    # Tasks may run from here on, so a crash no longer means that the start has failed.
    OFFERING = b"o"
    READY = b"r"
    FAILED = b"f"
    # The process asks to be replaced.
    WORN = b"w"

    def report(self, lifeline: socket.socket) -> None:
        with contextlib.suppress(OSError):
            lifeline.send(self.value)
