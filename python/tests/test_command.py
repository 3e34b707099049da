"""`python -m gossip_mesh`."""

import asyncio
import os
import signal
import unittest
from unittest import mock

from gossip_mesh import TaskFailed

from .support import LOOPBACK, Case, eventually, soon
from .test_agent import is_running

MODULE = """
import os, pathlib, re, signal, time
from gossip_mesh import worker

@worker
def work(order: str) -> int:
    # One write, since `print` makes two, and another process may write between them.
    os.write(1, f"{os.getpid()}{os.linesep}".encode())
    if order == "crash":
        os.kill(os.getpid(), signal.SIGKILL)
    if order == "hold the interpreter":
        re.fullmatch("(a+)+", "a" * 100 + "!")
    while order and not pathlib.Path(__file__).with_name(order).exists():
        time.sleep(0.01)
    return os.getpid()
"""

# The first process that imports it never gets ready.
LATE_MODULE = """
import asyncio, pathlib
from gossip_mesh import Mesh, worker

mark = pathlib.Path(__file__).with_name("started")
if not mark.exists():
    mark.touch()
    Mesh._seated = lambda _: asyncio.Event().wait()

@worker
def other() -> None: ...
"""


UNRULY_MODULE = """
import logging.config, os, signal, subprocess
from gossip_mesh import worker

@worker
def fail() -> None:
    handlers = {"all": {"class": "logging.StreamHandler"}}
    logging.config.dictConfig({"version": 1, "handlers": handlers, "root": {"handlers": ["all"]}})
    raise KeyError("no-such-customer")

@worker
def spawn(is_daemon: bool) -> int:
    return subprocess.Popen(["sleep", "600"], start_new_session=True, env={} if is_daemon else None).pid

@worker
def crash() -> None:
    os.kill(os.getpid(), signal.SIGKILL)
"""


class CommandCase(Case):
    async def command(self, *args: str) -> asyncio.subprocess.Process:
        (self.folder / "chores.py").write_text(MODULE)
        path = os.pathsep.join(filter(None, [str(self.folder), os.environ.get("PYTHONPATH")]))
        with mock.patch.dict(os.environ, PYTHONPATH=path, PYTHONUNBUFFERED="1"):
            command = await self.python("-m", "gossip_mesh", *args)
        self.addCleanup((self.folder / "go").touch)
        return command

    async def logged(self, command: asyncio.subprocess.Process, words: str) -> None:
        """Reads the log up to these words."""
        assert command.stderr
        await soon(command.stderr.readuntil(words.encode()))


class CommandTest(CommandCase):
    async def test_processes_share_an_agent_and_stop_gently(self) -> None:
        a = await self.member("a")
        command = await self.command("chores", "--processes=2", "--name=w", f"--bind={LOOPBACK}")
        tasks = [await a.submit("work", "go", retries=0) for _ in range(2)]
        pids = {int(await self.line(command)) for _ in tasks}
        command.terminate()
        await self.has_slots(a, 0)
        (self.folder / "go").touch()
        self.assertEqual({(await soon(it.result()), it.worker) for it in tasks}, {(pid, "w") for pid in pids})
        self.assertEqual((len(pids), await soon(command.wait())), (2, 0))

    async def test_a_process_that_crashes_or_hangs_is_replaced(self) -> None:
        a = await self.member("a")
        await self.command("chores", "--grace=0", f"--socket={a.address}")
        pids = {await soon(a.run("work"))}
        for order in ("crash", "go", "hold the interpreter"):
            with self.assertRaises(TaskFailed):
                await soon(a.run("work", order, retries=0, timeout=0.5))
            pids.add(await soon(a.run("work")))
        self.assertEqual(len(pids), 4)

    async def test_a_task_that_kills_the_first_process_before_it_is_ready_is_no_failed_start(self) -> None:
        a = await self.member("a")
        (self.folder / "late.py").write_text(LATE_MODULE)
        crash = await a.submit("work", "crash", retries=0)
        await self.command("chores", "late", f"--socket={a.address}")
        with self.assertRaises(TaskFailed):
            await soon(crash.result())
        self.assertTrue(is_running(await soon(a.run("work"))))

    async def test_a_second_signal_kills_the_processes(self) -> None:
        a = await self.member("a")
        command = await self.command("chores", "--grace=3600", f"--socket={a.address}")
        await a.submit("work", "go")
        pid = int(await self.line(command))
        command.send_signal(signal.SIGINT)
        await self.has_slots(a, 0)
        command.send_signal(signal.SIGINT)
        await soon(command.wait())
        self.assertFalse(is_running(pid))

    async def test_the_processes_end_with_a_killed_command(self) -> None:
        a = await self.member("a")
        command = await self.command("chores", f"--socket={a.address}")
        pid = await soon(a.run("work"))
        command.kill()
        await eventually(lambda: asyncio.sleep(0, not is_running(pid)))

    async def test_a_failure_is_logged_after_the_loggers_were_disabled(self) -> None:
        a = await self.member("a")
        (self.folder / "unruly.py").write_text(UNRULY_MODULE)
        command = await self.command("unruly", f"--socket={a.address}")
        await a.submit("fail", retries=0)
        await self.logged(command, "no-such-customer")

    @unittest.skipUnless(os.path.exists("/proc/self/environ"), "needs /proc")
    async def test_a_crash_ends_programs_in_other_sessions(self) -> None:
        a = await self.member("a")
        (self.folder / "unruly.py").write_text(UNRULY_MODULE)
        command = await self.command("unruly", f"--socket={a.address}")
        child, daemon = [await soon(a.run("spawn", it)) for it in (False, True)]
        try:
            await a.submit("crash", retries=0)
            await self.logged(command, "starting a replacement")
            await eventually(lambda: asyncio.sleep(0, not is_running(child)))
            self.assertTrue(is_running(daemon))
        finally:
            for pid in filter(is_running, (child, daemon)):
                os.kill(pid, signal.SIGKILL)

    async def test_a_failed_start_says_why(self) -> None:
        a = await self.member("a")
        mistakes = {"chores.py": "no module chores.py", "json": "declares no worker", "--name=w": "no effect"}
        for mistake, words in mistakes.items():
            command = await self.command("chores", mistake, f"--socket={a.address}")
            self.assertIn(words, (await soon(command.communicate()))[1].decode())
            self.assertEqual(command.returncode, 2 if mistake.startswith("-") else 1)
