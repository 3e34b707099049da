"""The agents of a run. Their files are in the working directory, and they end with the run's namespaces."""

import asyncio
import socket
from http.client import HTTPConnection
from pathlib import Path

from launcher import Process, agent_command, run
from nemesis.api import Api
from nemesis.network import ip_of

from .case import Case
from .topology import FAST_HOSTS, SOURCE, THIN, Topology

POLL_INTERVAL = 0.25


class Agent(Api):
    def __init__(self, case: Case, topology: Topology, host: int) -> None:
        self.name = f"n{host}"
        super().__init__(Path(f"{self.name}.sock"))
        self._binary = case.binary
        self._namespace = topology.namespace_of(host)
        self._options = [
            f"--bind={topology.local_ip(host)}",
            f"--tag=zone={'thin' if host == THIN else 'fast'}",
            "--committee=" + ",".join(f"n{seat}" for seat in FAST_HOSTS),
            "--join=" + ",".join(ip_of(seed) for seed in FAST_HOSTS if seed != host),
        ]
        if case.variant == "sealed":
            self._options.append("--keyring=keyring")

    def start(self) -> None:
        """Returns once the agent accepts commands."""
        command = agent_command(self._binary, self.name, *self._options, socket=self.socket)
        self._process = Process(command, log=Path(f"{self.name}.log"), namespace=self._namespace, pipe_stdout=True)
        self._process.read_line()

    def spawn(self, *arguments: str) -> Process:
        """Starts a `gossip` command against this agent. Its output goes to COMMAND.log."""
        return Process([self._binary, f"--socket={self.socket}", *arguments], log=Path(f"{arguments[0]}.log"))

    async def run(self, *arguments: str) -> None:
        await succeeded(self.spawn(*arguments))

    def metrics(self) -> str:
        connection = HTTPConnection("localhost")
        with socket.socket(socket.AF_UNIX) as connection.sock:
            connection.sock.settimeout(10)
            connection.sock.connect(str(self.socket))
            connection.request("GET", "/metrics")
            return connection.getresponse().read().decode()

    def metric(self, name: str) -> float:
        """The sum of all series that begin with this name."""
        lines = self.metrics().splitlines()
        return sum(float(line.split()[-1]) for line in lines if line.startswith(f"gossip_{name}"))

    async def reaches(self, metric: str, value: float) -> None:
        while self.metric(metric) < value:
            await asyncio.sleep(POLL_INTERVAL)


class Cluster:
    def __init__(self, case: Case, topology: Topology) -> None:
        self.topology = topology
        self.fast = [Agent(case, topology, host) for host in FAST_HOSTS]
        self.source = self.fast[SOURCE]
        self.thin = Agent(case, topology, THIN)
        if case.variant == "sealed":
            run(case.binary, "keygen", "keyring")

    def started(self) -> list[Agent]:
        return [agent for agent in (*self.fast, self.thin) if agent.socket.exists()]

    async def start(self, *, with_thin: bool) -> None:
        agents = [*self.fast, self.thin] if with_thin else self.fast
        for agent in agents:
            agent.start()
        for agent in agents:
            await agent.reaches('members{status="alive"}', len(agents))
            await agent.run("status", "--ready", "--timeout=30s")


async def succeeded(process: Process) -> None:
    """Waits for the end of a process. Raises ChildProcessError if it fails."""
    while (code := process.exit_code()) is None:
        await asyncio.sleep(0.05)
    if code != 0:
        raise ChildProcessError(f"`{' '.join(process.command)}` exited with code {code}")
