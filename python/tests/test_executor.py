"""The contract of `concurrent.futures`."""

import asyncio
import concurrent.futures
from concurrent.futures import Future
from unittest import mock

from gossip_mesh import AgentUnreachable, InvalidInput, TaskFailed, call

from .support import PATIENCE, Case, eventually, soon


class Declined(Exception):
    def __init__(self, code: int, text: str) -> None:
        super().__init__(f"{code} {text}")


class Tax:
    def __init__(self, percent: int) -> None:
        self.percent = percent

    def add(self, price: int) -> int:
        return price + price * self.percent // 100


def capture(*args: object, **kwargs: object) -> object:
    return args, kwargs


def divide(number: int) -> float:
    if number < 0:
        raise Declined(400, "negative")
    return 1 / number


class ExecutorTest(Case):
    async def test_the_block_waits_for_its_calls_in_a_coroutine_too(self) -> None:
        a = await self.member("a")
        a.worker("capture")(capture)
        with a.executor() as pool:
            future = pool.submit(capture, 1, b"a", fn=2)
        self.assertEqual(future.result(0), ((1, b"a"), {"fn": 2}))

    async def test_the_block_refuses_to_wait_for_a_worker_in_its_own_loop(self) -> None:
        a = await self.member("a")
        a.worker("sleep")(asyncio.sleep)
        with self.assertRaisesRegex(RuntimeError, "would block"), a.executor() as pool:
            future: Future[None] = pool.submit("sleep", 0)
        await soon(asyncio.wrap_future(future))

    async def test_only_a_call_that_has_not_started_can_be_cancelled(self) -> None:
        a = await self.member("a")
        gate = self.gate()
        runs: list[int] = []

        @a.worker("wait", slots=2)
        def wait(number: int) -> int:
            runs.append(number)
            gate.wait()
            return number

        pool = a.executor()
        running = [pool.submit(wait, 0) for _ in range(2)]
        await eventually(lambda: asyncio.sleep(0, len(runs) == 2 and running[1].running()))
        waiting = [pool.submit(wait, number) for number in (1, 2)]
        self.assertEqual([running[0].cancel(), waiting[0].running(), waiting[0].cancel()], [False, False, True])
        pool.shutdown(wait=False, cancel_futures=True)
        gate.set()
        pool.shutdown()
        self.assertEqual(([it.result(0) for it in running], runs), ([0, 0], [0, 0]))
        self.assertEqual(concurrent.futures.wait(waiting, 0).done, {it for it in waiting if it.cancelled()})
        self.assertTrue(waiting[1].cancelled())

    async def test_an_exception_keeps_its_class_and_the_call_is_retried_unless_that_is_disabled(self) -> None:
        a = await self.member("a")
        a.worker("divide")(divide)
        for pool, number, raised, attempts in (
            (a.executor(), 0, ZeroDivisionError, 3),
            (a.executor(retries=0), -1, Declined, 1),
        ):
            error = pool.submit(divide, number).exception(PATIENCE)
            self.assertIsInstance(error, raised)
            assert isinstance(error, TaskFailed)
            self.assertEqual((await a.task(error.task).status()).attempt, attempts)

    async def test_a_function_with_another_state_is_refused(self) -> None:
        a = await self.member("a")
        low, high = Tax(7), Tax(19)

        def add(price: int) -> int:
            return high.add(price)

        a.worker("add")(low.add)
        with a.executor() as pool:
            self.assertEqual(pool.submit(low.add, 100).result(PATIENCE), 107)
            for function in (high.add, add):
                self.assertRaisesRegex(InvalidInput, "state of its own", pool.submit, function, 100)

    async def test_a_registered_function_runs_under_its_own_skill(self) -> None:
        a = await self.member("a")
        low, high = Tax(7), Tax(19)
        a.worker("add")(low.add)
        a.worker("add-high")(high.add)
        for function, price in (low.add, 107), (high.add, 119):
            self.assertEqual(await soon(a.run(function, 100)), price)
            self.assertEqual(await soon(a.run(call(function, 100))), price)
            self.assertEqual(await soon(a.map(function, [100])), [price])
            self.assertEqual(await soon(asyncio.wrap_future(a.executor().submit(function, 100))), price)

        # A registration under the function's name takes precedence.
        a.worker("inverse")(divide)
        a.worker("divide")(divide)
        self.assertEqual((await (await a.submit(divide, 1)).status()).skill, "divide")

    async def test_a_program_waits_for_its_calls_and_a_callback_may_call_the_mesh(self) -> None:
        a = await self.member("a")
        a.worker("sleep")(asyncio.sleep)
        program = await self.program("""
            from gossip_mesh.blocking import Mesh
            mesh = Mesh.join()
            mesh.executor().submit("sleep", 0, "done").add_done_callback(lambda it: print(it.result(), mesh.get("k")))
        """)
        self.assertEqual(await self.line(program), "done None")

    async def test_a_closing_mesh_gives_up_calls_without_a_worker(self) -> None:
        a = await self.member("a")
        future: Future[None] = a.executor().submit("nobody")
        with mock.patch("gossip_mesh.executor._WORKER_SECONDS", 0), self.assertLogs("gossip_mesh") as logged:
            await soon(a.close())
        self.assertIn("have no worker", logged.output[0])
        self.assertIsInstance(future.exception(PATIENCE), AgentUnreachable)
