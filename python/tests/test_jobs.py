"""Tasks by id, backlogs, and waits that say why."""

import asyncio
import logging
import os
import signal
import unittest
from unittest import mock

from gossip_mesh import Busy, Conflict, Error, Fail, NotFound, Retry, TaskFailed, WaitTimeout, call, current_task
from gossip_mesh._connection import Connection
from gossip_mesh.errors import from_agent

from .support import HAS_PROC, LONG, PATIENCE, Case, agent_pid, eventually, soon


class JobTest(Case):
    async def test_any_member_finds_a_task_by_its_id(self) -> None:
        a, b = await self.pair()
        gate = self.gate()

        @a.worker("slow")
        def slow() -> tuple[str, int]:
            current_task().progress("half")
            gate.wait()
            return current_task().id, current_task().attempt

        async def is_half_done() -> bool:
            return (await task.status()).progress == "half"

        task = await a.submit("slow")
        await eventually(is_half_done)
        found = b.task(task.id)
        with self.assertRaisesRegex(WaitTimeout, "has not ended in 0 s"):
            await found.result(timeout=0)
        gate.set()
        self.assertEqual(await found.result(timeout=PATIENCE), (task.id, 1))
        status = await found.status()
        self.assertEqual((status.state, status.skill, status.worker, status.attempt), ("done", "slow", "a", 1))
        with self.assertRaises(NotFound):
            await soon(b.task("nonsense").result())
        self.assertRaisesRegex(Error, "no task runs here", current_task)

    async def test_an_idempotency_key_gives_the_same_task_and_a_delay_holds_it_back(self) -> None:
        a = await self.member("a")
        a.worker("upper")(str.upper)
        first, second = [await a.submit("upper", it, idempotency_key="k", delay=3600) for it in "aa"]
        self.assertEqual(await soon(a.run("upper", "c", delay=0.01)), "C")
        self.assertEqual((first.id, (await first.status()).state), (second.id, "waiting"))
        self.assertEqual((first.is_duplicate, second.is_duplicate), (False, True))
        with self.assertRaises(Conflict):
            await soon(a.submit("lower", "a", idempotency_key="k"))
        with self.assertRaisesRegex(Conflict, first.id):
            await soon(a.run("upper", "b", idempotency_key="k"))
        await soon(second.cancel())
        self.assertEqual((await first.status()).state, "cancelled")

    async def test_a_worker_asks_for_a_later_try_or_for_none(self) -> None:
        a = await self.member("a")

        @a.worker("steer")
        def steer(how: str) -> object:
            if how == "unsendable":
                return object()
            raise Retry(after=3600) if how == "later" else Fail("never")

        async def pauses() -> bool:
            return "asked for a later try" in ((await later.status()).why or "")

        later = await a.submit("steer", "later")
        await eventually(pauses)
        for how, words in ("none", "Fail: never"), ("unsendable", "cannot send"):
            task = await a.submit("steer", how)
            with self.assertRaisesRegex(TaskFailed, words):
                await soon(task.result())
            self.assertEqual((await task.status()).attempt, 1)

    async def test_a_backlog_holds_no_connection_and_stops_no_other_task(self) -> None:
        with mock.patch("gossip_mesh._submitter._MAX_STREAMS", 2):
            a = await self.member("a")
        a.worker("upper")(str.upper)
        tasks = [await soon(a.submit("later", number)) for number in range(10)]
        self.assertLessEqual(len(a.api._used), 1)
        results = asyncio.gather(*(it.result() for it in tasks))
        await eventually(lambda: asyncio.sleep(0, not a._submitter._free_streams))
        self.assertEqual(await soon(a.run("upper", "a")), "A")
        a.worker("later")(abs)
        self.assertEqual(await soon(results), list(range(10)))

    async def test_submit_gives_up_when_the_agent_stays_full(self) -> None:
        (self.folder / "local.toml").write_text("[tasks]\nmax_tasks = 1\n")
        a = await self.member("a")
        await a.submit("later")
        a.api.patience = 0
        with self.assertRaisesRegex(Busy, "max_tasks"):
            await soon(a.submit("later"))

    async def test_an_awaited_task_is_submitted_anew_to_an_agent_that_has_lost_it(self) -> None:
        a = await self.member("a")
        task = await a.submit("upper", "a")
        os.kill(agent_pid(a), signal.SIGKILL)
        a.worker("upper")(str.upper)
        self.assertEqual(await soon(task.result()), "A")

    async def test_a_failure_that_nobody_awaits_is_logged(self) -> None:
        a = await self.member("a")
        a.worker("divide")(lambda number: 1 / number)
        with self.assertLogs("gossip_mesh", logging.WARNING) as logged:
            await a.submit("divide", 0)
            await eventually(lambda: asyncio.sleep(0, "ZeroDivisionError" in "".join(logged.output)))

    async def test_a_wait_without_hope_says_why(self) -> None:
        a = await self.member("a")

        @a.worker("descend")
        async def descend() -> None:
            await a.run("descend")

        reasons = ['no live member can "mistyped"', '"descend" is busy; a running task waits for it']
        with mock.patch("gossip_mesh._stalls._CHECK_SECONDS", 0.01), self.assertLogs("gossip_mesh") as logged:
            calls = [asyncio.create_task(a.run("delayed", delay=3600))]
            calls += [asyncio.create_task(a.run(skill)) for skill in ("mistyped", "descend")]
            await eventually(lambda: asyncio.sleep(0, all(it in "".join(logged.output) for it in reasons)))
        self.assertNotIn("delayed", "".join(logged.output))
        with mock.patch("gossip_mesh.mesh._FINISH_SECONDS", 0):
            await a.close()
        await asyncio.gather(*calls, return_exceptions=True)

    async def test_another_event_loop_gets_an_error(self) -> None:
        a = await self.member("a")
        with self.assertRaisesRegex(Error, "another event loop"):
            await soon(asyncio.to_thread(asyncio.run, a.submit("upper")))

    async def test_a_read_of_a_feed_may_time_out(self) -> None:
        a = await self.member("a")
        async with a.subscribe("news") as messages:
            with self.assertRaises(WaitTimeout):
                await messages.get(0)
            await a.publish("news", (1, 2))
            self.assertEqual((await messages.get(PATIENCE)).read(list[int]), [1, 2])

    @unittest.skipUnless(LONG, "long")
    @unittest.skipUnless(HAS_PROC, "needs /proc")
    async def test_map_over_large_inputs_needs_little_memory(self) -> None:
        a = await self.member("a")
        a.worker("size", slots=4)(len)
        source = r"""
            import os, re
            from gossip_mesh.blocking import Mesh
            with Mesh.join() as mesh:
                sizes = mesh.map("size", (os.urandom(500_000) for _ in range(1000)))
            print(set(sizes), re.search(r"VmHWM:\s*(\d+)", open("/proc/self/status").read())[1])
        """
        output, errors = await asyncio.wait_for((await self.program(source)).communicate(), 600)
        self.assertRegex(output.decode(), r"^\{500000\} ", errors.decode())
        print(f"map over 1 000 inputs of 500 kB: {int(output.split()[1]) // 1000} MB")
        self.assertLess(int(output.split()[1]) * 1024, 300e6)

    async def test_map_reads_no_further_than_its_window_of_bytes(self) -> None:
        a = await self.member("a")
        values = iter(["x" * 100] * 10)

        async def has_tasks() -> bool:
            return bool((await a.api.call("GET /v1/tasks"))["tasks"])

        with mock.patch("gossip_mesh._batch._MAX_BYTES", 300):
            mapping = asyncio.create_task(a.map("size", values))
            await eventually(has_tasks)
            self.assertGreaterEqual(len(list(values)), 7)
            a.worker("size")(len)
            self.assertEqual(set(await soon(mapping)), {100})

    async def test_a_job_that_an_old_worker_cannot_read_goes_to_a_new_one(self) -> None:
        old, new = await self.pair()

        @old.worker("mail")
        def mail(to: str) -> str:
            return "old"

        @new.worker("mail")
        def translated_mail(to: str, language: str = "en") -> str:
            return language

        await self.has_slots(old, 2)
        self.assertEqual(await soon(old.run(call("mail", "a", language="de"))), "de")

    async def test_a_function_that_forgets_its_bytes_fails(self) -> None:
        a = await self.member("a")

        @a.worker("draw")
        def draw(page: int) -> bytes:
            return None  # type: ignore[return-value]

        with self.assertRaisesRegex(TaskFailed, "should return bytes"):
            await soon(a.run(draw, 1))

    async def test_a_worker_waits_for_an_agent_that_is_leaving(self) -> None:
        a = await self.member("a")
        refusal = {"error": "this node is leaving the cluster", "exit": 1, "kind": "leaving"}
        send = Connection.send
        refused: list[bytes] = []

        async def refuse_once(connection: Connection, request: bytes) -> None:
            if request.startswith(b"POST /v1/tasks/work") and not refused:
                refused.append(request)
                raise from_agent(refusal)
            await send(connection, request)

        with mock.patch.object(Connection, "send", refuse_once):
            a.worker("upper")(str.upper)
            self.assertEqual((await soon(a.run("upper", "a")), len(refused)), ("A", 1))
