"""Workers, results, streams, the executor and trust."""

import asyncio
import concurrent.futures
import contextlib
import io
import os
from collections.abc import AsyncIterator, Iterator
from typing import Any
from unittest import mock

from gossip_mesh import AgentUnreachable, InvalidInput, TaskFailed, Unconfirmed
from gossip_mesh._submitter import Submitter

from .support import LONG, PATIENCE, Case, eventually, soon, take


def power(base: int, exponent: int = 2) -> int:
    return int(base**exponent)


def reverse(data: bytes) -> bytes:
    return data[::-1]


class TaskTest(Case):
    async def test_submit_raises_if_the_task_was_not_replicated(self) -> None:
        a = await self.member("a")
        a.worker("reverse")(reverse)
        accept = Submitter._accept

        def accept_with(**fields: str) -> Any:
            """A real replication timeout takes 20 s."""
            return mock.patch.object(Submitter, "_accept", lambda it, ticket, line: accept(it, ticket, line | fields))

        with accept_with(error="replication timed out", kind="task_not_safe"):
            with self.assertRaisesRegex(Unconfirmed, "replication timed out") as raised:
                await soon(a.submit("reverse", b"ab"))
            # A result makes the replicas unnecessary.
            self.assertEqual(await soon(a.run("reverse", b"cd")), "dc")
        self.assertEqual(raised.exception.kind, "task_not_safe")
        self.assertEqual(await soon(a.task(raised.exception.task).result()), "ba")

        with accept_with(warning="too few members are available"):
            await soon(a.submit("reverse", b"ef"))

    async def test_a_task_runs_on_the_member_with_the_skill(self) -> None:
        a, b = await self.pair()
        b.worker("reverse")(reverse)

        @b.worker("keys")
        async def keys(value: dict[str, int]) -> list[str]:
            return sorted(value)

        task = await a.submit("keys", '{"y": 1, "x": 2}')
        self.assertEqual((await soon(task.result()), task.worker), (["x", "y"], "b"))
        large = os.urandom(500_000)
        self.assertEqual(await soon(a.run("reverse", large, bytes)), large[::-1])

    async def test_an_exception_reaches_the_submitter_with_its_traceback(self) -> None:
        a, b = await self.pair()

        @b.worker("fail")
        def fail_deep(text: str) -> None:
            raise KeyError(text)

        with self.assertRaises(TaskFailed) as caught:
            await soon(a.run("fail", "why", retries=0))
        self.assertEqual((caught.exception.state, caught.exception.worker), ("failed", "b"))
        self.assertRegex(str(caught.exception), r"(?s)at b: KeyError: 'why'.*Traceback.*in fail_deep\n +raise KeyError")
        self.assertNotIn("_worker.py", str(caught.exception))

    async def test_map_keeps_the_order_and_draws_its_progress(self) -> None:
        a, b = await self.pair()
        b.worker("power", slots=8)(power)
        with contextlib.redirect_stderr(io.StringIO()) as drawn:
            self.assertEqual(await soon(a.map("power", range(100), progress=True)), [n * n for n in range(100)])
        self.assertIn("#] 100/100", drawn.getvalue())
        self.assertEqual(await a.map("power", []), [])
        good, bad = await soon(a.map("power", iter([3, "x"]), return_exceptions=True, retries=0))
        self.assertEqual((good, type(bad)), (9, TaskFailed))

    async def test_a_refused_task_does_not_take_others_with_it(self) -> None:
        (self.folder / "local.toml").write_text("[tasks]\nmax_tasks = 20\n")
        a = await self.member("a")
        a.worker("power", slots=8)(power)
        calls = a.run("no skill!", 1), a.map("power", range(50))
        refused, results = await soon(asyncio.gather(*calls, return_exceptions=True))
        self.assertEqual((type(refused), results), (InvalidInput, [n * n for n in range(50)]))
        others = a.run("power", 2, priority=-1), a.run("\ud800"), a.run("power", 3)
        *invalid, result = await soon(asyncio.gather(*others, return_exceptions=True))
        self.assertEqual(([type(it) for it in invalid], result), ([InvalidInput] * 2, 9))

    async def test_cancelling_a_call_stops_the_worker_and_closing_ends_the_wait(self) -> None:
        a, b = await self.pair()
        states: asyncio.Queue[str] = asyncio.Queue()

        @b.worker("hang")
        async def hang(_: str) -> None:
            states.put_nowait("started")
            try:
                await asyncio.Event().wait()
            finally:
                states.put_nowait("stopped")

        call = asyncio.create_task(a.run("hang"))
        self.assertEqual(await soon(states.get()), "started")
        call.cancel()
        self.assertEqual(await soon(states.get()), "stopped")
        with self.assertRaisesRegex(TaskFailed, "Timeout|time"):
            await soon(a.run("hang", timeout=0.05, retries=0))
        task = await a.submit("nobody")
        await a.close()
        with self.assertRaises(AgentUnreachable):
            await soon(task.result())

    @mock.patch("gossip_mesh.mesh._FINISH_SECONDS", PATIENCE)
    async def test_closing_lets_running_work_end_and_takes_no_more(self) -> None:
        a, b = await self.pair()
        started: asyncio.Queue[str] = asyncio.Queue()
        go_on = asyncio.Event()

        @b.handler("slow")
        @b.worker("slow", slots=2)
        async def slow(text: str) -> str:
            started.put_nowait(text)
            await go_on.wait()
            return text

        async def has_no_slots() -> bool:
            return all(it["slots"] == 0 for it in (await a.api.call("GET /v1/tasks/workers"))["workers"])

        task = await a.submit("slow", "task", retries=0)
        await soon(started.get())
        query = asyncio.create_task(a.query("slow", "query", tags={"role": "b"}, timeout=PATIENCE))
        await soon(started.get())
        closing = asyncio.create_task(b.close())
        await eventually(has_no_slots)
        go_on.set()
        await soon(closing)
        self.assertEqual(await soon(task.result()), "task")
        self.assertEqual([(it.value, it.error) for it in await soon(query)], [("query", None)])

    async def test_closing_stops_a_task_that_does_not_end_and_says_so(self) -> None:
        mesh = await self.member("a")
        started = asyncio.Event()

        @mesh.worker("hang")
        async def hang(_: str) -> None:
            started.set()
            await asyncio.Event().wait()

        await mesh.submit("hang")
        await soon(started.wait())
        with mock.patch("gossip_mesh.mesh._FINISH_SECONDS", 0.1), self.assertLogs("gossip_mesh") as logged:
            await soon(mesh.close())
        self.assertIn("stops 1 running tasks", logged.output[0])

    async def test_parts_of_a_result_arrive_before_its_end(self) -> None:
        a, b = await self.pair()
        go_on = asyncio.Event()

        @b.worker("words")
        async def words(text: str) -> AsyncIterator[str]:
            yield text
            await go_on.wait()
            yield " wörld"

        @b.worker("count")
        def count(end: int) -> Iterator[dict[str, int]]:
            yield from ({"n": n} for n in range(end))

        parts = a.stream("words", "hello")
        self.assertEqual(await take(parts), "hello")
        go_on.set()
        self.assertEqual("".join([part async for part in parts]), " wörld")
        self.assertEqual([it async for it in a.stream("count", 3, dict)], [{"n": 0}, {"n": 1}, {"n": 2}])

    async def test_a_stream_fails_if_another_try_gives_other_output(self) -> None:
        a, seen, tries = await self.member("a"), asyncio.Event(), iter(["first", "second"])

        @a.worker("moody")
        async def moody(_: str) -> AsyncIterator[str]:
            word = next(tries)
            yield word
            if word == "first":
                await seen.wait()
                raise OSError

        parts = a.stream("moody")
        self.assertEqual(await take(parts), "first")
        seen.set()
        with self.assertRaisesRegex(TaskFailed, "ran again"):
            await take(parts)

    async def test_an_executor_runs_functions_by_their_names(self) -> None:
        a, b = await self.pair()
        b.worker("power", slots=2)(power)
        b.worker("reverse")(reverse)

        def existing_code() -> None:
            with a.executor() as pool:
                self.assertEqual(list(pool.map(power, [2, 3], [3, 2])), [8, 9])
                futures = [pool.submit(power, 2, exponent=5), pool.submit("power", 4)]
                self.assertEqual([it.result() for it in futures], [32, 16])
                self.assertEqual(pool.submit(reverse, b"abc").result(), b"cba")
                self.assertRaisesRegex(InvalidInput, "code is never sent", pool.submit, lambda: 0)
                waiting: concurrent.futures.Future[int] = pool.submit("nobody")
                self.assertTrue(waiting.cancel())
                self.assertEqual(concurrent.futures.wait([waiting]).done, {waiting})
            self.assertRaises(RuntimeError, pool.submit, power, 1)

        await soon(asyncio.to_thread(existing_code))

    async def test_a_bad_rating_lowers_the_trust_in_the_worker(self) -> None:
        a, b = await self.pair()
        b.worker("power")(power)
        task = await a.submit("power", 3, tags={"role": "b"}, key="k", min_trust=0.1)
        await soon(task.result())
        before = (await a.trust())["b"]
        await task.rate(good=False)
        self.assertLess((await a.trust())["b"], before)

    async def test_each_result_arrives_once_although_a_worker_is_killed(self) -> None:
        a, count = await self.member("a"), 1000 if LONG else 100
        source = """
            import os, time
            from gossip_mesh.blocking import Mesh
            with Mesh.join() as mesh:
                @mesh.worker("echo", slots=4)
                def echo(number: int) -> list[int]:
                    print(number)
                    time.sleep(0.02)
                    return [number, os.getpid()]
                mesh.serve()
        """
        victim, survivor = await self.program(source), await self.program(source)

        async def both_work() -> bool:
            return len(await a.members(skill="echo")) == 2

        await eventually(both_work)
        mapping = asyncio.create_task(a.map("echo", range(count)))
        for _ in range(count // 5):
            await self.line(victim)
        victim.kill()
        numbers, pids = zip(*await soon(mapping), strict=True)
        self.assertEqual((numbers, set(pids)), (tuple(range(count)), {victim.pid, survivor.pid}))
        counts = (await a.api.call("GET /v1/info"))["tasks"]
        self.assertEqual((counts["submitted"], counts["done"]), (count, count))
