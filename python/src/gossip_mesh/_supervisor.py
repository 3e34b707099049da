"""Starts, replaces and stops the processes of `python -m gossip_mesh`."""

import asyncio
import contextlib
import logging
import os
import socket
import subprocess
import sys
from typing import Any

from ._descendants import MARK, kill_descendants, kill_group
from ._invite import environment_of_jobs
from ._stage import EXIT_SECONDS, RETIRE, Stage
from .errors import Error

log = logging.getLogger("gossip_mesh.supervisor")

# A process that ends sooner than this is started again after a pause, which doubles up to the same time.
_STABLE_SECONDS = 10
# The limit of replaced processes that finish their jobs beside one successor.
MAX_RETIRED = 2


def _interpreter_options() -> list[str]:
    """The options of this interpreter, such as -O and -W."""
    # `multiprocessing` uses the same function. It leaves out -u and some of -X.
    options: list[str] = subprocess._args_from_interpreter_flags()  # type: ignore[attr-defined]
    extended = [f"-X{name}" if value is True else f"-X{name}={value}" for name, value in sys._xoptions.items()]
    unbuffered = ["-u"] if getattr(sys.__stdout__, "write_through", False) else []
    return [*extended, *unbuffered, *options]


class Child:
    """A process with workers. It reports its stages on its lifeline, and stops when the line is closed."""

    def __init__(self, process: asyncio.subprocess.Process, lifeline: socket.socket, mark: str) -> None:
        self.pid = process.pid
        self._mark = mark
        self.has_worked = False
        self._lifeline = lifeline
        self._loop = asyncio.get_running_loop()
        self._loop.add_reader(lifeline, self._read_stages)
        self.worn: asyncio.Future[Any] = self._loop.create_future()
        self.ended = asyncio.create_task(self._clean_up_after(process))

    @classmethod
    async def start(cls, arguments: list[str], address: str) -> "Child":
        ours, theirs = socket.socketpair()
        ours.setblocking(False)
        mark = os.urandom(8).hex()
        with theirs:
            # In a session of its own, the programs that its tasks run do not get the terminal's Ctrl-C.
            process = await asyncio.create_subprocess_exec(
                *[sys.executable, *_interpreter_options()],
                *["-m", "gossip_mesh._process", str(theirs.fileno()), *arguments],
                stdin=asyncio.subprocess.DEVNULL,
                pass_fds=[theirs.fileno()],
                env=environment_of_jobs() | {"GOSSIP_SOCKET": address, MARK: mark},
                start_new_session=True,
            )
        return cls(process, ours, mark)

    def _read_stages(self) -> None:
        with contextlib.suppress(OSError):
            while report := self._lifeline.recv(1):
                stage = Stage(report)
                self.has_worked = stage is not Stage.FAILED
                if stage is Stage.READY:
                    log.info("process %d is ready", self.pid)
                elif stage is Stage.WORN:
                    self.worn.set_result(None)
            self._loop.remove_reader(self._lifeline)

    async def _clean_up_after(self, process: asyncio.subprocess.Process) -> str:
        """Returns how the process has ended."""
        code = await process.wait()
        if code == 0:
            # Daemons that its jobs have started survive a graceful stop.
            kill_group(self.pid)
        else:
            self.kill()
        self._read_stages()
        self._loop.remove_reader(self._lifeline)
        self._lifeline.close()
        return f"was killed by signal {-code}" if code < 0 else f"has ended with exit code {code}"

    def retire(self) -> None:
        with contextlib.suppress(OSError):
            self._lifeline.send(RETIRE)

    def ask_to_stop(self) -> None:
        with contextlib.suppress(OSError):
            self._lifeline.shutdown(socket.SHUT_WR)

    def kill(self) -> None:
        """Kills the process and all programs that it has started."""
        kill_descendants(self.pid, self._mark)


class Succession:
    """One process that takes jobs, and its predecessors that still finish theirs."""

    def __init__(self, arguments: list[str], address: str, grace: float) -> None:
        self._arguments = arguments
        self._address = address
        self._grace = grace
        self._children: list[Child] = []

    async def run(self) -> None:
        """Runs until it is cancelled. Raises an error if the first process cannot start."""
        try:
            await self._keep_running()
        finally:
            await self._stop()

    def _living(self) -> list[Child]:
        return [it for it in self._children if not it.ended.done()]

    async def _keep_running(self) -> None:
        loop = asyncio.get_running_loop()
        has_worked = False
        pause = 0.0
        while True:
            started = loop.time()
            child = await Child.start(self._arguments, self._address)
            self._children = [*self._living(), child]
            await asyncio.wait([child.worn, child.ended], return_when=asyncio.FIRST_COMPLETED)
            has_worked |= child.has_worked

            if child.worn.done():
                await self._retire(child)
                continue

            ending = child.ended.result()
            if not has_worked:
                raise Error(f"a process {ending} before its workers were ready", "see its error message above")
            pause = min(max(2 * pause, 0.1), _STABLE_SECONDS) if loop.time() - started < _STABLE_SECONDS else 0
            log.warning("process %d %s: starting a replacement in %g s", child.pid, ending, pause)
            await asyncio.sleep(pause)

    async def _retire(self, child: Child) -> None:
        """Waits for room for a successor. Meanwhile the process works with the slots that it has left."""
        if len(living := self._living()) > MAX_RETIRED:
            log.warning(
                "process %d waits for a successor to start: %d older processes are still running jobs",
                child.pid,
                MAX_RETIRED,
            )
            await asyncio.wait([it.ended for it in living], return_when=asyncio.FIRST_COMPLETED)
        log.info("process %d will exit when its running jobs finish: starting its successor", child.pid)
        child.retire()

    async def _stop(self) -> None:
        """Kills the processes that outlast their grace, or all at once if this call is cancelled."""
        ends = [it.ended for it in self._living()]
        if not ends:
            return
        for child in self._living():
            child.ask_to_stop()

        try:
            await asyncio.wait(ends, timeout=self._grace + EXIT_SECONDS)
            for child in self._living():
                log.warning("process %d did not exit in time: killing it", child.pid)
        finally:
            for child in self._living():
                child.kill()
            await asyncio.wait(ends)
