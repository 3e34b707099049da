"""Agents, and their clients for each interface."""

import asyncio
import contextlib
import http.client
import itertools
import json
import socket
import subprocess
import tempfile
import time
from collections.abc import Callable, Hashable
from pathlib import Path
from typing import Any, TypeVar, cast

import launcher
from gossip_mesh import Mesh, blocking

T = TypeVar("T")

PAYLOAD = "v" * 100
# Time limit for each wait, in seconds. It only serves to catch a hang.
TIMEOUT = 120
# The agent closes a connection after 30 s without a request.
_MAX_IDLE_SECONDS = 10
# Members link up within this time after their join. No route shows that.
_LINK_UP_SECONDS = 2
_CONFIG = """
[kv]
max_value = 1048576
[tasks]
max_tasks = 200000
"""


class _Connection(http.client.HTTPConnection):
    def __init__(self, path: str) -> None:
        super().__init__("localhost")
        self._path = path

    def connect(self) -> None:
        self.sock = socket.socket(socket.AF_UNIX)
        self.sock.settimeout(TIMEOUT)
        self.sock.connect(self._path)


class Command(subprocess.Popen[bytes]):
    """A command that keeps running, with pipes for its input and output."""

    def __init__(self, command: list[str]) -> None:
        super().__init__(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE)

    def __exit__(self, *details: Any) -> None:  # noqa: PYI036
        self.kill()
        super().__exit__(*details)

    def processor_seconds(self) -> float:
        return launcher.processor_seconds(self.pid)

    def read_line(self) -> bytes:
        assert self.stdout
        if not (line := self.stdout.readline()):
            raise ChildProcessError(f"{self.args!r} has ended")
        return line


class Mcp(Command):
    """A session of the MCP server."""

    def __init__(self, command: list[str]) -> None:
        super().__init__(command)
        self._ids = itertools.count()
        client = {"name": "breadth", "version": "1"}
        self._request("initialize", {"protocolVersion": "2025-06-18", "capabilities": {}, "clientInfo": client})
        self._write({"method": "notifications/initialized"})

    def tool(self, name: str, /, **arguments: object) -> Any:
        return self._request("tools/call", {"name": name, "arguments": arguments}).get("structuredContent")

    def _request(self, method: str, params: object) -> Any:
        number = next(self._ids)
        self._write({"id": number, "method": method, "params": params})
        response = json.loads(self.read_line())
        while response.get("id") != number:
            response = json.loads(self.read_line())
        if "error" in response or response["result"].get("isError"):
            raise RuntimeError(f"{method} has failed: {response}")
        return response["result"]

    def _write(self, message: dict[str, object]) -> None:
        assert self.stdin
        self.stdin.write(json.dumps({"jsonrpc": "2.0"} | message).encode() + b"\n")
        self.stdin.flush()


class Agent(launcher.Agent):
    """`run` is its client for the command line."""

    def __init__(self, lab: "Lab", *options: str, has_disk: bool = False) -> None:
        self.name = lab.new_name()
        self._lab = lab
        self._socket = str(lab.folder / f"{self.name}.sock")
        common = ["--bind=127.0.0.1:0", f"--cluster={lab.folder.name}", f"--config={lab.config}"]
        disk = [f"--data-dir={lab.folder / self.name}"] if has_disk else []
        super().__init__(lab.binary, self.name, *common, *disk, *options, socket=Path(self._socket))
        lab.callback(self.kill)
        self._connection = lab.enter_context(contextlib.closing(_Connection(self._socket)))
        self._last_used = 0.0

    def __exit__(self, *_: object) -> None:
        """Skips the graceful stop, which would wait for other members."""
        self.kill()

    def http(self, method: str, target: str, /, **fields: object) -> bytes:
        """Sends a request whose body has the fields, and returns the body of the response."""
        if time.monotonic() - self._last_used > _MAX_IDLE_SECONDS:
            self._connection.close()
        self._connection.request(method, target, json.dumps(fields).encode() if fields else None)
        response = self._connection.getresponse()
        body = response.read()
        self._last_used = time.monotonic()
        if response.status != http.HTTPStatus.OK:
            raise RuntimeError(f"{method} {target} has failed: {body!r:.300}")
        return body

    def stream(self, target: str, until: bytes) -> _Connection:
        """Opens a stream, and reads up to a line that contains `until`."""
        connection = _Connection(self._socket)
        connection.request("GET", target)
        if not any(until in line for line in connection.getresponse()):
            raise RuntimeError(f"{target} has ended without {until!r}")
        return connection

    def info(self) -> Any:
        return json.loads(self.http("GET", "/v1/info"))

    def start(self, *arguments: str) -> Command:
        return Command([*self._client, *arguments])

    def mcp(self) -> Mcp:
        return self._lab.enter_context(Mcp([*self._client, "mcp"]))

    def blocking_mesh(self) -> blocking.Mesh:
        return self._lab.enter_context(blocking.Mesh.connect(self._socket))

    def async_mesh(self) -> Mesh:
        """Its loop is `Lab.loop`."""
        return self._lab.enter_async(Mesh.connect(self._socket))


class Lab(contextlib.ExitStack):
    """Owns the processes, clients and files of a group of rows."""

    def __init__(self, binary: str) -> None:
        super().__init__()
        self.binary = binary
        self.folder = Path(self.enter_context(tempfile.TemporaryDirectory(prefix="breadth-")))
        self.config = self.folder / "gossip.toml"
        self.config.write_text(_CONFIG)
        self.loop = self.enter_context(asyncio.Runner()).get_loop()
        self._numbers = itertools.count()
        self._shared: dict[Hashable, object] = {}

    def new_name(self) -> str:
        return f"n{next(self._numbers)}"

    def enter_async(self, manager: contextlib.AbstractAsyncContextManager[T]) -> T:
        value = self.loop.run_until_complete(manager.__aenter__())
        self.callback(lambda: self.loop.run_until_complete(manager.__aexit__(None, None, None)))
        return value

    def shared(self, prepare: Callable[["Lab", int], T], amount: int) -> T:
        """Prepares something only for the first row that needs it."""
        if (prepare, amount) not in self._shared:
            self._shared[prepare, amount] = prepare(self, amount)
        return cast(T, self._shared[prepare, amount])

    def cluster(self, size: int, *, has_disks: bool = False) -> list[Agent]:
        first = Agent(self, has_disk=has_disks)
        others = [Agent(self, f"--join={first.ready['addr']}", has_disk=has_disks) for _ in range(size - 1)]
        agents = [first, *others]
        if others:
            wait_until("the cluster", lambda: all(it.info()["members"]["alive"] == size for it in agents))
            time.sleep(_LINK_UP_SECONDS)
        return agents


def wait_until(what: str, holds: Callable[[], object]) -> None:
    """Polls rarely, because each request adds to the agents' CPU time."""
    launcher.wait_until(what, holds, TIMEOUT, 0.1)
