"""Set-up modules and options of `python -m gossip_mesh`, and the recipe for Django."""

import importlib.util
import unittest
from pathlib import Path

from .support import soon
from .test_command import CommandCase
from .test_manual import JOB_QUEUE_RECIPES

SETUP = """
import asyncio
from gossip_mesh import on_start

steps = []
on_start(lambda: steps.append("plain"))

@on_start
async def open_pool():
    steps.append(asyncio.get_running_loop())
"""

MAIL = """
import asyncio
from chores import work
from gossip_mesh import worker
from prepare import steps

steps.append("import")

@worker(slots=5)
async def mail():
    return steps == ["plain", "import", asyncio.get_running_loop()]
"""

SETTINGS = """
from django.conf import settings

database = {"ENGINE": "django.db.backends.sqlite3", "NAME": __file__ + ".db"}
settings.configure(DATABASES={"default": database}, INSTALLED_APPS=["django.contrib.contenttypes"])
"""

QUERIES = """
from asgiref.sync import sync_to_async
from django.contrib.contenttypes import models
from django.db import connection
from gossip_mesh import worker

@worker
def query():
    connection.cursor().execute("select 1")
    connection.connection.close()

@worker
async def async_query():
    await sync_to_async(query)()
"""


class SetupTest(CommandCase):
    async def test_start_hooks_run_and_options_limit_the_offer(self) -> None:
        a = await self.member("a")
        (self.folder / "prepare.py").write_text(SETUP)
        (self.folder / "mail.py").write_text(MAIL)
        arguments = ["json", "prepare", "mail", f"--socket={a.address}"]
        command = await self.command(*arguments, "--skills=mail", "--slots=2", "--verbose")
        await self.logged(command, "offering mail\n")
        self.assertIs(await soon(a.run("mail")), True)
        await self.logged(command, "of mail has succeeded")
        await self.has_slots(a, 2)
        self.assertEqual(await a.members(skill="work"), [])

        mistaken = await self.command(*arguments, "--skills=mail,male")
        await self.logged(mistaken, "no function has the skill 'male'\n hint: the modules declare mail, work")
        self.assertEqual(await soon(mistaken.wait()), 1)

    async def test_a_changed_file_is_loaded_again(self) -> None:
        a = await self.member("a")
        command = await self.command("chores", "--reload", f"--socket={a.address}")
        await self.logged(command, "is ready")
        with (self.folder / "chores.py").open("a") as source:
            source.write("@worker\ndef new(): return 7\n")
        self.assertEqual(await soon(a.run("new")), 7)

    async def test_a_signal_stops_processes_that_wait_for_their_agent(self) -> None:
        a = await self.member("a")
        command = await self.command("chores", "--grace=3600", f"--socket={a.address}")
        await self.logged(command, "is ready")
        await a.close()
        command.terminate()
        self.assertEqual(await soon(command.wait()), 0)

    @unittest.skipUnless(importlib.util.find_spec("django"), "needs django")
    async def test_with_the_recipe_a_django_job_never_gets_a_dead_connection(self) -> None:
        recipe = JOB_QUEUE_RECIPES[-1]
        self.assertIn(recipe, (Path(__file__).parents[1] / "examples/django_setup.py").read_text())
        modules = {"settings": SETTINGS, "django_setup": recipe, "queries": QUERIES}
        for name, source in modules.items():
            (self.folder / f"{name}.py").write_text(source)

        a = await self.member("a")
        await self.command(*modules, f"--socket={a.address}")
        for skill in ["query", "async_query"] * 2:
            await soon(a.run(skill, retries=0))
