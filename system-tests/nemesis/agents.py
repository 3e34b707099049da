"""The agents of a run, and their cluster. An `Agent` outlives restarts: each start gives it a new `process`."""

import asyncio
import shutil
import signal
from collections.abc import Callable, Coroutine
from dataclasses import dataclass
from ipaddress import IPv4Address
from pathlib import Path
from random import Random

from launcher import STOP_TIMEOUT, Process, agent_command

from .api import Answer, Api, Json
from .clock import eventually, now
from .network import Network, execute, ip_of
from .report import Aborted, Report

# `ip netns exec` gives each program mounts of its own. These leave it one hosts file, and no name server.
OWN_RESOLVER = 'mount --bind "$1" /etc/hosts && mount --bind "$2" /etc/nsswitch.conf && shift 2 && exec "$@"'


@dataclass
class Cluster:
    """Everything that the faults, the workloads and the checkers share."""

    binary: str
    folder: Path
    seed: int
    size: int
    byzantine: bool = False

    def __post_init__(self) -> None:
        self.network, self.report = Network(), Report()
        # The names of replaced members, by their ids. A new agent may know such a member by its id only.
        self.former_names: dict[str, str] = {}
        self.agents = [Agent(self, host) for host in range(self.size)]
        # It is no member, and runs only in the checks of keys.
        self.outsider = Agent(self, self.size)
        (self.folder / "nsswitch.conf").write_text("hosts: files\n")

    def new_invite(self, contact: str) -> Path:
        file = self.folder / "invite"
        file.touch(0o600)
        file.write_text(execute(self.binary, "invite", "--new", contact))
        return file

    def publish(self, name: str) -> None:
        """Makes a DNS name resolve to the addresses of all agents."""
        for agent in self.agents:
            agent.set_hosts(*(f"{other.ip} {name}" for other in self.agents))

    def random(self, purpose: str) -> Random:
        return Random(f"{purpose} {self.seed}")

    async def start(self) -> None:
        await asyncio.gather(*(agent.start() for agent in self.agents))

    async def is_whole(self) -> bool:
        views = await asyncio.gather(*(agent.live_members() for agent in self.agents))
        return views == [{agent.name for agent in self.agents}] * self.size

    async def converge(self, bound: float = 60) -> None:
        if not await self.report.timed_wait("one cluster", self.is_whole, bound):
            raise Aborted("the agents did not form a single cluster")

    async def decides(self, value: str = "") -> bool:
        """Waits until each agent has had an agreed key set to this value."""
        return all(await asyncio.gather(*(agent.decides(value) for agent in self.agents)))

    async def supervise(self) -> None:
        """Runs forever. Reports agents that exit unexpectedly, and measures this process's scheduling delay."""
        while True:
            due = now() + 0.1
            await asyncio.sleep(0.1)
            self.report.delay = max(self.report.delay, now() - due)
            for agent in self.agents:
                agent.report_exit()


class Agent(Api):
    process_type = Process

    def __init__(self, cluster: Cluster, host: int) -> None:
        self.cluster, self.host, self.name = cluster, host, f"n{host}"
        super().__init__(self.file("sock"))
        self.binary = cluster.binary
        self.namespace = cluster.network.namespace_of(host)
        self.ip = ip_of(host)
        # The owner in the names of its own keys: its name, or the id of its key pair.
        self.owner = self.name
        self.options: list[str] = []
        self.process: Process | None = None
        self.wiped_at = -1.0

    @property
    def address(self) -> str:
        return f"{self.ip}:7946"

    def move(self) -> None:
        """Gives the host another address, for the agent's next start."""
        self.ip = str(IPv4Address(self.ip) + 1)
        self.cluster.network.configure(self.host, f"address add {self.ip}/24 dev uplink")

    def set_hosts(self, *lines: str) -> None:
        self.file("hosts").write_text("".join(f"{line}\n" for line in lines))

    def file(self, extension: str) -> Path:
        return self.cluster.folder / f"n{self.host}.{extension}"

    def log(self) -> list[str]:
        return self.file("log").read_text(errors="replace").splitlines()

    async def start(self) -> None:
        """Starts the agent unless it runs, and waits until it answers."""
        if self.process is None:
            self.spawn()
            if not await self.answers(60):
                self.cluster.report.violation("start", f"{self.name} did not respond within 60 s of starting")

    async def ready(self) -> None:
        begun = now()
        await self.run("status", "--ready", "--timeout=60s")
        self.cluster.report.latency(f"wait until {self.name} is ready", now() - begun, 30)

    async def run(self, *arguments: str) -> str:
        """Runs a command of the current binary against this agent. A failure aborts the run."""
        return await asyncio.to_thread(execute, self.cluster.binary, f"--socket={self.socket}", *arguments)

    def command(self) -> list[str]:
        return agent_command(self.binary, self.name, *self.arguments(), socket=self.socket)

    def arguments(self) -> list[str]:
        place = [
            f"--bind={self.address}",
            f"--cluster={self.cluster.network.router}",
            f"--data-dir={self.file('data')}",
        ]
        return self.options + place + [f"--join={agent.address}" for agent in self.cluster.agents]

    def spawn(self) -> None:
        self.file("hosts").touch()
        resolver = ["sh", "-c", OWN_RESOLVER, "sh", str(self.file("hosts")), str(self.cluster.folder / "nsswitch.conf")]
        with self.file("log").open("a") as log:
            print(f"== start at second {now():.2f} of the run", file=log)
        self.process = self.process_type([*resolver, *self.command()], log=self.file("log"), namespace=self.namespace)

    async def answers(self, limit: float) -> bool:
        """Waits until the process answers or is gone."""
        process = self.process

        async def is_settled() -> bool:
            return process is None or self.process is not process or (await self.get("/v1/info", 5)).ok

        return await eventually(is_settled, limit, 0.05)

    def send(self, number: signal.Signals) -> None:
        if self.process is not None:
            self.process.send(number)

    def kill(self) -> None:
        self.report_exit()
        process, self.process = self.process, None
        if process is not None:
            process.kill()

    def wipe(self) -> None:
        self.kill()
        shutil.rmtree(self.file("data"))
        self.wiped_at = now()

    async def stop(self) -> None:
        """Stops the agent gracefully. It must exit with code 0."""
        process, self.process = self.process, None
        if process is None:
            return
        try:
            code = await process.stop_async()
        except TimeoutError:
            self.cluster.report.violation("exit", f"{self.name} did not exit within {STOP_TIMEOUT} s of SIGTERM")
            return
        if code != 0:
            self.cluster.report.violation("exit", f"{self.name} exited with code {code} on SIGTERM")

    def report_exit(self) -> None:
        if self.process is not None and (code := self.process.exit_code()) is not None:
            self.process = None
            self.cluster.report.violation("exit", f"{self.name} exited with code {code}: {self.log()[-2:]}")

    async def live_members(self) -> set[str]:
        rows = (await self.get("/v1/members")).body.get("members", [])
        return {row["name"] for row in rows if row["status"] == "alive"}

    async def entries(self, prefix: str) -> dict[str, Json] | None:
        answer = await self.get("/v1/keys", 30, prefix=prefix)
        return {entry["key"]: entry for entry in answer.body["entries"]} if answer.ok else None

    async def work(self, skill: str, slots: int, begin: Callable[[Json], Coroutine[None, None, None]]) -> None:
        """Runs tasks across all restarts of the agent. `begin` records an order, and returns the job for it."""
        while True:
            running: dict[str, asyncio.Task[None]] = {}
            async with self.follow("/v1/tasks/work", can=[skill], slots=slots) as orders:
                while (order := await orders.get())["event"] != "closed":
                    if order["event"] == "run":
                        running[order["task"]] = asyncio.create_task(begin(order))
                    if order["event"] == "stop" and (stopped := running.pop(order["task"], None)):
                        stopped.cancel()
            for stopped in running.values():
                stopped.cancel()
            await asyncio.sleep(0.2)

    async def set_agreed(self, key: str, value: str) -> Answer:
        return await self.call("PUT", "/v1/committee/key", key=key, value=value, timeout_ms=2000)

    async def decides(self, value: str) -> bool:
        async def is_set() -> bool:
            return (await self.set_agreed("probe", value)).ok

        return await eventually(is_set, every=0.1)

    async def set_committee(self, members: list["Agent"], limit: int) -> Answer:
        names, byzantine = [member.name for member in members], self.cluster.byzantine
        return await self.call(
            "PUT", "/v1/committee", limit + 1, members=names, byzantine=byzantine, timeout_ms=limit * 1000
        )


class Invited(Agent):
    """An agent that has the invite of `Cluster.new_invite`, and only the options that a check gives it."""

    def arguments(self) -> list[str]:
        return [f"--invite-file={self.cluster.folder / 'invite'}", *self.options]
