"""Workers whose functions hang, crash, change or are stopped."""

import asyncio
import signal
import threading
from collections.abc import Callable, Iterator
from unittest import mock

from gossip_mesh import TaskFailed, current_task

from .support import Case, eventually, soon

SERVING = {
    "asyncio": """
        import asyncio, signal, sys
        from gossip_mesh import Mesh
        signal.signal(signal.SIGINT, signal.default_int_handler)
        async def main():
            async with Mesh.join() as mesh:
                mesh.worker("pay")(lambda: print("began") or sys.stdin.readline())
                await mesh.serve(grace=GRACE)
        asyncio.run(main())
    """,
    "blocking": """
        import signal, sys
        from gossip_mesh.blocking import Mesh
        signal.signal(signal.SIGINT, signal.default_int_handler)
        with Mesh.join() as mesh:
            mesh.worker("pay")(lambda: print("began") or sys.stdin.readline())
            mesh.serve(grace=GRACE)
    """,
}


class WorkerTest(Case):
    async def test_a_hung_function_keeps_its_slot_until_it_returns(self) -> None:
        a = await self.member("a")
        gate = self.gate()
        a.worker("hang", slots=2)(lambda: gate.wait() and current_task().is_stopped)
        with self.assertRaisesRegex(TaskFailed, "longer than its timeout of 0.01 s$"):
            await soon(a.run("hang", timeout=0.01, retries=0))
        await self.has_slots(a, 1)
        gate.set()
        await self.has_slots(a, 2)
        self.assertIs(await soon(a.run("hang")), False)

    async def test_the_task_behind_a_cancelled_function_waits_for_its_slot(self) -> None:
        a = await self.member("a")
        gate = self.gate()
        began: list[str] = []

        @a.worker("hang")
        def hang(name: str) -> None:
            began.append(name)
            gate.wait()

        with mock.patch("gossip_mesh._worker._SLOT_SECONDS", 3600):
            first, second = await a.submit("hang", "first"), await a.submit("hang", "second")
            await eventually(lambda: asyncio.sleep(0, began))
            await soon(first.cancel())
            await self.has_slots(a, 0)
        self.assertEqual(began, ["first"])
        gate.set()
        await soon(second.result())

    async def test_a_timeout_holds_while_a_coroutine_blocks_its_loop(self) -> None:
        a = await self.member("a")
        program = await self.program("""
            import sys
            from gossip_mesh.blocking import Mesh
            with Mesh.join() as mesh:
                @mesh.worker("block", slots=3)
                async def block():
                    print("began")
                    sys.stdin.readline()
                mesh.serve()
        """)
        with self.assertRaisesRegex(TaskFailed, "timeout"):
            await soon(a.run("block", timeout=1, retries=0))
        await self.line(program)
        await self.has_slots(a, 0)
        assert program.stdin
        program.stdin.write(b"\n")
        await self.has_slots(a, 3)

    async def test_any_exception_ends_the_try_and_frees_the_slot(self) -> None:
        a = await self.member("a")
        errors = {it.__name__: it for it in (BaseException, SystemExit, GeneratorExit, asyncio.CancelledError)}

        @a.worker("plain")
        def plain(name: str) -> None:
            raise errors[name]

        @a.worker("coroutine")
        async def coroutine(name: str) -> None:
            raise errors[name]

        for skill in ("plain", "coroutine"):
            failures = await soon(a.map(skill, errors, return_exceptions=True, retries=0))
            self.assertEqual([it.reason.partition(":")[0] for it in failures], list(errors))

    async def test_a_generator_stays_in_one_thread(self) -> None:
        a = await self.member("a")

        @a.worker("threads", slots=4)
        def threads(count: int) -> Iterator[int]:
            for _ in range(count):
                yield threading.get_ident()

        self.assertEqual([len(set(it)) for it in await soon(a.map("threads", [10] * 4))], [1] * 4)

    async def test_a_new_function_replaces_the_old_one_but_closures_work_side_by_side(self) -> None:
        a = await self.member("a")

        def device(name: str) -> Callable[[int], str]:
            return lambda _: name

        a.worker("label")(device("first"))
        a.worker("label")(device("second"))
        await self.has_slots(a, 2)
        a.worker("label")(lambda _: "new")
        self.assertEqual(set(await soon(a.map("label", range(20)))), {"new"})
        await self.has_slots(a, 1)

    async def test_a_signal_lets_the_running_task_end(self) -> None:
        a = await self.member("a")
        for form, number in zip([*SERVING] * 2, [signal.SIGTERM] * 2 + [signal.SIGINT] * 2, strict=True):
            program = await self.program(SERVING[form].replace("GRACE", "60"))
            task = await a.submit("pay", retries=0)
            await self.line(program)
            program.send_signal(number)
            await self.has_slots(a, 0)
            await soon(program.communicate(b"paid"))
            self.assertEqual(await soon(task.result()), "paid")
            self.assertEqual(program.returncode, 0 if number == signal.SIGTERM else -signal.SIGINT)

    async def test_a_function_does_not_outlive_its_grace(self) -> None:
        a = await self.member("a")
        program = await self.program(
            SERVING["asyncio"].replace("GRACE", "0").replace("sys.stdin.readline", "signal.pause")
        )
        await a.submit("pay")
        await self.line(program)
        program.terminate()
        self.assertIn(b"stops 1 running tasks", (await soon(program.communicate()))[1])

    async def test_a_run_that_outlasts_its_grace_uses_no_try(self) -> None:
        a = await self.member("a")
        task = await a.submit("pay", retries=1)
        for _ in range(2):
            program = await self.program(
                SERVING["asyncio"].replace("GRACE", "0").replace("sys.stdin.readline", "signal.pause")
            )
            await self.line(program)
            program.terminate()
            await soon(program.communicate())
        a.worker("pay")(lambda: "paid")
        self.assertEqual(await soon(task.result()), "paid")
