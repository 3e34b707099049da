"""A hung job harms no other job of `python -m gossip_mesh`."""

import asyncio

from gossip_mesh._supervisor import MAX_RETIRED

from .support import eventually, soon
from .test_agent import is_running
from .test_command import CommandCase

MODULE = """
import asyncio, atexit, fcntl, os, time
import chores
from gossip_mesh import current_task, worker

def is_first_run():
    with open(__file__ + ".runs", "a") as runs:
        runs.write("x")
        return runs.tell() == 1

@worker(slots=3)
def wait(file: str) -> int:
    return chores.work(file)

@worker
async def block() -> None:
    chores.work("go")

@worker
async def neighbour() -> None:
    if is_first_run():
        print(os.getpid())
        await asyncio.Event().wait()

@worker
def exclusive() -> int:
    with open(__file__, "a") as file:
        fcntl.lockf(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
        if is_first_run():
            # A library that is slow to flush its buffers.
            atexit.register(time.sleep, 0.5)
            chores.work("go")
    return current_task().attempt
"""


class SuccessionTest(CommandCase):
    async def asyncSetUp(self) -> None:
        await super().asyncSetUp()
        (self.folder / "hanging.py").write_text(MODULE)
        self.mesh = await self.member("a")
        self.arguments = ["hanging", "--grace=0", f"--socket={self.mesh.address}"]
        self.workers = await self.command(*self.arguments)

    async def test_healthy_jobs_end_in_a_bounded_number_of_old_processes(self) -> None:
        healthy = {}
        for number in range(MAX_RETIRED + 1):
            await self.logged(self.workers, "is ready")
            await self.has_slots(self.mesh, 6)
            task = await self.mesh.submit("wait", f"end-{number}", retries=0)
            pid = int(await self.line(self.workers))
            healthy[pid] = task
            hung = await self.mesh.submit("wait", "go")
            self.assertEqual(int(await self.line(self.workers)), pid)
            await hung.cancel()

        await self.logged(self.workers, "waits for a successor")
        self.assertEqual(await soon(self.mesh.run("wait")), pid)

        for number, (pid, task) in enumerate(healthy.items()):
            (self.folder / f"end-{number}").touch()
            self.assertEqual(await soon(task.result()), pid)
        await eventually(lambda: asyncio.sleep(0, not any(map(is_running, healthy))))
        self.assertNotIn(await soon(self.mesh.run("wait")), healthy)

    async def test_a_coroutine_behind_a_blocked_loop_starts_again(self) -> None:
        neighbour = await self.mesh.submit("neighbour")
        await self.line(self.workers)
        await self.mesh.submit("block", timeout=0.5, retries=0)
        await soon(neighbour.result())
        self.assertEqual((await neighbour.status()).attempt, 1)

    async def test_a_job_that_a_stop_cuts_short_starts_again_after_its_process_has_ended(self) -> None:
        task = await self.mesh.submit("exclusive")
        await self.line(self.workers)
        await self.logged(await self.command(*self.arguments), "is ready")
        self.workers.terminate()
        self.assertEqual(await soon(task.result()), 1)
