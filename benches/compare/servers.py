"""Starts clusters of gossip, etcd, NATS and redis on the loopback device."""

import asyncio
import contextlib
import json
import os
import tempfile
import time
from collections.abc import AsyncIterator, Awaitable, Callable
from pathlib import Path

import aetcd
import nats
import nats.errors
import redis.asyncio
from gossip_mesh import Error, Mesh
from launcher import Process, agent_command, free_ports, run
from nats.aio.client import Client as NatsClient

HOST = "127.0.0.1"
# Members link up within this time after their join. No route shows that.
_LINK_UP_SECONDS = 2
_NOT_YET = (OSError, Error, aetcd.ClientError, nats.errors.Error, redis.RedisError)
# Seconds between two checks of a condition.
POLL_PAUSE = 0.02


async def wait_until(
    what: str, check: Callable[[], Awaitable[object]], seconds: float = 60, *, pause: float = POLL_PAUSE
) -> None:
    deadline, reason = time.monotonic() + seconds, ""
    while time.monotonic() < deadline:
        try:
            if await check():
                return
        except _NOT_YET as error:
            reason = f": {error!r}"
        await asyncio.sleep(pause)
    raise TimeoutError(f"waited {seconds} s for {what}{reason}")


class Cluster:
    """Server processes with a common folder. `cleanup` closes the clients of a row."""

    name = ""

    def __init__(self, size: int, *, disks: bool = False) -> None:
        self.size, self.disks, self.members = size, disks, range(size)
        self.processes: dict[int, Process] = {}
        self.cleanup = contextlib.AsyncExitStack()
        self.folder = Path()
        self.client_ports: list[int] = []
        self.peer_ports: list[int] = []

    def command(self, member: int) -> list[str]:
        raise NotImplementedError

    async def is_ready(self) -> bool:
        raise NotImplementedError

    @property
    def pids(self) -> list[int]:
        return [process.pid for process in self.processes.values()]

    def start(self, member: int, command: list[str] | None = None) -> None:
        self.processes[member] = Process(command or self.command(member), log=self.folder / f"{member}.log")

    @contextlib.asynccontextmanager
    async def running(self) -> AsyncIterator[None]:
        with tempfile.TemporaryDirectory(prefix="compare-") as folder:
            self.folder, ports = Path(folder), free_ports(2 * self.size)
            self.client_ports, self.peer_ports = ports[::2], ports[1::2]
            try:
                async with self.cleanup:
                    for member in self.members:
                        self.start(member)
                        # The others find the first one at their first try.
                        await asyncio.sleep(0 if member else 0.1)
                    await wait_until(f"the start of {self.name}", self.is_ready)
                    yield
            except Exception as error:
                for log in sorted(self.folder.glob("*.log")):
                    error.add_note(f"{log.name} ends with:\n{log.read_text()[-600:]}")
                raise
            finally:
                for process in reversed(self.processes.values()):
                    process.kill()


class Gossip(Cluster):
    """Without `settles`, the first row begins as soon as the members know each other."""

    name = "gossip"

    def __init__(self, size: int, *, disks: bool = False, settles: bool = True) -> None:
        super().__init__(size, disks=disks)
        self.settles = settles

    def socket(self, member: int) -> Path:
        return self.folder / f"{member}.sock"

    def command(self, member: int) -> list[str]:
        # Agents encrypt by default. The benchmark has its own key, so that it leaves the user's alone.
        keyring = self.folder / "keyring"
        if not keyring.exists():
            run(os.environ["GOSSIP_BIN"], "--json", "keygen", str(keyring))
        options = {
            "cluster": self.folder.name,
            "keyring": keyring,
            "bind": f"{HOST}:{self.peer_ports[member]}",
            "http": f"{HOST}:{self.client_ports[member]}",
            "join": f"{HOST}:{self.peer_ports[0]}" if member else None,
            "data-dir": self.folder / str(member) if self.disks else None,
        }
        arguments = [f"--{name}={value}" for name, value in options.items() if value]
        return agent_command(os.environ["GOSSIP_BIN"], f"m{member}", *arguments, socket=self.socket(member))

    async def client(self, member: int) -> Mesh:
        return await self.cleanup.enter_async_context(Mesh.connect(f"http://{HOST}:{self.client_ports[member]}"))

    async def is_ready(self) -> bool:
        for member in self.members:
            async with Mesh.connect(self.socket(member)) as mesh:
                if len(await mesh.members()) < self.size:
                    return False
        await asyncio.sleep(_LINK_UP_SECONDS if self.size > 1 and self.settles else 0)
        return True


class Library(Cluster):
    """Services with `gossip-mesh`. Their program is beside the binary, and describes its commands."""

    name = "gossip-mesh"

    def command(self, member: int) -> list[str]:
        program = Path(os.environ["GOSSIP_BIN"]).with_name("gossip-bench-member")
        addresses = [f"{HOST}:{port}" for port in (self.peer_ports[member], self.client_ports[member])]
        contacts = [f"{HOST}:{self.peer_ports[0]}"] if member else []
        return [str(program), f"m{member}", self.folder.name, *addresses, *contacts]

    async def client(self, member: int) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
        reader, writer = await asyncio.open_connection(HOST, self.client_ports[member])
        self.cleanup.callback(writer.close)
        return reader, writer

    async def is_ready(self) -> bool:
        for member in self.members:
            reader, writer = await self.client(member)
            writer.write(b"members\n")
            if int(await reader.readline()) < self.size:
                return False
        await asyncio.sleep(_LINK_UP_SECONDS)
        return True


class Etcd(Cluster):
    name = "etcd"

    def command(self, member: int) -> list[str]:
        peers = [f"http://{HOST}:{port}" for port in self.peer_ports]
        options = {
            "name": f"m{member}",
            "data-dir": self.folder / str(member),
            "initial-cluster": ",".join(f"m{other}={url}" for other, url in enumerate(peers)),
            **dict.fromkeys(["listen-peer-urls", "initial-advertise-peer-urls"], peers[member]),
            **dict.fromkeys(
                ["listen-client-urls", "advertise-client-urls"], f"http://{HOST}:{self.client_ports[member]}"
            ),
        }
        return ["etcd", *(f"--{name}={value}" for name, value in options.items())]

    def _client(self, member: int) -> aetcd.Client:
        options = {"grpc.enable_http_proxy": 0, "grpc.initial_reconnect_backoff_ms": 100}
        return aetcd.Client(HOST, self.client_ports[member], timeout=30, options=options)

    async def client(self, member: int) -> aetcd.Client:
        return await self.cleanup.enter_async_context(self._client(member))

    async def is_ready(self) -> bool:
        for member in self.members:
            async with self._client(member) as client:
                await client.get(b"ready")
        return True


class Nats(Cluster):
    name = "NATS"

    def settings(self, member: int) -> dict[str, object]:
        routes = [f"nats://{HOST}:{port}" for port in self.peer_ports if port != self.peer_ports[member]]
        cluster = {"name": "compare", "listen": f"{HOST}:{self.peer_ports[member]}", "routes": routes}
        return {"server_name": f"m{member}", "listen": f"{HOST}:{self.client_ports[member]}", "cluster": cluster}

    def command(self, member: int) -> list[str]:
        file = self.folder / f"{member}.json"
        file.write_text(json.dumps(self.settings(member), indent=1))
        return ["nats-server", "--config", str(file)]

    async def client(self, member: int) -> NatsClient:
        url = f"nats://{HOST}:{self.client_ports[member]}"
        client = await nats.connect(url, allow_reconnect=False, pending_size=64 << 20)
        self.cleanup.push_async_callback(client.close)
        return client

    async def is_ready(self) -> bool:
        for port in self.client_ports:
            reader, writer = await asyncio.open_connection(HOST, port)
            with contextlib.closing(writer):
                greeting = json.loads((await reader.readline()).removeprefix(b"INFO"))
            if len(greeting.get("connect_urls", [])) < self.size:
                return False
        return True


class JetStream(Nats):
    name = "JetStream"

    def settings(self, member: int) -> dict[str, object]:
        return super().settings(member) | {"jetstream": {"store_dir": str(self.folder / str(member))}}


class Redis(Cluster):
    """The first server is the primary, and the others are its replicas. None writes to a disk."""

    name = "redis"

    def command(self, member: int) -> list[str]:
        (folder := self.folder / str(member)).mkdir()
        command = ["redis-server", "--bind", HOST, "--port", str(self.client_ports[member]), "--dir", str(folder)]
        command += ["--save", "", "--repl-diskless-sync-delay", "0"]
        return command + (["--replicaof", HOST, str(self.client_ports[0])] if member else [])

    async def client(self, member: int) -> redis.asyncio.Redis:
        return await self.cleanup.enter_async_context(redis.asyncio.Redis(host=HOST, port=self.client_ports[member]))

    async def is_ready(self) -> bool:
        async with redis.asyncio.Redis(host=HOST, port=self.client_ports[0]) as primary:
            await primary.set("ready", 1)
            return bool(await primary.wait(self.size - 1, 200) == self.size - 1)
