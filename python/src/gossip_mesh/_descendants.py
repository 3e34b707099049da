"""Kills the programs that a worker process has started, including those in other process groups or sessions."""

import contextlib
import os
import signal
from pathlib import Path

# The variable that identifies a worker process, and that its descendants inherit.
MARK = "GOSSIP_WORKER"


def kill_group(group: int) -> None:
    with contextlib.suppress(ProcessLookupError, PermissionError):
        os.killpg(group, signal.SIGKILL)


def kill_descendants(leader: int, mark: str) -> None:
    """Kills the groups in the leader's session, and those with the mark. Without `/proc`, only its own is known."""
    killed: set[int] = set()
    groups = {leader}
    while groups:
        for group in groups:
            kill_group(group)
        killed |= groups
        groups = _groups(leader, f"{MARK}={mark}".encode()) - killed


def _groups(session: int, entry: bytes) -> set[int]:
    groups = set()
    for process in Path("/proc").glob("[0-9]*"):
        # The process may have ended, or belong to another user.
        with contextlib.suppress(OSError):
            pid = int(process.name)
            if os.getsid(pid) == session or entry in (process / "environ").read_bytes().split(b"\0"):
                groups.add(os.getpgid(pid))
    return {it for it in groups if it > 1 and it != os.getpgrp()}
