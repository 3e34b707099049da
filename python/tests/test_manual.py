"""The recipes of the manual run as they are printed. GOSSIP_MANUAL selects a folder with the pages of a release."""

import ast
import asyncio
import contextlib
import inspect
import io
import logging
import os
import re
import sys
import time
from collections.abc import AsyncIterator
from pathlib import Path
from types import ModuleType, SimpleNamespace
from typing import Any
from unittest import mock

import gossip_mesh
from gossip_mesh import TaskFailed, call

from .support import Case, eventually, soon

DOCS = Path(os.environ.get("GOSSIP_MANUAL", Path(__file__).parents[2])) / "docs"


def split_manual() -> tuple[str, str]:
    """Returns the text about the package and the text about the job queue, which had its own page in 0.1.8."""
    page = (DOCS / "python.md").read_text()
    if (job_queue := DOCS / "job-queue.md").exists():
        return page, job_queue.read_text()

    (section,) = re.findall(r"^## A job queue for a web service$.*?(?=^## |\Z)", page, re.DOTALL | re.MULTILINE)
    return page.replace(section, ""), section


def recipes(text: str) -> list[str]:
    return re.findall(r"```python\n(.*?)```", text, re.DOTALL)


PACKAGE_RECIPES, JOB_QUEUE_RECIPES = map(recipes, split_manual())


async def tokens(question: str) -> AsyncIterator[str]:
    yield "because"


def score(document: str) -> int:
    return len(document)


class ManualTest(Case):
    async def run_recipes(self, sources: list[str], **given: object) -> dict[str, Any]:
        """Runs them in one module, which has the names that they do not define, and returns its names."""
        module = ModuleType("recipes")
        names = vars(module)
        names.update({it: getattr(gossip_mesh, it) for it in gossip_mesh.__all__}, **given)
        names.update(asyncio=asyncio, logging=logging, time=time)
        with mock.patch.dict(sys.modules, recipes=module), contextlib.redirect_stdout(io.StringIO()):
            for source in sources:
                code = compile(source, "recipe", "exec", ast.PyCF_ALLOW_TOP_LEVEL_AWAIT)
                if inspect.isawaitable(running := eval(code, names)):
                    await soon(running)
        return names

    async def test_the_first_program_runs_in_two_processes(self) -> None:
        await (await self.member("gone")).close()
        for program in [await self.program(PACKAGE_RECIPES[0]) for _ in range(2)]:
            self.assertRegex(await self.line(program), "^.+ has read 11 characters$")

    async def test_the_recipes_of_the_package(self) -> None:
        mesh = await self.member("a", tags={"role": "judge"})
        await mesh.set_committee("a")
        mesh.worker("score")(score)

        async def answer_start() -> None:
            await anext(starts)
            await mesh.publish("done", 7)

        async with mesh.subscribe("start") as starts:
            answering = asyncio.create_task(answer_start())
            given = {"model": SimpleNamespace(stream=tokens), "save": mock.AsyncMock(), "score": score}
            # Another test runs the first one, which is a whole program.
            names = await self.run_recipes(PACKAGE_RECIPES[1:], mesh=mesh, questions="ab", documents=["ab"], **given)
            await answering
        self.assertEqual((names["texts"], names["scores"], names["message"].value), (["because"] * 2, [2], 7))
        self.assertEqual((await mesh.get_agreed("config"))[0], "new")

    async def test_the_recipes_of_the_job_queue(self) -> None:
        mesh = await self.member("a")
        declaring, submitting, _periodic, testing, _django = JOB_QUEUE_RECIPES
        sources = [declaring, "mesh.offer(make_report)", submitting, testing]
        names = await self.run_recipes(sources, mesh=mesh)
        self.assertEqual((names["report"].pages, (await names["found"].status()).attempt), (3, 2))
        with self.assertRaisesRegex(TaskFailed, "needs a page"):
            await soon(mesh.run(call(names["make_report"], names["report"].day, 0)))

    async def test_periodic_work_goes_on_when_its_leader_stops(self) -> None:
        a, b = await self.pair()
        await a.set_committee("a")
        every = (await self.run_recipes([JOB_QUEUE_RECIPES[2]]))["every"]
        now = 0.0
        every.__globals__["time"] = SimpleNamespace(time=lambda: now)
        runs: list[str] = []
        a.worker("tick")(runs.append)

        async def has_ticked(period: int) -> None:
            async def is_recorded() -> bool:
                return bool((await a.get_agreed("clock"))[0] == period) and len(runs) > period

            await eventually(is_recorded)

        first = asyncio.create_task(every(a, 1 / 64, "clock", call("tick", "a")))
        await has_ticked(0)
        second = asyncio.create_task(every(b, 1 / 64, "clock", call("tick", "b")))
        self.addCleanup(second.cancel)
        now = 1 / 64
        await has_ticked(1)
        first.cancel()
        await asyncio.wait([first])
        now = 2 / 64
        await has_ticked(2)
        self.assertEqual(runs, ["a", "a", "b"])
