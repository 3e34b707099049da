"""Runs the members of one side, and records their events."""

import asyncio
import contextlib
import itertools
import math
import random
import signal
import tempfile
import time
from collections import defaultdict
from collections.abc import Callable
from pathlib import Path

from launcher import START_TIMEOUT, Process, run

from .connections import AgentConnection, Connection, Event, SerfConnection, Streams
from .network import CONTROL_HOST, HOST, Network
from .sides import AGENT, SERF, Ability, Side

MAX_MEMBERS = 128
_JOIN_INTERVAL = 0.02
_VIEW_TIMEOUT = 120
_first_ports = itertools.count(10_000, MAX_MEMBERS)


class Cluster:
    """A member is named by its port. `cleanup` ends the processes."""

    def __init__(self, side: Side, size: int, cleanup: contextlib.ExitStack) -> None:
        first_port = next(_first_ports)
        self.side = side
        self.ports = range(first_port, first_port + size)
        self.network = Network(self.ports)
        self.live = set(self.ports)
        self.connections: dict[int, Connection] = {}
        self.processes: dict[int, Process] = {}
        # For each event, the members that have reported it, with the time of their first report.
        self.arrivals: defaultdict[Event, dict[int, float]] = defaultdict(dict)
        self.false_verdicts = 0
        self.join_seconds = math.inf
        self._views = {port: {port} for port in self.ports}
        self._join_began = 0.0
        self._changed = asyncio.Event()
        self._failure = ""
        self._cleanup = cleanup
        self._logs = Path(cleanup.enter_context(tempfile.TemporaryDirectory(prefix="peers-")))

    async def start(self) -> None:
        """Starts all processes, and then lets one member after the other join."""
        for port in self.ports:
            await self._spawn(port)
        self._join_began = time.monotonic()
        for place, port in enumerate(self.ports):
            await asyncio.sleep(self._join_began + place * _JOIN_INTERVAL - time.monotonic())
            await self._start_member(port)

    async def _start_member(self, port: int) -> None:
        contacts = self._contacts(port)
        if not await self.wait_until(lambda: all(self.arrivals["started", it] for it in contacts), START_TIMEOUT):
            raise TimeoutError(f"the members {contacts} have not started")
        self.connections[port].start()

    def _contacts(self, port: int) -> list[int]:
        earlier = range(self.ports[0], port)
        if self.side.contacts == 1:
            return list(earlier[:1])
        return random.Random(len(earlier)).sample(earlier, min(len(earlier), self.side.contacts))

    async def _spawn(self, port: int) -> None:
        bind = f"{HOST}:{port}"
        control = f"{CONTROL_HOST}:{port}"
        contacts = [f"{HOST}:{contact}" for contact in self._contacts(port)]
        if self.side is SERF:
            arguments = ["agent", f"-node={port}", f"-bind={bind}", f"-rpc-addr={control}", "-log-level=err"]
        elif self.side is AGENT:
            socket = self._logs / f"{port}.sock"
            arguments = ["agent", f"--name={port}", f"--bind={bind}", f"--http={control}", f"--socket={socket}"]
            # The agent encrypts and has a data directory, as by default. `--insecure` only omits the HTTP token.
            keyring = self._logs / "keyring"
            if not keyring.exists():
                run(self.side.program, "--json", "keygen", str(keyring))
            arguments += [f"--keyring={keyring}", f"--data-dir={self._logs / f'{port}.gossip'}", "--insecure"]
        else:
            arguments = [control, str(len(self.ports)), bind, *contacts]
        process = Process([self.side.program, *arguments], log=self._logs / str(port), variables=self.side.variables)
        self._cleanup.callback(process.kill)
        self.processes[port] = process

        streams = await asyncio.wait_for(self._connect(port), START_TIMEOUT)
        if self.side is SERF:
            self.connections[port] = SerfConnection(*streams, contacts)
        elif self.side is AGENT:
            self.connections[port] = AgentConnection(*streams, contacts)
        else:
            self.connections[port] = Connection(*streams)
        self._cleanup.callback(self.connections[port].writer.close)
        self._cleanup.callback(asyncio.create_task(self._listen(port)).cancel)

    async def _connect(self, port: int) -> Streams:
        while self.processes[port].exit_code() is None:
            with contextlib.suppress(ConnectionRefusedError):
                return await asyncio.open_connection(CONTROL_HOST, port)
            await asyncio.sleep(0.005)
        raise ChildProcessError(self._describe_end(port))

    def _describe_end(self, port: int) -> str:
        return f"member {port} has ended: {(self._logs / str(port)).read_text()[-600:]}"

    async def _listen(self, port: int) -> None:
        try:
            async for event in self.connections[port].events():
                self._record(port, event)
            # The program prints its error after it has closed the connection.
            await asyncio.sleep(0.1)
            self._failure = self._describe_end(port)
        except (OSError, ValueError) as error:
            self._failure = f"member {port}: {error!r}"
        self._changed.set()

    def _record(self, port: int, event: Event) -> None:
        now = time.monotonic()
        self.arrivals[event].setdefault(port, now)
        kind, subject = event
        if kind == "up":
            self._views[port].add(subject)
            if math.isinf(self.join_seconds) and self._views_are_right():
                self.join_seconds = now - self._join_began
        elif kind == "down" and subject != port:
            self._views[port].discard(subject)
            if subject in self.live:
                self.false_verdicts += 1
        self._changed.set()

    def _views_are_right(self) -> bool:
        return all(self._views[port] == self.live for port in self.live)

    def check(self) -> None:
        """Raises an error if a member has ended, or has refused a command."""
        if self._failure:
            raise ChildProcessError(self._failure)

    async def wait_until(self, holds: Callable[[], bool], seconds: float) -> bool:
        """Returns whether the events have made a condition true in time."""
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(seconds):
                while not holds():
                    self.check()
                    self._changed.clear()
                    await self._changed.wait()
        return holds()

    async def wait_for_views(self) -> None:
        """Waits until each member lists exactly the live ones, if the side has such a list."""
        if Ability.MEMBERS in self.side.abilities and not await self.wait_until(self._views_are_right, _VIEW_TIMEOUT):
            raise TimeoutError(f"some member lists are still wrong after {_VIEW_TIMEOUT} s")

    def crash(self, count: int) -> None:
        """Freezes members for good. After a kill, the kernel would tell the others, which a dead host does not do."""
        for port in random.sample(sorted(self.live), count):
            self.processes[port].send(signal.SIGSTOP)
            self.live.remove(port)
