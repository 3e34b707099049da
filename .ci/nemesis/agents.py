"""The processes of `gossip agent`, and their cluster."""

import asyncio
import os
import shutil
import signal
import subprocess
from dataclasses import dataclass
from pathlib import Path
from random import Random

from .api import Answer, Api, Json
from .clock import eventually, now
from .network import Network, ip_of
from .report import Report


@dataclass
class Cluster:
    """Everything that the faults, the workloads and the checkers share."""

    binary: str
    folder: Path
    seed: int
    size: int
    byzantine: bool

    def __post_init__(self) -> None:
        self.network, self.report = Network(), Report()
        self.agents = [Agent(self, host) for host in range(self.size)]
        # It is no member, and runs only in the checks of keys.
        self.outsider = Agent(self, self.size)

    def random(self, purpose: str) -> Random:
        return Random(f"{purpose} {self.seed}")

    async def start(self) -> None:
        await asyncio.gather(*(agent.start() for agent in self.agents))

    async def is_whole(self) -> bool:
        views = await asyncio.gather(*(agent.live_members() for agent in self.agents))
        return views == [{agent.name for agent in self.agents}] * self.size

    async def decides(self, value: str = "") -> bool:
        """Waits until each agent has had an agreed key set to this value."""
        return all(await asyncio.gather(*(agent.decides(value) for agent in self.agents)))

    async def supervise(self) -> None:
        """Runs forever. Reports agents that end by themselves, and measures the delay of this process."""
        while True:
            due = now() + 0.1
            await asyncio.sleep(0.1)
            self.report.delay = max(self.report.delay, now() - due)
            for agent in self.agents:
                agent.report_exit()


class Agent(Api):
    def __init__(self, cluster: Cluster, host: int) -> None:
        self.cluster, self.host, self.name = cluster, host, f"n{host}"
        super().__init__(self.file("sock"))
        self.address = f"{ip_of(host)}:7946"
        # The owner in the names of its own keys: its name, or the id of its key pair.
        self.owner = self.name
        self.options: list[str] = []
        self.process: subprocess.Popen[bytes] | None = None
        self.wiped_at = -1.0

    def file(self, extension: str) -> Path:
        return self.cluster.folder / f"{self.name}.{extension}"

    def log(self) -> list[str]:
        return self.file("log").read_text(errors="replace").splitlines()

    async def start(self) -> None:
        """Starts the agent unless it runs, and waits until it answers."""
        if self.process is None:
            self._spawn()
            if not await self.answers(60):
                self.cluster.report.violation("start", f"{self.name} has not answered within 60 s of its start")

    def _spawn(self) -> None:
        cluster, network = self.cluster, self.cluster.network
        command = ["ip", "netns", "exec", network.namespace_of(self.host), cluster.binary, "agent", *self.options]
        command += [f"--name={self.name}", f"--bind={self.address}", f"--cluster={network.router}"]
        command += [f"--socket={self.socket}", f"--data-dir={self.file('data')}"]
        command += [f"--join={agent.address}" for agent in cluster.agents]
        variables = {name: os.environ[name] for name in os.environ if not name.startswith("GOSSIP_")}
        with self.file("log").open("a") as log:
            print(f"== start at second {now():.2f} of the run", file=log, flush=True)
            self.process = subprocess.Popen(command, env=variables, stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    async def answers(self, limit: float) -> bool:
        """Waits until the process answers or is gone."""
        process = self.process

        async def is_settled() -> bool:
            return process is None or self.process is not process or (await self.get("/v1/committee", 5)).ok

        return await eventually(is_settled, limit, 0.05)

    def send(self, number: signal.Signals) -> None:
        if self.process is not None:
            self.process.send_signal(number)

    def kill(self) -> None:
        self.report_exit()
        process, self.process = self.process, None
        if process is not None:
            process.kill()
            process.wait()

    def wipe(self) -> None:
        self.kill()
        shutil.rmtree(self.file("data"))
        self.wiped_at = now()

    async def stop(self) -> None:
        """Stops the agent in order. It must end with exit code 0."""
        self.send(signal.SIGCONT)
        self.send(signal.SIGTERM)
        process, self.process = self.process, None
        if process is None:
            return
        deadline = now() + 40
        try:
            while process.poll() is None and now() < deadline:
                await asyncio.sleep(0.05)
            if process.returncode != 0:
                self.cluster.report.violation("exit", f"SIGTERM ended {self.name} with the code {process.returncode}")
        finally:
            process.kill()
            process.wait()

    def report_exit(self) -> None:
        if self.process is not None and (code := self.process.poll()) is not None:
            self.process = None
            self.cluster.report.violation("exit", f"{self.name} exited with the code {code}: {self.log()[-2:]}")

    async def live_members(self) -> set[str]:
        rows = (await self.get("/v1/members")).body.get("members", [])
        return {row["name"] for row in rows if row["status"] == "alive"}

    async def entries(self, prefix: str) -> dict[str, Json] | None:
        answer = await self.get("/v1/keys", 30, prefix=prefix)
        return {entry["key"]: entry for entry in answer.body["entries"]} if answer.ok else None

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
