"""The examples run, and the manual prints the first one unchanged."""

import importlib.util
import re
import unittest
from pathlib import Path

from .support import LONG, Case, soon

PACKAGE = Path(__file__).parents[1]


class ExampleTest(Case):
    async def output(self, example: str) -> str:
        await self.member("contact")
        program = await self.python(str(PACKAGE / "examples" / example))
        output, errors = await soon(program.communicate())
        self.assertEqual(program.returncode, 0, errors.decode())
        return output.decode()

    def test_the_first_program_of_the_pages_is_the_example(self) -> None:
        for page in (PACKAGE / "README.md", PACKAGE.parent / "docs/python.md"):
            source = re.findall(r"```python\n(.*?)```", page.read_text(), re.DOTALL)[0]
            self.assertEqual(source, (PACKAGE / "examples/first.py").read_text().split('"""\n\n', 1)[1])

    @unittest.skipUnless(LONG, "long")
    async def test_two_agents_review_each_other(self) -> None:
        output = await self.output("review.py")
        self.assertRegex(output, "(?s)bob on the draft of alice: .*too long.*bob on the draft of alice: approved")
        self.assertIn("alice on the draft of bob: approved", output)

    @unittest.skipUnless(LONG, "long")
    async def test_a_batch_runs_on_three_workers(self) -> None:
        output = await self.output("batch.py")
        self.assertIn("148933 primes", output)
        self.assertEqual(len(re.findall(r"worker-\d counted", output)), 3)

    @unittest.skipUnless(importlib.util.find_spec("langgraph"), "needs langgraph")
    async def test_a_node_of_langgraph_runs_on_another_member(self) -> None:
        self.assertRegex(await self.output("graph.py"), "answered by gpu-box: Members tell")
