"""Counts instructions and allocations with valgrind's tool callgrind."""

import asyncio
import re
import subprocess
import tempfile
from dataclasses import dataclass
from pathlib import Path

from launcher import run

from ..servers import Gossip

_CALLGRIND = ["valgrind", "--quiet", "--tool=callgrind", "--compress-strings=no"]
_ALLOCATION = re.compile(r"^cfn=(?:malloc|calloc|realloc|posix_memalign)(?:'\d+)?\ncalls=(\d+)", re.MULTILINE)


@dataclass(frozen=True)
class Profile:
    instructions: int
    allocations: int


def _read(file: Path) -> Profile:
    text = file.read_text()
    totals = re.search(r"^totals: ([1-9]\d*)", text, re.MULTILINE)
    if not totals:
        raise ValueError(f"callgrind has counted no instructions in {file.name}")
    return Profile(int(totals[1]), sum(map(int, _ALLOCATION.findall(text))))


def count_instructions(function: str, *command: str) -> int:
    """Runs a program, and counts within the functions that match a pattern."""
    with tempfile.TemporaryDirectory(prefix="counts-") as folder:
        file = Path(folder, "profile")
        run(*_CALLGRIND, f"--toggle-collect={function}", f"--callgrind-out-file={file}", *command)
        return _read(file).instructions


class Profiled(Gossip):
    """The first `profiled` agents run under callgrind. They start without instrumentation, which is faster."""

    def __init__(self, size: int, profiled: int, *, disks: bool) -> None:
        super().__init__(size, disks=disks)
        self._profiled = range(profiled)

    def command(self, member: int) -> list[str]:
        if member not in self._profiled:
            return super().command(member)
        files = [f"--vgdb-prefix={self.folder}/vgdb", f"--callgrind-out-file={self.folder}/profile-{member}"]
        return [*_CALLGRIND, "--instr-atstart=no", "--fair-sched=yes", *files, *super().command(member)]

    async def tell_callgrind(self, *words: str) -> None:
        def tell(pid: int) -> None:
            command = ["vgdb", f"--vgdb-prefix={self.folder}/vgdb", f"--pid={pid}", *words]
            result = subprocess.run(command, capture_output=True, text=True, timeout=120, check=False)
            if result.returncode:
                raise ChildProcessError(f"vgdb has failed: {result.stderr}")

        await asyncio.gather(*(asyncio.to_thread(tell, self.pids[member]) for member in self._profiled))

    async def profiles(self) -> list[Profile]:
        """Returns the counts of each profiled member since the command `zero`. Call it once."""
        await self.tell_callgrind("dump")
        profiles = [_read(self.folder / f"profile-{member}.1") for member in self._profiled]
        if not all(profile.allocations for profile in profiles):
            raise ValueError("callgrind has seen no call of malloc: the agent may have another allocator")
        return profiles
