"""16 processes offer 200 functions, and 8 await 5 000 results. Each process may open 256 files.

All jobs must finish, the agent must have under 200 connections, and `status` must answer throughout.
"""

import contextlib
import fcntl
import json
import resource
import subprocess
import sys
import tempfile
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from launcher import Agent, Process, wait_until

WORKERS = 16
WAITERS = 8
RESULTS = 5000
OPEN_FILES = 256
MAX_CONNECTIONS = 200
STATUS_SECONDS = 10
PHASE_SECONDS = 180


def count_connections(agent: Agent) -> int:
    """Counts all sockets of the agent, including its few listeners."""
    count = 0
    for descriptor in Path(f"/proc/{agent.pid}/fd").iterdir():
        with contextlib.suppress(FileNotFoundError):
            count += descriptor.readlink().name.startswith("socket:")
    return count


def observe(binary: str, agent: Agent, socket: Path, end: threading.Event) -> tuple[int, float]:
    """Returns the peak number of connections, and the highest latency of `status`."""
    most = 0
    slowest = 0.0
    while not end.wait(0.1):
        most = max(most, count_connections(agent))
        started = time.monotonic()
        command = [binary, f"--socket={socket}", "--json", "status"]
        status = subprocess.run(command, capture_output=True, timeout=STATUS_SECONDS, check=False)
        assert "members" in json.loads(status.stdout or "{}"), status
        slowest = max(slowest, time.monotonic() - started)
    return most, slowest


def run_jobs(folder: Path, socket: Path) -> None:
    variables = {"GOSSIP_SOCKET": str(socket), "GATE": str(folder / "gate")}
    log = folder / "workers.log"
    with contextlib.ExitStack() as stack, (folder / "gate").open("w") as gate:
        fcntl.flock(gate, fcntl.LOCK_EX)
        command = [sys.executable, "-m", "gossip_mesh", "job_queue.functions", f"--processes={WORKERS}", "--slots=8"]
        stack.enter_context(Process(command, variables=variables, log=log))
        wait_until("the workers are ready", lambda: log.read_text().count("is ready") >= WORKERS, PHASE_SECONDS)

        command = [sys.executable, "-m", "job_queue.waiter", str(RESULTS // WAITERS)]
        waiters = [stack.enter_context(Process(command, variables=variables, pipe_stdout=True)) for _ in range(WAITERS)]
        for waiter in waiters:
            assert waiter.read_line(PHASE_SECONDS) == "waiting\n"

        fcntl.flock(gate, fcntl.LOCK_UN)
        for waiter in waiters:
            assert waiter.read_line(PHASE_SECONDS) == "done\n"
        complaints = [it for it in log.read_text().splitlines() if " INFO " not in it]
        assert not complaints, complaints[:10]


def main(binary: str, folder: Path) -> None:
    socket = folder / "agent.sock"
    end = threading.Event()
    with Agent(binary, "a", "--bind=127.0.0.1:0", socket=socket) as agent, ThreadPoolExecutor() as threads:
        resource.setrlimit(resource.RLIMIT_NOFILE, (OPEN_FILES, OPEN_FILES))
        observing = threads.submit(observe, binary, agent, socket, end)
        try:
            run_jobs(folder, socket)
        finally:
            end.set()
        connections, slowest = observing.result()
        print(f"the agent used {agent.processor_seconds():.1f} s of CPU time")

    print(f"{RESULTS} results, at most {connections} connections, `status` within {slowest:.2f} s")
    assert WORKERS + WAITERS <= connections < MAX_CONNECTIONS


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as place:
        main(sys.argv[1], Path(place))
