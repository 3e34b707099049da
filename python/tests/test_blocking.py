"""The blocking form."""

import asyncio
import functools
import importlib.util
import os
import signal
import threading
import time
import unittest
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from random import Random
from unittest import mock

import gossip_mesh
from gossip_mesh import AgentUnreachable, Change, InvalidInput, LockLost, Unconfirmed
from gossip_mesh._direct import Direct
from gossip_mesh.blocking import Mesh

from .disturbances import interrupt
from .support import LOOPBACK, PATIENCE, Case, agent_pid, eventually, pause_agent, soon


def has_lost_agent(mesh: Mesh, pid: int) -> bool:
    process = mesh._inner._agent._process if mesh._inner._agent else None
    return not process or process.pid != pid


class BlockingTest(unittest.TestCase):
    def setUp(self) -> None:
        self.mesh = Mesh.join(name="a", bind=LOOPBACK)
        self.addCleanup(self.mesh.close)

    def test_it_has_every_method_of_the_form_for_asyncio(self) -> None:
        self.assertEqual(*({name for name in dir(it) if name[0] != "_"} for it in (Mesh, gossip_mesh.Mesh)))

    def test_a_worker_may_call_the_mesh(self) -> None:
        mesh = self.mesh

        @mesh.worker("spell")
        def spell(key: str) -> Iterator[str]:
            yield from mesh.get(key)

        with mesh.watch() as changes:
            mesh.set("k", "abc")
            self.assertEqual(next(changes), Change("k", "abc"))
        self.assertEqual(["".join(mesh.stream("spell", "k")), mesh.submit("spell", "k").result()], ["abc", "abc"])

    def test_values_are_read_in_the_calling_thread(self) -> None:
        self.mesh.worker("same")(abs)
        values = (threading.get_ident() for _ in range(3))
        self.assertEqual(self.mesh.map("same", values), [threading.get_ident()] * 3)
        with self.mesh.subscribe("t") as messages:
            self.mesh.publish_many("t", (threading.get_ident() for _ in range(1)))
            self.assertEqual(messages.get(PATIENCE).value, threading.get_ident())

    def test_simple_calls_stay_in_the_calling_thread(self) -> None:
        mesh = self.mesh
        with mock.patch("gossip_mesh._inline.wait", side_effect=AssertionError):
            mesh.set("k", b"\xff")
            mesh.publish("t", bytes(2000))
            mesh.send("a", 1)
            with self.assertRaises(InvalidInput):
                mesh.publish("@gossip/t", 1)
            results = [mesh.get("k"), mesh.increment("n", 2), mesh.delete("k"), mesh.delete("k"), mesh.get("k")]
        self.assertEqual(results, [b"\xff", 2, True, False, None])
        mesh.set("large", "x" * 60_000)
        self.assertEqual(mesh.get("large"), "x" * 60_000)

    def test_simple_calls_wait_for_a_restarting_agent(self) -> None:
        self.mesh.get("n")
        pid = agent_pid(self.mesh._inner)
        os.kill(pid, signal.SIGKILL)
        asyncio.run(eventually(lambda: asyncio.sleep(0, has_lost_agent(self.mesh, pid))))
        self.assertEqual(self.mesh.increment("n"), 1)

    def increment_slowly(self, resume: signal.Signals) -> int:
        """Pauses the agent for longer than the shortcut's timeout, and then sends it a signal."""
        self.mesh.get("n")
        pid = agent_pid(self.mesh._inner)
        connection = self.mesh._session._direct._connection
        assert connection

        def receive(size: int) -> bytes:
            try:
                return connection.recv(size)
            except BlockingIOError:
                os.kill(pid, resume)
                raise

        pause_agent(self.mesh._inner)
        with (
            mock.patch.object(Direct, "_connect", return_value=mock.Mock(wraps=connection, recv=receive)),
            mock.patch("gossip_mesh._inline.wait", side_effect=AssertionError("the request was repeated")),
        ):
            return self.mesh.increment("n")

    def test_a_slow_write_takes_effect_once(self) -> None:
        self.assertEqual([self.increment_slowly(signal.SIGCONT), self.mesh.get("n")], [1, 1])

    def test_a_write_whose_connection_breaks_is_not_repeated(self) -> None:
        with self.assertRaises(Unconfirmed):
            self.increment_slowly(signal.SIGKILL)
        self.assertIsNone(self.mesh.get("n"))

    def test_an_interrupted_call_leaves_no_response_for_the_next(self) -> None:
        self.mesh.update({"a": "a", "b": "b"})
        random = Random(1)
        for _ in range(50):
            with Mesh.connect(self.mesh.address) as other:
                self.assertIn(interrupt(random, functools.partial(other.get, "a"), []), ([], ["a"]))
                self.assertEqual(other.get("b"), "b")

    def test_simple_calls_fail_after_the_mesh_is_closed(self) -> None:
        with Mesh.connect(self.mesh.address) as other:
            other.get("k")
        with self.assertRaisesRegex(AgentUnreachable, "closed"):
            other.get("k")

    def test_a_run_that_outlasts_the_shortcut_starts_once(self) -> None:
        runs: list[str] = []
        self.mesh.worker("note")(runs.append)
        with mock.patch("gossip_mesh._direct._MAX_ANSWER", 0):
            self.assertIsNone(self.mesh.run("note", "unanswered", retries=0))
        self.assertIsNone(self.mesh.run("note", "late", delay=0.1, retries=0))
        self.assertIsNone(self.mesh.run("note", "direct", retries=0))
        self.assertEqual(runs, ["unanswered", "late", "direct"])

    def test_a_task_that_waits_for_its_own_slot_is_told_so(self) -> None:
        self.mesh.worker("descend")(lambda depth: depth and self.mesh.run("descend", 0))
        with (
            mock.patch("gossip_mesh._stalls._CHECK_SECONDS", 0.3),
            # The inner task reaches the loop while the outer one is still on the shortcut.
            mock.patch("gossip_mesh._direct._WAIT_MICROSECONDS", 200_000),
            mock.patch("gossip_mesh.mesh._FINISH_SECONDS", 0),
            ThreadPoolExecutor() as threads,
            self.mesh,
            self.assertLogs("gossip_mesh") as logged,
        ):
            threads.submit(self.mesh.run, "descend", 1)
            asyncio.run(eventually(lambda: asyncio.sleep(0, "keeps its own slot" in "".join(logged.output))))

    def lose_lock(self, pause: float) -> None:
        self.mesh.set_committee("a")
        started = time.monotonic()
        with self.assertRaisesRegex(LockLost, "lost 'l'"), self.mesh.lock("l"):
            os.kill(agent_pid(self.mesh._inner), signal.SIGKILL)
            while time.monotonic() - started < PATIENCE:
                time.sleep(pause)
        self.assertLess(time.monotonic() - started, PATIENCE)

    def test_a_lost_lock_wakes_the_main_thread(self) -> None:
        self.lose_lock(PATIENCE)

    def test_a_lost_lock_wakes_a_main_thread_that_missed_the_first_signal(self) -> None:
        senders = iter([lambda *_: None])
        send = signal.pthread_kill
        with mock.patch("signal.pthread_kill", lambda *arguments: next(senders, send)(*arguments)):
            self.lose_lock(PATIENCE)

    def test_a_lost_lock_interrupts_another_thread(self) -> None:
        with ThreadPoolExecutor() as threads:
            threads.submit(self.lose_lock, 0.01).result()


class InterruptTest(Case):
    async def test_ctrl_c_cancels_the_task_that_a_program_waits_for(self) -> None:
        a, started, stopped = await self.member("a"), asyncio.Event(), asyncio.Event()

        @a.worker("hang")
        async def hang(_: str) -> None:
            started.set()
            try:
                await asyncio.Event().wait()
            finally:
                stopped.set()

        program = await self.program("""
            import signal
            from gossip_mesh.blocking import Mesh
            signal.signal(signal.SIGINT, signal.default_int_handler)
            with Mesh.join() as mesh:
                mesh.run("hang")
        """)
        await soon(started.wait())
        program.send_signal(signal.SIGINT)
        await soon(stopped.wait())
        self.assertTrue((await soon(program.communicate()))[1].endswith(b"KeyboardInterrupt\n"))


class OtherLoopTest(Case):
    @unittest.skipUnless(importlib.util.find_spec("gevent"), "needs gevent")
    async def test_it_works_with_the_threads_of_gevent(self) -> None:
        await self.member("a")
        program = await self.program("""
            import gevent.monkey; gevent.monkey.patch_all()
            import asyncio
            from gossip_mesh.blocking import Mesh
            with Mesh.join() as mesh, mesh.executor() as pool:
                mesh.worker("abs")(abs)
                print(mesh.run("abs", -1), mesh.map("abs", [-2]), pool.submit(abs, -3).result())
                mesh.worker("loop")(lambda: repr(asyncio._get_running_loop()))
                print(asyncio._get_running_loop(), asyncio.run(asyncio.sleep(0.001, "own")), mesh.run("loop"))
        """)
        self.assertEqual(await self.line(program), "1 [2] 3")
        self.assertEqual(await self.line(program), "None own None")

    @unittest.skipUnless(importlib.util.find_spec("uvloop"), "needs uvloop")
    async def test_a_fork_under_uvloop_passes_over_closed_connections(self) -> None:
        await self.member("a")
        program = await self.program("""
            import asyncio, os, uvloop
            from gossip_mesh import Mesh
            async def main():
                async with Mesh.join() as mesh:
                    async with Mesh.connect(mesh.address) as closed:
                        closed.worker("abs")(abs)
                        assert await mesh.run("abs", -1) == 1
                    await mesh.members()
                    os.fork() or os._exit(0)
                    os.wait()
            uvloop.run(main())
        """)
        self.assertEqual(((await soon(program.communicate()))[1], program.returncode), (b"", 0))
