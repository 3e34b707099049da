"""The hooks around jobs, and jobs that a test calls directly."""

import asyncio
import threading
from collections.abc import AsyncIterator, Iterator

from gossip_mesh import Error, Fail, InvalidInput, TaskFailed, _hooks, around_job, current_task, on_start
from gossip_mesh._loops import running_loop
from gossip_mesh.testing import fake_task

from .support import Case, eventually, soon


class HookTest(Case):
    def setUp(self) -> None:
        self.addCleanup(_hooks._arounds.clear)

    async def test_hooks_run_in_the_thread_or_coroutine_of_each_kind_of_job(self) -> None:
        a = await self.member("a")
        steps: list[str] = []
        places: set[object] = set()

        def note(step: str) -> str:
            steps.append(step)
            places.add((current_task().id, asyncio.current_task() if running_loop() else threading.get_ident()))
            return step

        @around_job
        def outer() -> Iterator[None]:
            note("(")
            yield
            note(")")

        @around_job
        async def inner() -> AsyncIterator[None]:
            note("[")
            yield
            note("]")

        async def coroutine(text: str) -> str:
            return note(text)

        async def stream(text: str) -> AsyncIterator[str]:
            for letter in text:
                yield note(letter)

        a.worker("plain")(note)
        a.worker("generator")(lambda text: map(note, text))
        a.worker("coroutine")(coroutine)
        a.worker("stream")(stream)
        for skill in "plain", "generator", "coroutine", "stream":
            self.assertEqual(await soon(a.run(skill, "ab")), "ab")
        self.assertEqual(("".join(steps), len(places)), ("(ab)(ab)([ab])([ab])", 4))

    async def test_a_hook_sees_failures_and_stops_and_may_fail_the_job(self) -> None:
        a = await self.member("a")
        gate = self.gate()
        seen: list[type] = []

        @around_job
        def transaction() -> Iterator[None]:
            try:
                yield
            except (ZeroDivisionError, asyncio.CancelledError) as error:
                seen.append(type(error))
            else:
                raise Fail("cannot commit")

        a.worker("invert")(lambda number: 1 / number)
        a.worker("wait")(lambda: gate.wait())
        for number, words in enumerate(["ZeroDivisionError", "cannot commit"]):
            with self.assertRaisesRegex(TaskFailed, words):
                await soon(a.run("invert", number, retries=0))

        with self.assertRaisesRegex(TaskFailed, "timeout"):
            await soon(a.run("wait", timeout=0.01, retries=0))
        gate.set()
        await eventually(lambda: asyncio.sleep(0, seen == [ZeroDivisionError, asyncio.CancelledError]))

    def test_a_hook_of_the_wrong_form_is_refused(self) -> None:
        self.assertRaises(InvalidInput, around_job, lambda: None)
        self.assertRaises(InvalidInput, on_start, lambda: (yield))

    def test_a_fake_task_records_progress(self) -> None:
        with fake_task(attempt=2) as task:
            current_task().progress(f"try {current_task().attempt}")
        self.assertEqual((task.reports, task.is_stopped), (["try 2"], False))
        self.assertRaises(Error, current_task)
