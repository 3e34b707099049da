"""Finds a running agent, or starts one and keeps it running."""

import asyncio
import contextlib
import json
import logging
import os
import shutil
import subprocess
import sys
import threading
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from ._system import need_unix
from ._values import Json
from .errors import Error, from_agent

log = logging.getLogger("gossip_mesh.agent")

# After its drain time, an agent needs up to 15 s to hand its work over, and then says goodbye.
_LEAVE_SECONDS = 25
# The longest path of a Unix socket, in bytes.
_MAX_SOCKET_PATH = 107 if sys.platform == "linux" else 103


def find_binary() -> str:
    """Prefers the binary of this package's wheel to one in PATH, which may be of another version."""
    need_unix("the agent")
    above = Path(__file__).parents
    # pip puts it into PREFIX/bin, or with --target beside the package.
    folders = [str(above[level] / "bin") for level in (4, 1) if level < len(above)]
    path = os.pathsep.join([*folders, os.path.dirname(sys.executable), os.environ.get("PATH", "")])
    name = os.environ.get("GOSSIP_BIN") or "gossip"
    if binary := shutil.which(name, path=path):
        return binary
    raise Error(
        f"cannot find the program {name}", "install the gossip-mesh wheel, or set GOSSIP_BIN to the program's path"
    )


def socket_folder() -> Path:
    """The folder of the default socket, as the command chooses it. No other user may be able to write there."""
    need_unix("an agent with a Unix socket")
    runtime = Path(os.environ.get("XDG_RUNTIME_DIR", ""))
    if runtime.is_absolute() and runtime.is_dir():
        return _checked(runtime)
    return _own_folder_in(os.environ.get("TMPDIR") or "/tmp")


def _own_folder_in(parent: str) -> Path:
    folder = Path(parent) / f"gossip-{os.getuid()}"
    folder.mkdir(mode=0o700, exist_ok=True)
    return _checked(folder)


def _checked(folder: Path) -> Path:
    if {folder.lstat().st_uid, folder.stat().st_uid} != {os.getuid()} or folder.stat().st_mode & 0o022:
        raise Error(f"other users can write to {folder}", "set XDG_RUNTIME_DIR to a private directory")
    return folder


def _new_socket() -> str:
    """A path for the socket of an agent that this program starts."""
    path = socket_folder() / f"python-{os.urandom(6).hex()}.sock"
    if len(os.fsencode(path)) > _MAX_SOCKET_PATH:
        path = _own_folder_in("/tmp") / path.name
    return str(path)


def _named_socket(args: Sequence[str]) -> str | None:
    """The value of `--socket` among an agent's arguments."""
    for before, arg in zip(["", *args], args, strict=False):
        if before == "--socket" or arg.startswith("--socket="):
            return os.path.abspath(arg.removeprefix("--socket="))
    return None


def default_socket() -> str:
    if given := os.environ.get("GOSSIP_SOCKET"):
        return given
    default, usual = socket_folder() / "gossip.sock", f"/run/user/{os.getuid()}/gossip.sock"
    return usual if not default.exists() and os.path.exists(usual) else str(default)


def has_lost_its_port(error: Error, options: dict[str, str]) -> bool:
    """Whether the user's options ask for any free port, and another process has taken the chosen one."""
    return options.get("bind", "").endswith(":0") and error.kind == "address_in_use"


class Agent:
    """A child process that ends with this one. It is started again if a signal kills it."""

    def __init__(self, invite: str, options: dict[str, str], more: Sequence[str]) -> None:
        self.invite, self._options, self._more = invite, options, more
        # The errors with which the agent has ended.
        self.failures: list[Json] = []
        self._given = dict(options)
        self._temporary_socket = _new_socket()
        self.socket = _named_socket(more) or self._temporary_socket
        self._process: subprocess.Popen[bytes] | None = None
        self._drain_seconds = 5

    async def start(self) -> None:
        command = [find_binary(), "--json", "--socket", self.socket, "agent", "--end-with-parent", *self._more]
        command += [f"--{name}={value}" for name, value in self._options.items()]
        # The invite is a secret, and everybody on the machine can read arguments.
        environment = {"GOSSIP_LOG": "warn", **os.environ, "GOSSIP_INVITE": self.invite}
        loop = asyncio.get_running_loop()
        ready: asyncio.Future[Json] = loop.create_future()
        self._ended: asyncio.Future[int] = loop.create_future()
        # With a session of its own, the agent still serves while the program handles Ctrl-C.
        pipe, both = subprocess.PIPE, subprocess.STDOUT
        self._process = subprocess.Popen(  # noqa: ASYNC220
            command, bufsize=0, stdin=pipe, stdout=pipe, stderr=both, env=environment, start_new_session=True
        )
        threading.Thread(target=_read, args=(self._process, ready, self._ended, self.failures), daemon=True).start()
        line = await ready
        if not line.get("ready"):
            raise from_agent(line)
        self._options |= {"name": line["name"], "bind": line["bind"]}
        self._drain_seconds = max(self._drain_seconds, line.get("drain_seconds", 0))

    async def supervise(self) -> None:
        while (code := await asyncio.shield(self._ended)) < 0:
            log.warning("the agent was killed by signal %d: restarting it", -code)
            await asyncio.sleep(0.2)
            await self.stop()
            try:
                await self.start()
            except Error as error:
                if not has_lost_its_port(error, self._given):
                    raise
                await self.stop()
                self._options["bind"] = self._given["bind"]
                await self.start()
        raise Error(
            f"the agent has ended with exit code {code}", "see the gossip_mesh.agent logger for its final output"
        )

    async def await_end(self) -> None:
        """Waits for an agent that stops by itself. A signal would hide its error."""
        await asyncio.wait([self._ended], timeout=_LEAVE_SECONDS)

    async def stop(self) -> None:
        if process := self._process:
            process.terminate()
            try:
                await asyncio.wait([self._ended], timeout=self._drain_seconds + _LEAVE_SECONDS)
            finally:
                process.kill()
                assert process.stdin
                process.stdin.close()
                # A socket from the arguments may belong to another agent.
                Path(self._temporary_socket).unlink(missing_ok=True)


def _outcome(line: str) -> "Json | None":
    """The ready line, or the error that ends a start. The other lines of the log may be JSON, too."""
    with contextlib.suppress(ValueError):
        fields = json.loads(line)
        if isinstance(fields, dict) and ("ready" in fields or "exit" in fields):
            return fields
    return None


def _read(
    process: "subprocess.Popen[bytes]",
    ready: "asyncio.Future[Json]",
    ended: "asyncio.Future[int]",
    failures: list[Json],
) -> None:
    """Passes the agent's output to the log, until the agent ends."""

    def settle(future: "asyncio.Future[Any]", result: object) -> None:
        # The loop may be closed.
        with contextlib.suppress(RuntimeError):
            future.get_loop().call_soon_threadsafe(lambda: None if future.done() else future.set_result(result))

    assert process.stdout
    last = ""
    with process.stdout:
        for raw in process.stdout:
            last = raw.decode(errors="replace").strip()
            if not ready.done() and (outcome := _outcome(last)):
                settle(ready, outcome)
            else:
                log.warning("%s", last)
    code = process.wait()
    if failure := code > 0 and _outcome(last):
        failures.append(failure)
    settle(ready, {"error": f"the agent has ended with exit code {code}: {last}"})
    settle(ended, code)
