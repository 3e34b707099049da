"""The inbox feed shares the inbox with other readers, and acknowledges exactly what the program has received."""

import asyncio
import contextlib
import os
import signal
import subprocess
import time
from typing import Any
from unittest import mock

from gossip_mesh import Error, Mesh, WaitTimeout
from gossip_mesh._agent import find_binary

from .support import PATIENCE, Case, agent_pid, eventually, pause_agent, soon, take


def has_offer(inbox: Any) -> bool:
    """Whether the next read returns without a response from the agent."""
    return bool(inbox._source._offer)


async def can_reserve(mesh: Mesh) -> bool:
    """Whether another client gets the inbox."""
    try:
        async with mesh.api.stream("POST /v1/inbox/reserve"):
            return True
    except Error as error:
        if error.kind != "inbox_in_use":
            raise
        return False


class InboxTest(Case):
    async def test_a_program_that_polls_rarely_and_without_waiting_gets_its_messages(self) -> None:
        a = await self.member("a")
        with mock.patch("gossip_mesh._inbox._LINGER_SECONDS", 0.01):
            inbox = a.inbox()
        await a.send("a", "text")

        async def poll() -> bool:
            # Long enough for the feed to release the inbox.
            await asyncio.sleep(0.1)
            with contextlib.suppress(WaitTimeout):
                return bool((await inbox.get(timeout=0)).value == "text")
            return False

        await eventually(poll)

    async def test_a_program_that_blocks_its_loop_releases_the_inbox(self) -> None:
        a = await self.member("a")
        for text in ("first", "second"):
            await a.send("a", text)
        command = [find_binary(), "--socket", a.address, "inbox", "--count", "1"]
        deadline = asyncio.get_running_loop().time() + PATIENCE
        async with a.inbox() as inbox:
            self.assertEqual((await take(inbox)).value, "first")
            while (other := subprocess.run(command, capture_output=True, check=False)).returncode:  # noqa: ASYNC221
                self.assertLess(asyncio.get_running_loop().time(), deadline, other.stderr)
        self.assertEqual(other.stdout, b"a: second\n")

    async def test_a_program_that_exits_without_closing_its_mesh_acknowledges_its_message(self) -> None:
        a = await self.member("a")
        for text in ("first", "second"):
            await a.send("a", text)
        program = await self.program(f"""
            import asyncio
            from gossip_mesh import Mesh
            async def main():
                mesh = await Mesh.connect({a.address!r})
                print((await mesh.inbox().get()).value)
            asyncio.run(main())
        """)
        self.assertEqual((await soon(program.communicate()))[0], b"first\n")
        self.assertEqual((await take(a.inbox())).value, "second")

    async def test_a_waiting_reader_excludes_new_feeds_and_delays_those_that_have_begun(self) -> None:
        a = await self.member("a")
        async with a.inbox() as begun, Mesh.connect(a.address) as other:
            holder = other.inbox()
            waiting = asyncio.create_task(take(holder))

            async def is_excluded() -> bool:
                try:
                    async with a.inbox():
                        return False
                except Error as error:
                    return error.kind == "inbox_in_use"

            await eventually(is_excluded)
            with self.assertLogs("gossip_mesh") as logged:
                delayed = asyncio.create_task(take(begun))
                await eventually(lambda: asyncio.sleep(0, "another client is reading" in "".join(logged.output)))
            for text, read in (("first", waiting), ("second", delayed)):
                await a.send("a", text)
                self.assertEqual((await read).value, text)

    async def test_a_program_that_ends_abruptly_after_a_read_has_acknowledged_its_message(self) -> None:
        a = await self.member("a")
        for number in range(13):
            await a.send("a", number)
        program = await self.program(f"""
            import asyncio, os, signal
            from gossip_mesh import Mesh, blocking

            def read(end):
                feed = blocking.Mesh.connect({a.address!r}).inbox()
                os.write(1, b"%d " % feed.get().value)
                end()

            async def read_in_loop(end):
                feed = (await Mesh.connect({a.address!r})).inbox()
                os.write(1, b"%d " % (await feed.get()).value)
                end()

            ends = (lambda: os._exit(0), lambda: os.execlp("true", "true"), lambda: signal.raise_signal(signal.SIGTERM))
            for end in ends * 2:
                for run in (read, lambda end: asyncio.run(read_in_loop(end))):
                    if not os.fork():
                        run(end)
                    os.wait()
        """)
        output, errors = await soon(program.communicate())
        self.assertEqual([int(it) for it in output.split()], list(range(12)), errors)
        self.assertEqual((await take(a.inbox())).value, 12)

    async def test_an_agent_applies_an_acknowledgement_whose_sender_has_already_exited(self) -> None:
        a = await self.member("a")
        for text in ("first", "second"):
            await a.send("a", text)
        program = await self.program(f"""
            import os
            from gossip_mesh.blocking import Mesh
            with Mesh.connect({a.address!r}).inbox() as inbox:
                while not inbox._inner._source._offer:
                    os.sched_yield()
                print("offered")
                input()
                print(inbox.get().value)
                os._exit(0)
        """)
        await self.line(program)
        pause_agent(a)
        try:
            self.assertEqual((await soon(program.communicate(b"\n")))[0], b"first\n")
        finally:
            os.kill(agent_pid(a), signal.SIGCONT)
        self.assertEqual((await take(a.inbox())).value, "second")

    async def check_brief_polls(self) -> None:
        a = await self.member("a")
        await a.send("a", "text")
        async with a.inbox() as inbox:

            async def poll() -> bool:
                await asyncio.sleep(0.2)
                read = asyncio.ensure_future(anext(inbox))
                await asyncio.sleep(0)
                read.cancel()
                await asyncio.wait([read])
                return not read.cancelled() and read.result().value == "text"

            await eventually(poll)

    async def test_reads_that_are_cancelled_immediately_get_a_waiting_message(self) -> None:
        await self.check_brief_polls()

    async def test_such_reads_also_get_it_if_the_inbox_is_released_between_them(self) -> None:
        with mock.patch("gossip_mesh._inbox._LINGER_SECONDS", 0.01):
            await self.check_brief_polls()

    async def test_a_feed_keeps_the_inbox_while_the_program_works_between_two_reads(self) -> None:
        a = await self.member("a")
        await a.send("a", "text")
        async with a.inbox() as inbox:
            before_read = time.monotonic()
            await take(inbox)
            try:
                async with a.api.stream("POST /v1/inbox/reserve"):
                    # Only a very busy machine gets here.
                    self.assertGreaterEqual(time.monotonic() - before_read, 3)
            except Error as error:
                self.assertEqual(error.kind, "inbox_in_use")

    async def test_a_loop_keeps_the_inbox_until_it_ends(self) -> None:
        a = await self.member("a")
        await a.send("a", "text")
        with mock.patch("gossip_mesh._inbox._LINGER_SECONDS", 0.01):
            inbox = a.inbox()
        async for _ in inbox:
            # The agent lets a second reader wait for a second, in which the feed would have released the inbox.
            self.assertFalse(await can_reserve(a))
            break
        await eventually(lambda: can_reserve(a))

    async def test_a_cancelled_loop_releases_the_inbox_although_its_exception_is_kept(self) -> None:
        a = await self.member("a")
        await a.send("a", "text")
        received = asyncio.Event()
        errors: list[BaseException] = []
        with mock.patch("gossip_mesh._inbox._LINGER_SECONDS", 0.01):
            inbox = a.inbox()

        async def consume() -> None:
            try:
                async for _ in inbox:
                    received.set()
            except asyncio.CancelledError as error:
                errors.append(error)

        consumer = asyncio.create_task(consume())
        await soon(received.wait())
        consumer.cancel()
        await consumer
        await eventually(lambda: can_reserve(a))
        self.assertEqual(len(errors), 1)

    async def test_an_idle_feed_yields_to_another_feed_of_its_process(self) -> None:
        a = await self.member("a")
        with mock.patch("gossip_mesh._inbox._LINGER_SECONDS", PATIENCE):
            async with a.inbox() as first, a.inbox() as second:
                for number, inbox in enumerate((first, second, first)):
                    await a.send("a", number)
                    self.assertEqual((await take(inbox)).value, number)

    async def test_closing_does_not_wait_for_an_agent_that_died_after_a_read(self) -> None:
        a = await self.member("a")
        await a.send("a", "text")
        # Removing the link keeps the client from reaching the agent after its restart.
        link = self.folder / "link"
        link.symlink_to(a.address)
        mesh = await Mesh.connect(str(link), patience=2 * PATIENCE)
        with mock.patch("gossip_mesh._inbox._CONFIRM_SECONDS", 2 * PATIENCE):
            inbox = await mesh.inbox().__aenter__()
            await eventually(lambda: asyncio.sleep(0, has_offer(inbox)))
            pause_agent(a)
            await inbox.get()
            link.unlink()
            os.kill(agent_pid(a), signal.SIGKILL)
            await soon(mesh.close())

    async def test_a_waiting_message_is_read_without_a_call_to_another_thread(self) -> None:
        a = await self.member("a")
        for number in range(20):
            await a.send("a", number)
        async with a.inbox() as inbox:
            with mock.patch("asyncio.run_coroutine_threadsafe", side_effect=AssertionError):
                self.assertEqual([(await take(inbox)).value for _ in range(20)], list(range(20)))
