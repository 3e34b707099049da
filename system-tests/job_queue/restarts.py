"""Runs the recipe for Django on PostgreSQL while restarting the database, the agent and the workers.

Short jobs arrive all the time, and jobs of 30 s run during each restart. Each job must end as done, and none may run
twice concurrently. Needs `initdb` and `pg_ctl` in PATH.
"""

import contextlib
import itertools
import os
import shutil
import subprocess
import sys
import tempfile
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from gossip_mesh import call
from gossip_mesh.blocking import Mesh, Task
from launcher import Agent, Process, free_ports, wait_until

LONG_SECONDS = 30
SHORT_SECONDS = 0.1
RESULT_SECONDS = 150
# As in the manual. The pauses between the tries must outlast a slow restart of the database.
RETRIES = 5


class Database:
    """A server that listens only on a socket in its own folder."""

    def __init__(self, stack: contextlib.ExitStack) -> None:
        self.folder = stack.enter_context(tempfile.TemporaryDirectory())
        # PostgreSQL refuses to run as root.
        self._user = "nobody" if os.getuid() == 0 else None
        if self._user:
            shutil.chown(self.folder, self._user)

        self._run("initdb", "--username=shop", "--auth=trust", "--no-sync", "--no-locale", "--encoding=UTF8")
        self.control("start")
        stack.callback(self.control, "stop")

    def control(self, action: str) -> None:
        self._run("pg_ctl", action, "--mode=fast", "--log=log", f"--options=-h '' -p 5432 -k {self.folder}")

    def _run(self, *command: str) -> None:
        subprocess.run(
            [*command, "--pgdata=data"], cwd=self.folder, user=self._user, stdout=subprocess.DEVNULL, check=True
        )


class Shop:
    def __init__(self, binary: str, folder: Path, stack: contextlib.ExitStack) -> None:
        self._binary = binary
        self._folder = folder
        self._stack = stack
        self._socket = folder / "agent.sock"
        (self._port,) = free_ports(1)
        self._numbers = itertools.count()
        self.tasks: dict[int, Task[int]] = {}

        self.database = Database(stack)
        self.start_agent()
        stack.callback(lambda: self.agent.stop())
        self.workers = self.start_workers()
        self.mesh = stack.enter_context(Mesh.connect(self._socket))
        self.mesh.submit("create_table").result(timeout=RESULT_SECONDS)

    def start_agent(self) -> None:
        options = [f"--bind=127.0.0.1:{self._port}", f"--data-dir={self._folder / 'data'}"]
        self.agent: Agent = Agent(self._binary, "a", *options, socket=self._socket)

    def start_workers(self) -> Process:
        variables = {
            "GOSSIP_SOCKET": str(self._socket),
            "DJANGO_SETTINGS_MODULE": "job_queue.settings",
            "DATABASE_FOLDER": self.database.folder,
            "RUNS_FOLDER": str(self._folder),
        }
        command = [
            sys.executable,
            "-m",
            "gossip_mesh",
            "django_setup",
            "job_queue.django_jobs",
            "--processes=2",
            "--grace=5",
        ]
        return self._stack.enter_context(Process(command, variables=variables, log=self._folder / "workers.log"))

    def order(self, seconds: float) -> list[int]:
        """Submits one plain job and one coroutine, and returns their numbers."""
        skills = {next(self._numbers): skill for skill in ("ship", "ship_async")}
        for number, skill in skills.items():
            self.tasks[number] = self.mesh.submit(call(skill, number, seconds), retries=RETRIES)
        return list(skills)

    def keep_ordering(self, end: threading.Event) -> None:
        while not end.wait(0.2):
            self.order(SHORT_SECONDS)

    def start_long_jobs(self) -> list[int]:
        numbers = self.order(LONG_SECONDS)
        wait_until("the long jobs run", lambda: all(map(self.runs, numbers)), RESULT_SECONDS)
        self.await_done(self.order(SHORT_SECONDS))
        return numbers

    def runs(self, number: int) -> list[str]:
        path = self._folder / str(number)
        return path.read_text().split() if path.exists() else []

    def await_done(self, numbers: list[int]) -> None:
        for number in numbers:
            assert self.tasks[number].result(timeout=RESULT_SECONDS) == number


def restart_all(shop: Shop) -> None:
    shop.start_long_jobs()
    print("restarting the database", flush=True)
    shop.database.control("restart")

    adopted = shop.start_long_jobs()
    print("restarting the agent", flush=True)
    shop.agent.stop()
    shop.start_agent()

    adopted += shop.start_long_jobs()
    print("killing the agent", flush=True)
    shop.agent.kill()
    shop.start_agent()
    shop.await_done(adopted)
    repeated = {number: runs for number in adopted if (runs := shop.runs(number)) != ["alone"]}
    assert not repeated, f"these jobs ran again after the agent restarted: {repeated}"

    shop.start_long_jobs()
    print("replacing the workers", flush=True)
    shop.start_workers()
    assert shop.workers.stop() == 0


def main(binary: str, folder: Path) -> None:
    end = threading.Event()
    with contextlib.ExitStack() as stack, ThreadPoolExecutor() as threads:
        shop = Shop(binary, folder, stack)
        ordering = threads.submit(shop.keep_ordering, end)
        try:
            restart_all(shop)
        finally:
            end.set()
        ordering.result()

        shop.await_done(list(shop.tasks))
        assert shop.mesh.submit("count_shipped").result(timeout=RESULT_SECONDS) == len(shop.tasks)
        overlaps = [number for number in shop.tasks if "twice" in shop.runs(number)]
        assert not overlaps, f"these jobs ran twice concurrently: {overlaps}"
        print(f"{len(shop.tasks)} jobs are done, in {sum(len(shop.runs(it)) for it in shop.tasks)} runs")


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as place:
        log = Path(place, "workers.log")
        log.touch()
        try:
            main(sys.argv[1], Path(place))
        except Exception:
            print(f"the end of the workers' log:\n{log.read_text()[-6000:]}", file=sys.stderr)
            raise
