"""The options of `python -m gossip_mesh` and of its interpreter, and the names of its jobs."""

import argparse
import asyncio
import os
from unittest import mock

from gossip_mesh import Mesh
from gossip_mesh._duration import seconds

from .support import Case, soon

MODULE = """
import sys
from gossip_mesh import worker

@worker
def options(_: str) -> list:
    print("from the job")
    return [sys.stdout.write_through, sys.flags.optimize, sys._xoptions.get("own"), "once" in sys.warnoptions]

@worker
def send_subscription_renewal_reminder(to: str) -> str:
    return f"sent to {to}"
"""


def send_subscription_renewal_reminder(to: str) -> str:
    raise NotImplementedError(to)


class OptionsTest(Case):
    async def command(self, mesh: Mesh, skills: str, *options: str) -> asyncio.subprocess.Process:
        (self.folder / "chores.py").write_text(MODULE)
        path = os.pathsep.join(filter(None, [str(self.folder), os.environ.get("PYTHONPATH")]))
        arguments = ["chores", f"--skills={skills}", "--grace=1.5s", f"--socket={mesh.address}"]
        with mock.patch.dict(os.environ, PYTHONPATH=path, PYTHONUNBUFFERED=""):
            return await self.python(*options, "-m", "gossip_mesh", *arguments)

    async def test_processes_get_the_options_of_the_interpreter(self) -> None:
        a = await self.member("a")
        await self.command(a, "options, ", "-uOO", "-X", "own=1", "-Wonce")
        self.assertEqual(await soon(a.run("options")), [True, 2, "1", True])

    async def test_a_printed_line_appears_at_once(self) -> None:
        a = await self.member("a")
        command = await self.command(a, "options")
        await soon(a.run("options"))
        self.assertEqual(await self.line(command), "from the job")

    async def test_a_job_with_a_long_name_runs_by_name_and_by_function(self) -> None:
        a = await self.member("a")
        name = send_subscription_renewal_reminder.__name__
        await self.command(a, name)
        self.assertEqual(await soon(a.run(name, "Ada")), "sent to Ada")
        self.assertEqual(await soon(a.run(send_subscription_renewal_reminder, "Bob")), "sent to Bob")
        self.assertEqual([it.name for it in await a.members(skill=name)], ["a"])

    def test_a_duration_is_seconds_or_has_units(self) -> None:
        self.assertEqual([seconds(it) for it in ("30", "1.5s", "5min", "1h 30m")], [30, 1.5, 300, 5400])
        for text in ("", "s", "1h30", "1m1h", "1M", "1,5s", "5 parsecs"):
            self.assertRaises(argparse.ArgumentTypeError, seconds, text)
