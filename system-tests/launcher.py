"""Starts, awaits and stops agents for the system tests, the benchmarks and the scripts in .ci.

`Agent` starts an agent on this machine, waits until it accepts commands, and runs commands against it:

    with Agent(binary, "a", "--bind=127.0.0.1:0", socket=folder / "a.sock") as a:
        a.run("set", "greeting", "hello")

`Process(agent_command(...))` starts one without waiting, for scripts that measure startup or inject faults into it.
An object represents one run of a program. To restart the program, create a new object with the same arguments.

Once a script has imported this module, its children start with default signal handlers, even under `nohup`.
This module needs only the standard library, and passes only options that released binaries have.
"""

import asyncio
import contextlib
import ctypes
import json
import os
import random
import runpy
import select
import signal
import socket
import subprocess
import sys
import time
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Any, Self

# Seconds. An agent that stops needs up to 20 of them to hand its work over.
START_TIMEOUT = 60
STOP_TIMEOUT = 40

# Loaded by its path, because an import of the tests' package would need them on each script's search path.
runpy.run_path(str(Path(__file__).resolve().parents[1] / "python/tests/default_signals.py"))["restore"]()


def agent_command(binary: str, name: str, *options: str, socket: Path | None = None) -> list[str]:
    """The command line of an agent. Without `socket`, the agent uses the default socket."""
    socket_option = [f"--socket={socket}"] if socket else []
    return [binary, "agent", f"--name={name}", *socket_option, *options]


class Process:
    """A running program: an agent, a client of it, or another server."""

    def __init__(
        self,
        command: Sequence[str],
        *,
        log: Path | None = None,
        namespace: str | None = None,
        variables: Mapping[str, str] | None = None,
        pipe_stdout: bool = False,
    ) -> None:
        """Starts the program, and does not wait for it.

        Its output is appended to `log`, or else goes where this script's output goes. `namespace` names a network
        namespace to run it in. `variables` are added to its environment. With `pipe_stdout`, its standard output is
        kept for `read_line`.
        """
        self.command = ["ip", "netns", "exec", namespace, *command] if namespace else list(command)
        with log.open("ab") if log else contextlib.nullcontext() as output:
            self._child = subprocess.Popen(
                self.command,
                env=_environment(variables),
                stdin=subprocess.DEVNULL,
                stdout=subprocess.PIPE if pipe_stdout else output,
                stderr=output,
                # With a buffer, `select` would miss lines that the buffer holds.
                bufsize=0,
            )
        self.pid = self._child.pid

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.stop()

    def read_line(self, timeout: float = START_TIMEOUT) -> str:
        """Waits for the next line of standard output."""
        stdout = self._child.stdout
        assert stdout, "the process was started without pipe_stdout"
        if not select.select([stdout], [], [], timeout)[0]:
            raise TimeoutError(f"{self.command} printed nothing within {timeout} s")
        if not (line := stdout.readline()):
            raise ChildProcessError(f"{self.command} exited with code {self._child.wait(timeout)}")
        return line.decode()

    def exit_code(self) -> int | None:
        """Returns None while the process runs, or the negated signal number if a signal terminated it."""
        return self._child.poll()

    def processor_seconds(self) -> float:
        """Returns the user and system CPU time of all its threads so far."""
        return processor_seconds(self.pid)

    def send(self, number: signal.Signals) -> None:
        """Sends a signal, unless the process has ended."""
        self._child.send_signal(number)

    def kill(self) -> int:
        """Ends the process with SIGKILL, unless it has ended. Returns its exit code."""
        self.send(signal.SIGKILL)
        code = self._child.wait()
        if self._child.stdout:
            self._child.stdout.close()
        return code

    def stop(self, timeout: float = STOP_TIMEOUT) -> int:
        """Ends the process with SIGTERM, and returns its exit code. On a timeout, kills it and raises TimeoutError."""
        self._terminate()
        try:
            wait_until(f"the end of {self.command}", lambda: self.exit_code() is not None, timeout, 0.01)
        finally:
            code = self.kill()
        return code

    async def stop_async(self, timeout: float = STOP_TIMEOUT) -> int:
        """Like `stop`, but other tasks run meanwhile. If this task is cancelled, the process is killed."""
        self._terminate()
        try:
            async with asyncio.timeout(timeout):
                while self.exit_code() is None:
                    await asyncio.sleep(0.01)
        finally:
            code = self.kill()
        return code

    def _terminate(self) -> None:
        # A process that SIGSTOP has paused would not handle SIGTERM.
        self.send(signal.SIGCONT)
        self.send(signal.SIGTERM)


class Agent(Process):
    """An agent that accepts commands. `ready` is the JSON object that it printed at its start, with `addr` and `id`."""

    def __init__(
        self,
        binary: str,
        name: str,
        *options: str,
        socket: Path | None = None,
        variables: Mapping[str, str] | None = None,
    ) -> None:
        """Starts the agent, and waits until it accepts commands. Its warnings go to this script's standard error."""
        command = agent_command(binary, name, "--json", "--log=warn", *options, socket=socket)
        super().__init__(command, variables=variables, pipe_stdout=True)
        try:
            self.ready: dict[str, Any] = json.loads(self.read_line())
        except BaseException:
            self.kill()
            raise
        self._client = [binary, f"--socket={self.ready['socket']}"]

    def run(self, *arguments: str, text: str = "") -> str:
        """Runs a `gossip` command against this agent, with `text` as its input. Returns its output."""
        return run(*self._client, *arguments, text=text)

    def ask(self, *arguments: str) -> Any:
        """Runs a command with --json, and returns its parsed output."""
        return json.loads(self.run("--json", *arguments))

    def run_in_background(self, *arguments: str) -> Process:
        """Starts a command that keeps running, such as `work`. Its output is dropped."""
        return Process([*self._client, *arguments], log=Path(os.devnull))


def run(*command: str, text: str = "", variables: Mapping[str, str] | None = None) -> str:
    """Runs a program with `text` as its input, and returns its output. Raises CalledProcessError if it fails."""
    environment = _environment(variables)
    return subprocess.run(command, env=environment, input=text, stdout=subprocess.PIPE, text=True, check=True).stdout


def processor_seconds(pid: int) -> float:
    """Returns the user and system CPU time of a running process."""
    clock = ctypes.c_int()
    if ctypes.CDLL(None).clock_getcpuclockid(pid, ctypes.byref(clock)):
        raise ProcessLookupError(f"process {pid} has ended")
    return time.clock_gettime(clock.value)


def wait_until(what: str, holds: Callable[[], object], timeout: float = 30, interval: float = 0.02) -> None:
    """Polls a condition. Raises TimeoutError if it does not hold within `timeout` seconds."""
    deadline = time.monotonic() + timeout
    while not holds():
        if time.monotonic() > deadline:
            raise TimeoutError(f"timed out after {timeout} s waiting for: {what}")
        time.sleep(interval)


def exceeds_timed_bound(what: str, figure: float, bound: float) -> bool:
    """Prints a figure that depends on the machine's speed. Its bound applies only with GOSSIP_TIMED=1."""
    print(f"{what}: {round(figure, 2)} (timed bound: {bound})", flush=True)
    return figure > bound and os.environ.get("GOSSIP_TIMED") == "1"


def free_ports(count: int) -> list[int]:
    """Finds loopback ports that are free for both TCP and UDP.

    They are below the kernel's ephemeral ports, so no outgoing connection takes one before the server has started.
    """
    ports: list[int] = []
    for port in random.sample(range(10_000, 32_000), 1000):
        with contextlib.suppress(OSError), socket.socket() as tcp, socket.socket(type=socket.SOCK_DGRAM) as udp:
            tcp.bind(("127.0.0.1", port))
            udp.bind(("127.0.0.1", port))
            ports.append(port)
        if len(ports) == count:
            return ports
    raise OSError("there are too few free ports")


def isolate_network(*options: str) -> None:
    """Re-executes this script in a network namespace with only the loopback device, and returns there. Needs root.

    `options` are added to its arguments. It gets its own mounts too, because perf mounts the kernel's tracing files.
    """
    # The process keeps its id through both programs, so an inherited variable cannot match.
    pid = str(os.getpid())
    if os.environ.get("ISOLATED_PID") != pid:
        os.environ["ISOLATED_PID"] = pid
        os.execvp("unshare", ["unshare", "--net", "--mount", sys.executable, *sys.orig_argv[1:], *options])
    run("ip", "link", "set", "lo", "up")


def _environment(variables: Mapping[str, str] | None) -> dict[str, str]:
    """Leaves out this script's GOSSIP_ variables: a developer's GOSSIP_INVITE would make agents join a real cluster.

    Agents run unencrypted and in memory unless they are given a key or a directory. Unlike the corresponding flags,
    the variables also work with earlier releases.
    """
    inherited = {name: value for name, value in os.environ.items() if not name.startswith("GOSSIP_")}
    return {**inherited, "GOSSIP_INSECURE": "1", "GOSSIP_IN_MEMORY": "1", **(variables or {})}
