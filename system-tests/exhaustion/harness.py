"""The agents under test, and the checks that apply to every load."""

import asyncio
import json
import os
import resource
import socket
import threading
import time
from collections.abc import Awaitable, Callable
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from launcher import Agent, Process, exceeds_timed_bound, wait_until

from .client import Client, Request

KIB = 1 << 10
MIB = 1 << 20
# The limits of a Unix socket in docs/reference.md, less the connections that a load needs for itself.
MAX_WAITS = 1024 - 4
MAX_CALLS = 2176 - 8
# This timeout only catches hangs.
HANG_SECONDS = 120
MAX_ATTEMPTS = 300
RETRY_SECONDS = 0.2
# A busy machine may pause a process for longer than the default allows.
CONFIG = "[membership.suspicion]\npatience = '10s'\n"


@dataclass(frozen=True)
class Scale:
    """Divisors for the number of clients and for large sizes."""

    clients: int
    sizes: int


class Rig:
    """The agent under load, and a second member that holds the committee's only seat."""

    def __init__(self, binary: str, folder: Path, scale: Scale, stack: ExitStack) -> None:
        self.scale = scale
        self.waits = MAX_WAITS // scale.clients
        self.calls = MAX_CALLS // scale.clients
        self._stack = stack
        self._socket = folder / "a.sock"

        (folder / "gossip.toml").write_text(CONFIG)
        options = ["--bind=127.0.0.1:0", f"--config={folder / 'gossip.toml'}"]
        self._seat = Agent(binary, "b", *options, "--committee=1", socket=folder / "b.sock")
        stack.callback(self._seat.kill)
        self.agent = Agent(binary, "a", *options, f"--join={self._seat.ready['addr']}", socket=self._socket)
        stack.callback(self.agent.kill)
        wait_until("the committee", self._knows_committee, HANG_SECONDS, 0.1)

        # The command ends with the folder, in case that it outlives `gossip lock`.
        held = folder / "held"
        script = 'touch "$0"; while [ -e "$0" ]; do sleep 1; done'
        command = [binary, f"--socket={self._socket}", "lock", "unrelated", "--", "sh", "-c", script, str(held)]
        self._holder = Process(command, log=Path(os.devnull))
        stack.callback(self._holder.kill)
        wait_until("the unrelated lock", lambda: held.exists() or self._holder.exit_code() is not None, HANG_SECONDS)
        assert held.exists(), "the unrelated lock was not granted"

    def _knows_committee(self) -> bool:
        return bool(self.agent.ask("committee")["members"])

    def size(self, length: int) -> int:
        return length // self.scale.sizes

    def connect(self) -> Client:
        client = Client(self._socket)
        self._stack.callback(client.close)
        return client

    async def open(self, request: Request) -> Client:
        """Sends a request that must succeed, and reads only the head of the response."""
        for _ in range(MAX_ATTEMPTS):
            client = self.connect()
            await client.send(request)
            if (status := await client.status()) == 200:
                return client
            response = await client.json()
            client.close()
            # The committee limits its pending commands, and asks the other clients to retry.
            if "too many commands" not in response["error"]:
                break
            await asyncio.sleep(RETRY_SECONDS)
        raise AssertionError(f"{request.method} {request.target}: {status} {response}")

    async def open_many(self, request: Request, count: int) -> list[Client]:
        return await asyncio.gather(*(self.open(request) for _ in range(count)))

    async def call(self, request: Request) -> Any:
        client = await self.open(request)
        response = await client.json()
        client.close()
        return response

    async def settle(self) -> None:
        """Waits until the agent's memory has stopped growing."""
        peak = 0
        while peak + MIB < (peak := self.peak_memory()):
            await asyncio.sleep(0.5)

    def peak_memory(self) -> int:
        assert self.agent.exit_code() is None, f"the agent exited with code {self.agent.exit_code()}"
        lines = Path(f"/proc/{self.agent.pid}/status").read_text().splitlines()
        return next(int(line.split()[1]) * KIB for line in lines if line.startswith("VmHWM:"))

    def run(self, load: Callable[["Rig"], Awaitable[None]], max_memory: int) -> None:
        """Runs a load. Raises AssertionError if the agent does not withstand it."""
        # The cap also counts memory that is allocated but unused, and the stacks of threads.
        cap = max_memory + 512 * MIB
        resource.prlimit(self.agent.pid, resource.RLIMIT_DATA, (cap, cap))
        prober = Prober(self._socket)
        try:
            asyncio.run(asyncio.wait_for(load(self), HANG_SECONDS))
        finally:
            prober.stop()

        peak = self.peak_memory()
        print(f"peak {peak // MIB} of {max_memory // MIB} MiB, {self.agent.processor_seconds():.1f} CPU-s", end=", ")
        assert not exceeds_timed_bound("slowest /livez in s", prober.slowest, 5), "/livez was slow"
        assert prober.answers > 0 and not prober.failures, f"/livez failed: {prober.failures[:3]}"
        assert peak <= max_memory, "the agent used more memory than documented"
        assert self._holder.exit_code() is None, "the unrelated lock was lost"
        for agent in (self.agent, self._seat):
            assert agent.ask("info")["stats"]["verdicts"] == 0, "a member was declared down"


class Prober:
    """Requests `/livez` from a thread of its own, which the load's clients cannot delay."""

    def __init__(self, path: Path) -> None:
        self.answers = 0
        self.failures: list[str] = []
        self.slowest = 0.0
        self._stopped = threading.Event()
        self._thread = threading.Thread(target=self._run, args=[path])
        self._thread.start()

    def stop(self) -> None:
        self._stopped.set()
        self._thread.join()

    def _run(self, path: Path) -> None:
        while True:
            started = time.monotonic()
            try:
                self._probe(path)
                self.answers += 1
            except (OSError, ValueError) as error:
                self.failures.append(repr(error))
            self.slowest = max(self.slowest, time.monotonic() - started)
            if self._stopped.wait(0.1):
                return

    @staticmethod
    def _probe(path: Path) -> None:
        with socket.socket(socket.AF_UNIX) as connection:
            connection.connect(str(path))
            connection.settimeout(HANG_SECONDS)
            connection.sendall(b"GET /livez HTTP/1.0\r\n\r\n")
            head, _, body = connection.makefile("rb").read().partition(b"\r\n\r\n")
        if b" 200 " not in head:
            raise ValueError(json.loads(body))
