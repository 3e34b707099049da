"""Reads that are cancelled, timed out or abandoned at random points lose nothing, repeat nothing and hold nothing.

GOSSIP_SEEDS selects one seed such as 7, or an inclusive range such as 1..200. A seed fixes the steps, but not the
timing of the agent's responses.
"""

import asyncio
import contextlib
import os
import time
import unittest
from collections.abc import Awaitable, Callable, Iterator
from random import Random
from typing import Any, TypeVar

from gossip_mesh import Busy, Error, Unconfirmed
from gossip_mesh.blocking import Feed, Mesh

from .disturbances import cancel, interrupt, short_time
from .support import LOOPBACK, PATIENCE

T = TypeVar("T")


def parse_seeds(text: str) -> range:
    first, is_range, last = text.partition("..")
    seeds = range(int(first), int(last if is_range else first) + 1)
    if not seeds:
        raise ValueError(f"GOSSIP_SEEDS is an empty range: {text}")
    return seeds


SEEDS = parse_seeds(os.environ.get("GOSSIP_SEEDS", "0..2"))
STEPS = 24
LAST = -1


class AsyncioTest(unittest.TestCase):
    """The blocking mesh prepares and checks each scenario. The disturbed calls use the asyncio mesh inside it."""

    def setUp(self) -> None:
        self.mesh = Mesh.join(name="a", bind=LOOPBACK)
        self.addCleanup(self.mesh.close)
        self.inner = self.mesh._inner

    def seeds(self) -> Iterator[int]:
        for seed in SEEDS:
            self.random = Random(seed)
            self.errors: list[BaseException] = []
            self.context = f"seed {seed}"
            yield seed

    def in_loop(self, call: Callable[[], Awaitable[T]]) -> T:
        async def run() -> T:
            return await call()

        return asyncio.run_coroutine_threadsafe(run(), self.inner.api.loop).result(PATIENCE)

    def disturb(self, blocking: Callable[[], T], asynchronous: Callable[[], Awaitable[T]]) -> list[T]:
        """Makes one of the two forms of a call. Returns its result if it finished."""
        return self.in_loop(lambda: cancel(self.random, asynchronous))

    def eventually(self, check: Callable[[], object], what: str) -> None:
        deadline = time.monotonic() + PATIENCE
        while not check():
            self.assertLess(time.monotonic(), deadline, f"{self.context}: {what}")
            time.sleep(0.01)

    def read(self, feed: Feed[Any]) -> list[int]:
        timeout = self.random.choice([0, short_time(self.random), PATIENCE, None])
        if timeout is None:
            items = self.disturb(lambda: next(feed), feed._inner.__anext__)
        else:
            items = self.disturb(lambda: feed.get(timeout), lambda: feed._inner.get(timeout))
        return [item.value for item in items]

    def assert_rest(self, feed: Feed[Any], sent: list[int], received: list[int]) -> None:
        while LAST not in received:
            received.append(feed.get(PATIENCE).value)
        self.assertEqual(received, [*sent, LAST], self.context)

    def open_inbox(self, mesh: Mesh) -> Feed[Any]:
        """On a busy machine, the agent may reject a reader before the previous one has released the inbox."""
        opened: list[Feed[Any]] = []

        def try_to_open() -> object:
            try:
                opened.append(mesh.inbox().__enter__())
            except Error as error:
                self.assertEqual(error.kind, "inbox_in_use")
            return opened

        self.eventually(try_to_open, "the inbox is not released")
        return opened[0]

    def check_inbox(self, *, abandons: bool) -> None:
        other = Mesh.connect(self.mesh.address)
        self.addCleanup(other.close)
        for _ in self.seeds():
            sent: list[int] = []
            received: list[int] = []
            feeds = [self.open_inbox(self.mesh)]
            for step in range(STEPS):
                if self.random.random() < 0.5:
                    self.mesh.send("a", step)
                    sent.append(step)
                if self.random.random() < 0.2:
                    if not abandons:
                        feeds.pop().__exit__()
                    feeds.append(self.open_inbox(self.random.choice([self.mesh, other])))
                received += self.read(self.random.choice(feeds[-2:]))

            if not abandons:
                feeds.pop().__exit__()
            self.mesh.send("a", LAST)
            with self.open_inbox(other) as last:
                self.assert_rest(last, sent, received)

    def test_readers_that_leave_the_inbox_get_each_message_once(self) -> None:
        self.check_inbox(abandons=False)

    def test_readers_that_abandon_the_inbox_get_each_message_once(self) -> None:
        self.check_inbox(abandons=True)

    def check_feed(self, open_feed: Callable[[str], Feed[Any]], write: Callable[[str, int], None]) -> None:
        for seed in self.seeds():
            name = f"{seed}/"
            sent: list[int] = []
            received: list[int] = []
            with open_feed(name) as feed, open_feed(name) as abandoned:
                self.read(abandoned)
                for step in range(STEPS):
                    if self.random.random() < 0.5:
                        write(name, step)
                        sent.append(step)
                    if self.random.random() < 0.1:
                        self.disturb(feed.__enter__, lambda: self.enter_again(feed))
                    received += self.read(feed)
                write(name, LAST)
                self.assert_rest(feed, sent, received)

    async def enter_again(self, feed: Feed[Any]) -> Feed[Any]:
        await feed._inner.__aenter__()
        return feed

    def test_a_subscription_yields_each_message_once(self) -> None:
        self.check_feed(self.mesh.subscribe, self.mesh.publish)

    def test_a_watch_yields_each_change_once(self) -> None:
        self.check_feed(self.mesh.watch, lambda prefix, step: self.mesh.set(f"{prefix}{step % 100:02}", step))

    def test_a_task_keeps_its_result_and_runs_once(self) -> None:
        runs: list[int] = []

        @self.mesh.worker("echo")
        async def echo(number: int) -> int:
            runs.append(number)
            await asyncio.sleep(0.01)
            return number

        def check(number: int) -> None:
            task = self.mesh.submit("echo", number)
            for handle in (task, self.mesh.task(task.id)) * 3:
                self.assertIn(self.wait_for_result(handle), ([], [number]), self.context)
            self.assertEqual(task.result(timeout=PATIENCE), number, self.context)

        for seed in self.seeds():
            check(seed)
        self.assertEqual(runs, list(SEEDS))

    def wait_for_result(self, task: Any) -> list[Any]:
        timeout = self.random.choice([None, short_time(self.random)])
        return self.disturb(lambda: task.result(timeout=timeout), lambda: task._inner.result(timeout=timeout))

    def test_no_task_outlives_the_call_that_waits_for_it(self) -> None:
        running: set[object] = set()

        @self.mesh.worker("hang", slots=2)
        async def hang(_: str) -> None:
            running.add(asyncio.current_task())
            try:
                await asyncio.Event().wait()
            finally:
                running.discard(asyncio.current_task())

        def is_idle() -> bool:
            tasks = self.in_loop(lambda: self.inner.api.call("GET /v1/tasks", limit=1000))["tasks"]
            return not running and all(task["state"] == "cancelled" for task in tasks)

        calls: list[tuple[Callable[[], Any], Callable[[], Awaitable[Any]]]] = [
            (lambda: self.mesh.run("hang"), lambda: self.inner.run("hang")),
            (lambda: self.mesh.map("hang", "ab"), lambda: self.inner.map("hang", "ab")),
            (lambda: next(self.mesh.stream("hang")), lambda: anext(self.inner.stream("hang"))),
        ]
        for _ in self.seeds():
            for forms in calls * 2:
                self.assertEqual(self.disturb(*forms), [])
            self.eventually(is_idle, "a task is still open")
            self.eventually(lambda: not self.inner._submitter.cancelling, "a cancellation never ends")

    def try_lock(self) -> None:
        timeout = self.random.choice([None, 0, short_time(self.random)])
        lock = self.mesh.lock("l", timeout=timeout)

        async def hold_briefly() -> int:
            async with self.inner.lock("l", timeout=timeout) as token:
                await asyncio.sleep(0)
            return token

        with contextlib.suppress(Busy, Unconfirmed):
            if self.disturb(lock.__enter__, hold_briefly) and isinstance(self, BlockingTest):
                lock.__exit__(None, None, None)

    def test_no_lock_is_left_held(self) -> None:
        self.mesh.set_committee("a")
        for _ in self.seeds():
            for _ in range(STEPS // 4):
                is_contended = self.random.random() < 0.3
                with self.mesh.lock("l", timeout=PATIENCE) if is_contended else contextlib.nullcontext():
                    self.try_lock()
            self.eventually(self.is_lock_free, "the lock is still held")

    def is_lock_free(self) -> bool:
        with contextlib.suppress(Busy), self.mesh.lock("l", timeout=0):
            return True
        return False


class BlockingTest(AsyncioTest):
    def disturb(self, blocking: Callable[[], T], asynchronous: Callable[[], Awaitable[T]]) -> list[T]:
        return interrupt(self.random, blocking, self.errors)
