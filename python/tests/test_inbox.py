"""The inbox feed shares the inbox with other readers, and acknowledges exactly what the program has received."""

import asyncio
import contextlib
import subprocess

from gossip_mesh import Error, Mesh, WaitTimeout
from gossip_mesh._agent import find_binary

from .support import PATIENCE, Case, eventually, soon, take


class InboxTest(Case):
    async def test_a_program_that_polls_rarely_and_without_waiting_gets_its_messages(self) -> None:
        a = await self.member("a")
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
                    return "reads the inbox already" in str(error)

            await eventually(is_excluded)
            with self.assertLogs("gossip_mesh") as logged:
                delayed = asyncio.create_task(take(begun))
                await eventually(lambda: asyncio.sleep(0, "another client is reading" in "".join(logged.output)))
            for text, read in (("first", waiting), ("second", delayed)):
                await a.send("a", text)
                self.assertEqual((await read).value, text)
