"""Programs that were written for version 0.1.2, and the limits of what passes for their sake."""

import asyncio
import gc
import json
import weakref
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any, Literal, TypedDict

import gossip_mesh
from gossip_mesh import InvalidInput, TaskFailed

from .support import PATIENCE, Case, eventually, soon


class Address(TypedDict):
    town: str
    floor: int


class Matrix:
    """A class that cannot be sent."""


@dataclass
class Order:
    amount: int


TOO_NARROW: list[tuple[object, object]] = [
    (list[int], [1, 2.5]),
    (dict[str, str], {"floor": None}),
    (Address, {"town": "Ulm"}),
    (int | None, 2.5),
    (Literal["a"], "b"),
    (tuple[int, int], [1, 2, 3]),
    (Matrix, [[1]]),
    (list[Matrix], [[[1]]]),
]


def annotated(parameter: object, result: object = Any) -> Callable[[Any], Any]:
    def echo(value: Any) -> Any:
        return value

    echo.__annotations__ = {"value": parameter, "return": result}
    return echo


class ReleasedProgramTest(Case):
    async def test_a_worker_gets_a_value_whose_annotation_is_too_narrow(self) -> None:
        a = await self.member("a")
        for number, (kind, value) in enumerate(TOO_NARROW):
            a.worker(f"echo-{number}")(annotated(kind))
            self.assertEqual(await soon(a.run(f"echo-{number}", value, retries=0)), value)
        # Commands and other languages send JSON as text.
        self.assertEqual(await soon(a.run("echo-0", "[2.5]", retries=0)), [2.5])

    async def test_a_handler_gets_it_too(self) -> None:
        a = await self.member("a")
        a.handler("echo")(annotated(list[int]))
        await eventually(lambda: a.query("echo", [1]))
        self.assertEqual([it.error or it.value for it in await a.query("echo", [2.5], timeout=PATIENCE)], [[2.5]])

    async def test_an_executor_passes_such_arguments_and_results(self) -> None:
        a = await self.member("a")
        a.worker("echo")(annotated(int))
        for kind, value in TOO_NARROW:
            function: Callable[..., Any] = annotated(int, kind)
            future = a.executor(retries=0).submit(function, value=value)
            self.assertEqual(await soon(asyncio.wrap_future(future)), value)

    async def test_a_function_may_parse_the_json_itself(self) -> None:
        a = await self.member("a")

        @a.worker("text")
        def text(document: str) -> Any:
            return json.loads(document)

        @a.worker("raw")
        def raw(document: bytes) -> Any:
            return json.loads(document)

        for skill in "text", "raw":
            self.assertEqual(await soon(a.map(skill, [{"a": 1}, 7], retries=0)), [{"a": 1}, 7])

    async def test_a_result_may_be_json_in_place_of_bytes(self) -> None:
        a = await self.member("a")
        a.worker("echo")(annotated(Any, bytes))
        self.assertEqual(await soon(a.run("echo", {"a": 1})), {"a": 1})

    async def test_a_handle_gets_its_result_without_being_asked(self) -> None:
        a = await self.member("a")
        a.worker("upper")(str.upper)
        task = await a.submit("upper", "a")
        await eventually(lambda: asyncio.sleep(0, task.worker))
        await a.close()
        self.assertEqual(await task.result(), "A")


class LimitTest(Case):
    async def test_a_function_is_warned_of_once(self) -> None:
        a = await self.member("a")
        a.worker("echo")(annotated(list[int]))
        with self.assertLogs("gossip_mesh") as logged:
            await soon(a.map("echo", [[2.5], [3.5]], retries=0))
        (warning,) = [it for it in logged.output if "annotation" in it]
        self.assertIn("the argument value of echo: expected int, but got", warning)

    async def test_outer_types_and_classes_are_still_checked(self) -> None:
        a = await self.member("a")
        misfits = [(list[int], {}), (int, 2.5), (str, None), (Order, {"amount": "1"}), (list[Order], [{}])]
        for number, (kind, value) in enumerate(misfits):
            a.worker(f"echo-{number}")(annotated(kind))
            with self.assertRaisesRegex(TaskFailed, "InvalidInput: the argument value"):
                await soon(a.run(f"echo-{number}", value, retries=0))

    async def test_declared_functions_and_typed_results_are_strict(self) -> None:
        a = await self.member("a")
        a.offer(gossip_mesh.worker("declared")(annotated(list[int])))
        with self.assertRaisesRegex(TaskFailed, "expected int"):
            await soon(a.run("declared", [2.5], retries=0))
        echo = a.worker("echo")(annotated(Any, list[int]))
        with self.assertRaisesRegex(InvalidInput, "expected int"):
            await soon(a.run(echo, [2.5]))

    async def test_a_dropped_handle_is_not_kept_for_its_result(self) -> None:
        a = await self.member("a")
        ticket = weakref.ref((await a.submit("later"))._ticket)

        async def is_gone() -> bool:
            gc.collect()
            return ticket() is None

        await eventually(is_gone)
