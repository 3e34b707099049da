"""The example with FastAPI, under gunicorn and through restarts."""

import asyncio
import contextlib
import http.client
import importlib.util
import json
import os
import signal
import socket
import sys
import time
import unittest
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from .support import LONG, Case

EXAMPLES = Path(__file__).parents[1] / "examples"
HAS_SERVER = all(importlib.util.find_spec(it) for it in ("fastapi", "gunicorn", "uvicorn_worker"))
JOBS = 5000
# The time for all of one test.
SECONDS = 900


class Service:
    """A command in the folder of the examples."""

    def __init__(self, args: list[str], environment: dict[str, str], log: Path, descriptors: list[int]) -> None:
        self._args = args
        self._environment = os.environ | environment
        self._log = log
        self._descriptors = descriptors

    async def start(self) -> None:
        with self._log.open("a") as log:
            self._process = await asyncio.create_subprocess_exec(
                *[sys.executable, "-m", *self._args],
                cwd=EXAMPLES,
                env=self._environment,
                stdout=log,
                stderr=log,
                pass_fds=self._descriptors,
            )

    async def stop(self, number: int = signal.SIGTERM) -> None:
        with contextlib.suppress(ProcessLookupError):
            self._process.send_signal(number)
        await self._process.wait()


@unittest.skipUnless(LONG, "long")
@unittest.skipUnless(HAS_SERVER, "needs fastapi, gunicorn and uvicorn-worker")
class WebTest(Case):
    def request(self, path: str, body: object = None, key: str = "") -> tuple[int, Any]:
        """Repeats a request that a restart has cut off. Any answer counts."""
        headers = {"Content-Type": "application/json", "Idempotency-Key": key}
        while time.monotonic() < self.deadline:
            connection = http.client.HTTPConnection("127.0.0.1", self.port, timeout=120)
            with contextlib.closing(connection), contextlib.suppress(ConnectionError):
                connection.request("POST" if body else "GET", path, json.dumps(body) if body else None, headers)
                answer = connection.getresponse()
                text = answer.read()
                return answer.status, json.loads(text) if answer.status < 500 else text
        raise TimeoutError(path)

    def order(self, number: int) -> str:
        status, job = self.request("/invoices", {"customer": f"c{number}", "prices": [number, "0.5"]}, f"k{number}")
        self.assertEqual(status, 202, job)
        return str(job["id"])

    def total(self, id: str) -> str:
        while (answer := self.request(f"/invoices/{id}"))[0] == 200 and answer[1]["state"] in ("waiting", "running"):
            time.sleep(0.1)
        return str(answer[1]["invoice"]["total"] if answer[0] == 200 and answer[1]["invoice"] else answer)

    async def service(self, args: list[str], environment: dict[str, str], *descriptors: int) -> Service:
        service = Service(args, environment | {"HOME": str(self.folder)}, self.folder / "log", list(descriptors))
        await service.start()
        self.addAsyncCleanup(service.stop)
        return service

    async def serve_jobs(self, web_environment: dict[str, str]) -> None:
        # As under socket activation, the port stays open while the server restarts.
        listener = socket.create_server(("127.0.0.1", 0))
        self.addCleanup(listener.close)
        self.port = listener.getsockname()[1]
        self.deadline = time.monotonic() + SECONDS
        server = ["gunicorn", "web:app", "--workers=4", "--worker-class=uvicorn_worker.UvicornWorker"]
        web = await self.service([*server, f"--bind=fd://{listener.fileno()}"], web_environment, listener.fileno())
        workers = await self.service(["gossip_mesh", "jobs", "--processes=2"], {"GOSSIP_INVITE": self.invite})
        clients = ThreadPoolExecutor(8)
        self.addCleanup(clients.shutdown, wait=False, cancel_futures=True)
        self.addCleanup(setattr, self, "deadline", 0)

        restarts = [(web, signal.SIGTERM), (workers, signal.SIGTERM)] * 3
        restarts[3] = (workers, signal.SIGKILL)
        orders: list[asyncio.Future[str]] = []
        share = JOBS // (len(restarts) + 1)
        loop = asyncio.get_running_loop()
        for service, number in restarts:
            # Each restart falls into the middle of a share of the orders.
            orders += [loop.run_in_executor(clients, self.order, len(orders) + it) for it in range(share)]
            await orders[-share // 2]
            await service.stop(number)
            await service.start()
        orders += [loop.run_in_executor(clients, self.order, it) for it in range(len(orders), JOBS)]
        ids = await asyncio.gather(*orders)
        totals = await asyncio.gather(*(loop.run_in_executor(clients, self.total, it) for it in ids))
        wrong = [total for number, total in enumerate(totals) if total != f"{number}.5"]
        self.assertFalse(wrong[:5], f"{len(wrong)} jobs are wrong\n{(self.folder / 'log').read_text()[-6000:]}")
        self.assertEqual(len(set(ids)), JOBS)

    async def test_web_processes_with_one_lasting_agent_lose_no_job(self) -> None:
        host = await self.member("host", args=[], data_dir=self.folder / "data")
        await self.serve_jobs({"GOSSIP_SOCKET": host.address})

    async def test_web_processes_with_agents_of_their_own_lose_no_job(self) -> None:
        await self.member("contact", args=[])
        await self.serve_jobs({"GOSSIP_INVITE": self.invite})
