"""Runs the workers that modules declare, in supervised processes on one agent."""

import argparse
import asyncio
import contextlib
import logging
import math
import os
import signal
import socket
import sys

from ._stage import Stage
from .errors import Error, InvalidInput
from .mesh import Mesh, Opening

log = logging.getLogger("gossip_mesh.supervisor")

# After its grace, a process has so long to close its mesh and to exit.
_EXIT_SECONDS = 10
# A process that ends sooner than this is started again after a pause, which doubles up to the same time.
_STABLE_SECONDS = 10


def _arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        prog="python -m gossip_mesh",
        description=__doc__,
        epilog="With GOSSIP_INVITE and no socket, it starts an agent of its own. Otherwise it uses a running one. "
        "SIGTERM and Ctrl-C let the running tasks end. A second signal stops them at once.",
    )
    parser.add_argument("modules", nargs="+", metavar="MODULE", help="has functions with @gossip_mesh.worker")
    parser.add_argument("--processes", type=int, default=1, metavar="N", help="default: 1")
    parser.add_argument("--grace", type=float, default=30, metavar="SECONDS", help="for running tasks; default: 30")
    parser.add_argument("--socket", default=os.environ.get("GOSSIP_SOCKET"), help="of a running agent [GOSSIP_SOCKET]")
    own = parser.add_argument_group("options of its own agent")
    own.add_argument("--name")
    own.add_argument("--bind", metavar="ADDRESS")
    own.add_argument("--data-dir", metavar="PATH")
    own.add_argument("--config", metavar="FILE")
    own.add_argument("--tag", action="append", default=[], metavar="KEY=VALUE")
    arguments = parser.parse_args()
    if arguments.processes < 1:
        parser.error("--processes must be 1 or more")
    if not 0 <= arguments.grace < math.inf:
        parser.error("--grace must be 0 or more seconds")
    return arguments


def _open(arguments: argparse.Namespace) -> Opening:
    more = [f"--tag={it}" for it in arguments.tag] + ([f"--config={arguments.config}"] if arguments.config else [])
    if os.environ.get("GOSSIP_INVITE") and not arguments.socket:
        return Mesh.join(name=arguments.name, bind=arguments.bind, data_dir=arguments.data_dir, args=more)
    if more or arguments.name or arguments.bind or arguments.data_dir:
        hint = "set GOSSIP_INVITE, and give no socket, to start an agent with these options"
        raise InvalidInput("the options of an agent have no effect on a running one", hint)
    return Mesh.connect(arguments.socket)


class Child:
    """A process with workers. It reports its start on its lifeline, and stops when the line is closed."""

    def __init__(self, process: asyncio.subprocess.Process, lifeline: socket.socket) -> None:
        self.process = process
        self._lifeline = lifeline

    @classmethod
    async def start(cls, arguments: argparse.Namespace, address: str) -> "Child":
        ours, theirs = socket.socketpair()
        ours.setblocking(False)
        with theirs:
            # In a session of its own, the programs that its tasks run do not get the terminal's Ctrl-C.
            process = await asyncio.create_subprocess_exec(
                *[sys.executable, "-m", "gossip_mesh._process", str(theirs.fileno()), str(arguments.grace)],
                *arguments.modules,
                stdin=asyncio.subprocess.DEVNULL,
                pass_fds=[theirs.fileno()],
                env=os.environ | {"GOSSIP_SOCKET": address},
                start_new_session=True,
            )
        return cls(process, ours)

    async def last_stage(self) -> Stage:
        """Waits until its start is over."""
        stage = Stage.FAILED
        while report := await asyncio.get_running_loop().sock_recv(self._lifeline, 1):
            stage = Stage(report)
            if stage is not Stage.OFFERING:
                break
        return stage

    async def stop(self, seconds: float) -> None:
        """Waits so long for its exit. Then, or when this call is cancelled, it kills the process and its children."""
        self._lifeline.close()
        try:
            await asyncio.wait_for(self.process.wait(), seconds)
        except asyncio.TimeoutError:
            log.warning("process %d has not ended in time, and is killed", self.process.pid)
        finally:
            with contextlib.suppress(ProcessLookupError, PermissionError):
                os.killpg(self.process.pid, signal.SIGKILL)
            await self.process.wait()


async def _keep_running(arguments: argparse.Namespace, address: str) -> None:
    """Keeps one process running until it is cancelled. Raises an error if the first one cannot start."""
    loop = asyncio.get_running_loop()
    has_worked = False
    pause = 0.0
    while True:
        started = loop.time()
        child = await Child.start(arguments, address)
        try:
            stage = await child.last_stage()
            has_worked |= stage is not Stage.FAILED
            if stage is Stage.READY:
                log.info("process %d is ready", child.process.pid)
            code = await child.process.wait()
        finally:
            await child.stop(arguments.grace + _EXIT_SECONDS)
        ending = f"was killed by signal {-code}" if code < 0 else f"has ended with exit code {code}"
        if not has_worked:
            raise Error(f"a process {ending} before its workers were ready", "its own message is above")
        pause = min(max(2 * pause, 0.1), _STABLE_SECONDS) if loop.time() - started < _STABLE_SECONDS else 0
        log.warning("process %d %s: starting another one in %g s", child.process.pid, ending, pause)
        await asyncio.sleep(pause)


async def _supervise(arguments: argparse.Namespace) -> None:
    async with _open(arguments) as mesh:
        tasks = [asyncio.create_task(_keep_running(arguments, mesh.address)) for _ in range(arguments.processes)]
        tasks.append(asyncio.create_task(mesh.serve()))
        try:
            ended, _ = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
            ended.pop().result()
        finally:
            log.info("stopping: running tasks have %g s to end", arguments.grace)
            for task in tasks:
                task.cancel()
            # A second cancellation reaches the tasks, which then kill their processes.
            await asyncio.gather(*tasks, return_exceptions=True)


async def _main(arguments: argparse.Namespace) -> None:
    supervisor = asyncio.create_task(_supervise(arguments))
    for number in (signal.SIGTERM, signal.SIGINT):
        asyncio.get_running_loop().add_signal_handler(number, supervisor.cancel)
    with contextlib.suppress(asyncio.CancelledError):
        await supervisor


def main() -> None:
    arguments = _arguments()
    logging.basicConfig(level=logging.INFO, format="%(asctime)s %(levelname)s %(name)s: %(message)s")
    try:
        asyncio.run(_main(arguments))
    except Error as error:
        print(f"error: {error}", file=sys.stderr)
        sys.exit(2 if isinstance(error, InvalidInput) else 1)


if __name__ == "__main__":
    main()
