"""Runs the workload that the argument names, and prints its outcomes as JSON for `outcome.rs`.

The workloads may use only what the packages of both compared versions offer.
"""

import asyncio
import contextlib
import dataclasses
import http.client
import json
import os
import signal
import socket
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from typing import Any

from gossip_mesh import Error, Retry
from gossip_mesh.blocking import Mesh, Task

Outcome = dict[str, object]

HANG_TIMEOUT_SECONDS = 300
# Outlasts the 2 s for which an agent never evicts a new result.
FRESH_SECONDS = 3
# Outlasts the backoff before a first retry.
BACKOFF_SECONDS = 3
# Outlasts the 3 s for which a feed keeps the inbox outside a loop.
WORK_SECONDS = 5


def attempt(call: Callable[[], object]) -> Outcome:
    """Returns the value of a call, or the classes that catch its exception."""
    try:
        return {"exact": repr(call())}
    except Error as error:
        return {"names": [kind.__name__ for kind in type(error).__mro__ if kind not in Exception.__mro__]}


def wait_until(condition: Callable[[], object]) -> None:
    while not condition():
        time.sleep(0.25)


def gossip(*arguments: str) -> subprocess.CompletedProcess[bytes]:
    return subprocess.run([os.environ["GOSSIP_BIN"], *arguments], capture_output=True, check=False)


def http_status(target: str) -> int:
    connection = http.client.HTTPConnection("localhost")
    with socket.socket(socket.AF_UNIX) as connection.sock:
        connection.sock.connect(os.environ["GOSSIP_SOCKET"])
        connection.request("GET", target)
        return connection.getresponse().status


@dataclasses.dataclass
class Order:
    id: int
    data: bytes


def basics(mesh: Mesh) -> dict[str, Outcome]:
    """Ordinary calls and mistakes."""

    @mesh.worker("invert")
    def invert(number: int) -> float:
        return 1 / number

    mesh.set("order", Order(1, b"\xff"))
    mesh.set("text", "a, b,")
    cancelled = mesh.submit("nothing")
    cancelled.cancel()
    return {
        "dataclass": attempt(lambda: mesh.get("order", Order)),
        "text": attempt(lambda: mesh.get("text")),
        "missing_key": attempt(lambda: mesh.get("missing")),
        "read_wrong_type": attempt(lambda: mesh.get("text", int)),
        "increment_text": attempt(lambda: mesh.increment("text")),
        "deleted_counter": attempt(lambda: (mesh.increment("n", 2), mesh.delete("n"), mesh.increment("n"))),
        "idempotency_key": attempt(lambda: [mesh.run(invert, number, idempotency_key="key") for number in (2, 4)]),
        "failed_job": attempt(lambda: mesh.run(invert, 0, retries=0)),
        "cancelled_job": attempt(cancelled.result),
        "no_worker": attempt(lambda: mesh.submit("nothing").result(timeout=0.1)),
        "oversized_input": attempt(lambda: mesh.submit("nothing", "x" * 400_000).is_duplicate),
    }


def count_available(mesh: Mesh, ids: list[str]) -> int:
    count = 0
    for task_id in ids:
        with contextlib.suppress(Error):
            count += bool(mesh.task(task_id).result())
    return count


def full_memory(mesh: Mesh) -> dict[str, Outcome]:
    """Results overflow the task memory, which holds about 14 of 70 kB."""
    rendered: list[int] = []

    @mesh.worker("render")
    def render(size: int) -> str:
        rendered.append(size)
        return "x" * size

    def complete(size: int, key: str | None = None) -> str:
        task = mesh.submit(render, size, idempotency_key=key) if key else mesh.submit(render, size)
        task.result()
        return task.id

    # These two are the oldest and the largest, so every policy evicts them.
    keyed = complete(120_000, "order")
    plain = complete(110_000)
    small = [complete(2_000) for _ in range(5)]
    for _ in range(20):
        complete(70_000)
    time.sleep(FRESH_SECONDS)
    newest = [complete(100_000) for _ in range(2)]
    time.sleep(FRESH_SECONDS)
    newest += [complete(70_000) for _ in range(5)]

    listed = [task["task"] for task in json.loads(gossip("--json", "tasks", "--all").stdout)["tasks"]]
    # A second client has no cached results.
    with Mesh.connect() as reader:
        return {
            "newest_results": {"count": count_available(reader, newest)},
            "small_results": {"count": count_available(reader, small)},
            "lists_evicted_tasks": {"exact": "yes" if keyed in listed or plain in listed else "no"},
            "evicted_result": attempt(lambda: len(reader.task(plain).result())),
            "evicted_keyed_result": attempt(lambda: len(reader.task(keyed).result())),
            "evicted_keyed_status": attempt(lambda: reader.task(keyed).status().state),
            "evicted_keyed_command": {"exact": f"exit {gossip('task', 'result', keyed).returncode}"},
            "evicted_keyed_http": {"exact": str(http_status(f"/v1/tasks/show?task={keyed}"))},
            "resubmission": attempt(lambda: len(reader.run("render", 120_000, idempotency_key="order"))),
            "resubmissions_deduplicated": {"count": 2 - rendered.count(120_000)},
        }


def similar_results(mesh: Mesh) -> dict[str, Outcome]:
    """Older results are followed by a flood of slightly larger ones."""

    @mesh.worker("render")
    def render(size: int) -> str:
        return "x" * size

    def complete(size: int, count: int) -> list[str]:
        ids = []
        for _ in range(count):
            task = mesh.submit(render, size)
            task.result()
            ids.append(task.id)
        time.sleep(FRESH_SECONDS)
        return ids

    older = complete(45_000, 10)
    for _ in range(5):
        complete(70_000, 5)
    with Mesh.connect() as reader:
        return {"older_results": {"count": count_available(reader, older)}}


def serve(mesh: Mesh) -> None:
    """The body of `worker_process`."""

    @mesh.worker("job", slots=16)
    async def job(kind: str) -> str:
        while kind == "blocked" and not os.path.exists("unblock"):
            await asyncio.sleep(0.1)
        if kind == "slow":
            await asyncio.sleep(2)
        if kind.startswith("flaky") and not os.path.exists(kind):
            # The job outlasts a crash that starts with it. Its retry comes after the last crash.
            await asyncio.sleep(2 * BACKOFF_SECONDS)
            os.mkdir(kind)
            raise Retry("a temporary error", after=10 * BACKOFF_SECONDS)
        if kind.startswith("crashing"):
            await asyncio.sleep(BACKOFF_SECONDS if kind == "crashing late" else 0.5)
            os._exit(1)
        return kind

    mesh.serve()


@contextlib.contextmanager
def worker_process() -> Iterator[subprocess.Popen[bytes]]:
    """Starts a worker, and kills it at the end of the block."""
    with subprocess.Popen([sys.executable, "-B", __file__, "serve"]) as process:
        try:
            yield process
        finally:
            process.kill()


def count_running(tasks: list[Task[Any]], min_attempt: int) -> int:
    statuses = [task.status() for task in tasks]
    return sum(status.state == "running" and status.attempt >= min_attempt for status in statuses)


def count_done(tasks: list[Task[Any]]) -> int:
    return sum(task.status().state == "done" for task in tasks)


def have_ended(tasks: list[Task[Any]]) -> bool:
    return all(task.status().has_ended for task in tasks)


def run_with_restarts(tasks: list[Task[Any]]) -> None:
    """Restarts the worker after each crash, until the tasks have ended."""
    while not have_ended(tasks):
        with worker_process() as process:
            wait_until(lambda: process.poll() is not None or have_ended(tasks))


def killed_worker(mesh: Mesh) -> dict[str, Outcome]:
    """A worker is killed once while it runs healthy jobs."""
    tasks = [mesh.submit("job", "blocked", priority=1) for _ in range(8)]
    without_retries = mesh.submit("job", "blocked", priority=1, retries=0)
    with worker_process():
        # This job has a lower priority, so it starts after all the others that can.
        mesh.run("job", "quick")
        wait_until(lambda: count_running([*tasks, without_retries], 1) == len(tasks) + 1)

    with worker_process():
        wait_until(lambda: count_running(tasks, 2))
        mesh.run("job", "quick", delay=BACKOFF_SECONDS)
        parallel = count_running(tasks, 2)
        os.mkdir("unblock")
        wait_until(lambda: have_ended([*tasks, without_retries]))
    return {
        "parallel_retries": {"count": parallel},
        "jobs_completed": {"count": count_done(tasks)},
        "job_without_retries": {"exact": without_retries.status().state},
    }


def crashing_job(mesh: Mesh) -> dict[str, Outcome]:
    """One job crashes the worker on every attempt, and interrupts healthy jobs."""
    crashing = mesh.submit("job", "crashing")
    healthy = [mesh.submit("job", "slow") for _ in range(3)]
    run_with_restarts([crashing, *healthy])
    return {"healthy_jobs_completed": {"count": count_done(healthy)}, "state": {"exact": crashing.status().state}}


def flaky_jobs(mesh: Mesh) -> dict[str, Outcome]:
    """One job crashes the worker on every attempt. The others also fail once, because of a temporary error."""
    crashing = mesh.submit("job", "crashing late")
    flaky = [mesh.submit("job", f"flaky {number}") for number in range(3)]
    run_with_restarts([crashing, *flaky])
    return {"jobs_completed": {"count": count_done(flaky)}}


def slow_consumer(mesh: Mesh) -> dict[str, Outcome]:
    """A loop works on each message for a while, and a second reader tries to take the next one in the meantime."""
    for text in ("first", "second", "last"):
        mesh.send("a", text)
    received = 0
    for message in mesh.inbox():
        if message.value == "last":
            break
        received += 1
        if message.value == "first":
            time.sleep(WORK_SECONDS)
            gossip("inbox", "--count", "1")
    return {"messages_received": {"count": received}}


def main() -> None:
    # KeyboardInterrupt shows where the workload hangs, and stops its worker.
    signal.signal(signal.SIGALRM, signal.default_int_handler)
    signal.alarm(HANG_TIMEOUT_SECONDS)
    os.chdir(os.path.dirname(os.environ["GOSSIP_SOCKET"]))
    workloads = basics, full_memory, similar_results, killed_worker, crashing_job, flaky_jobs, slow_consumer, serve
    programs = {program.__name__: program for program in workloads}
    with Mesh.connect() as mesh:
        print(json.dumps(programs[sys.argv[1]](mesh)))


if __name__ == "__main__":
    main()
