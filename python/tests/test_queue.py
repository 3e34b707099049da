"""Retries by hand, results that were dropped, and a stop for good."""

import asyncio
import tempfile
from pathlib import Path

from gossip_mesh import NotFound, TaskFailed

from .support import Case, eventually, soon


class QueueTest(Case):
    def new_folder(self) -> Path:
        folder = tempfile.TemporaryDirectory()
        self.addCleanup(folder.cleanup)
        return Path(folder.name)

    async def test_a_second_retry_returns_the_first_unless_that_has_failed(self) -> None:
        a, b = await self.pair()
        runs = []

        @a.worker("flaky")
        async def flaky(text: str) -> str:
            runs.append(text)
            assert len(runs) > 2
            return text

        first = latest = (await a.submit("flaky", "x", retries=0)).id
        for _ in range(2):
            with self.assertRaises(TaskFailed):
                await soon(a.task(latest).result())
            retry = (await a.api.call("POST /v1/tasks/retry", task=first))["task"]
            self.assertEqual((await b.api.call("GET /v1/tasks/show", task=latest))["retried_as"], retry)
            latest = retry
        await soon(a.task(latest).result())
        again = await b.api.call("POST /v1/tasks/retry", task=first)
        self.assertEqual((again["task"], again["duplicate"], len(runs)), (latest, True, 3))

    async def test_only_calls_that_wait_have_two_retries(self) -> None:
        a = await self.member("a")
        a.worker("upper")(str.upper)
        await soon((await a.submit("upper", "x")).result())
        await soon(a.run("upper", "x"))
        await soon(a.map("upper", "x"))
        await soon(anext(a.stream("upper", "x")))
        await soon(a.run("upper", "x", retries=7))
        tasks = sorted((await a.api.call("GET /v1/tasks"))["tasks"], key=lambda it: it["task"])
        self.assertEqual([it["retries"] for it in tasks], [10, 2, 2, 2, 7])

    async def test_equal_sets_are_the_same_input(self) -> None:
        a = await self.member("a")
        # These numbers collide in a small hash table, so they are iterated in the order of insertion.
        tasks = [await a.submit("sum", set(it), idempotency_key="k") for it in ([0, 8], [8, 0])]
        self.assertEqual(tasks[0].id, tasks[1].id)

    async def test_evicted_results_are_read_from_the_data_directory(self) -> None:
        folder = self.new_folder()
        (folder / "gossip.toml").write_text('tasks.max_bytes = "1MB"')
        mesh = await self.member("a", data_dir=folder / "data", args=["--config", str(folder / "gossip.toml")])
        runs = []

        @mesh.worker("fill")
        async def fill(text: str) -> str:
            runs.append(text)
            return text * 50_000

        letters = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMN"
        ids = [(await mesh.submit("fill", it, idempotency_key=it)).id for it in letters]
        await soon(mesh.task(ids[-1]).result())
        results = await soon(asyncio.gather(*(mesh.task(it).result() for it in ids)))
        self.assertTrue(results == [it * 50_000 for it in letters])
        self.assertTrue(await soon(mesh.run("fill", "a", idempotency_key="a")) == results[0])
        self.assertEqual(len(runs), len(letters))

    async def test_a_key_of_the_caller_outlasts_its_result(self) -> None:
        config = self.new_folder() / "gossip.toml"
        config.write_text('tasks.max_bytes = "1MB"')
        mesh = await self.member("a", args=["--config", str(config)])

        @mesh.worker("fill")
        async def fill(text: str) -> str:
            return text * 50_000

        # Generated keys have this form too.
        key = "ab" * 12
        task = await mesh.submit("fill", "x", idempotency_key=key)

        async def is_dropped() -> bool:
            await mesh.run("fill", "y")
            return any(
                it["task"] == task.id and it.get("result_gone")
                for it in (await mesh.api.call("GET /v1/tasks"))["tasks"]
            )

        await eventually(is_dropped)
        found = mesh.task(task.id)
        again = await mesh.submit("fill", "x", idempotency_key=key)
        self.assertEqual(again.id, task.id)
        for call in (
            found.status(),
            found.result(),
            found.cancel(),
            again.result(),
            mesh.run("fill", "x", idempotency_key=key),
            anext(mesh.stream("fill", "x", idempotency_key=key)),
        ):
            with self.subTest(call=repr(call)), self.assertRaisesRegex(NotFound, "its result is gone"):
                await soon(call)

        with self.assertRaises(TaskFailed) as failure:
            await again.result()
        self.assertEqual(failure.exception.state, "lost")

    async def test_only_a_key_that_is_marked_as_generated_lets_an_evicted_task_run_again(self) -> None:
        config = self.new_folder() / "gossip.toml"
        config.write_text('tasks.max_bytes = "1MB"')
        mesh = await self.member("a", args=["--config", str(config)])
        mesh.worker("fill")(lambda text: text * 50_000)

        async def submit(key: str, **fields: bool) -> str:
            task = {"can": "fill", "data": "x", "idempotency_key": key, **fields}
            async with mesh.api.stream("POST /v1/tasks/batch", tasks=[task]) as lines:
                return str((await anext(lines))["task"])

        given = await submit("ab" * 12)
        generated = await submit("any form", generated_key=True)

        async def are_evicted() -> bool:
            await mesh.run("fill", "y")
            tasks = (await mesh.api.call("GET /v1/tasks"))["tasks"]
            return {given, generated} <= {it["task"] for it in tasks if it.get("result_gone")}

        await eventually(are_evicted)
        for id in given, generated:
            with self.assertRaises(NotFound) as refusal:
                await mesh.task(id).status()
            self.assertEqual(refusal.exception.kind, "result_gone")
        self.assertEqual(await submit("ab" * 12, repeated=True), given)
        self.assertNotEqual(await submit("any form", generated_key=True, repeated=True), generated)

    async def test_a_waiting_task_has_a_kind_of_reason(self) -> None:
        mesh = await self.member("a")
        for delay, kind in (0, "no_worker"), (60, "delay"):
            task = await mesh.submit("later", delay=delay)
            self.assertEqual((await mesh.api.call("GET /v1/tasks/show", task=task.id))["why_kind"], kind)

    async def test_a_member_that_closes_for_good_leaves_the_locks_to_the_other(self) -> None:
        folder = self.new_folder()
        a, b = [await self.member(name, data_dir=folder / name) for name in "ab"]
        await a.api.call("PUT /v1/committee", size=2)
        await b.close(for_good=True)

        async def lock() -> None:
            async with a.lock("x"):
                pass

        await soon(lock())
