"""A call with a function never returns the result of a different function."""

import functools
import importlib
import sys
from collections.abc import Callable
from types import ModuleType
from typing import Any

from gossip_mesh import InvalidInput, Mesh, call, worker

from .support import Case, soon


def negated(function: Callable[[int], int]) -> Callable[[int], int]:
    @functools.wraps(function)
    def wrapper(number: int) -> int:
        return -function(number)

    return wrapper


def power(number: int, exponent: int = 3) -> int:
    return int(number**exponent)


@worker
def declared_double(number: int) -> int:
    return 2 * number


@negated
def opposite(number: int) -> int:
    return number


def scaled(factor: int) -> Callable[[int], int]:
    def predict(number: int) -> int:
        return factor * number

    return predict


class Model:
    def __init__(self, factor: int) -> None:
        self.factor = factor

    def predict(self, number: int) -> int:
        return self.factor * number

    @staticmethod
    def go(number: int) -> int:
        return number


class Other:
    @staticmethod
    def go(number: int) -> int:
        return -number


class Selection(Case):
    async def refused(self, mesh: Mesh, function: Callable[..., Any]) -> None:
        for attempt in mesh.run(function, 2), mesh.submit(call(function, 2)), mesh.map(function, [2]):
            with self.assertRaisesRegex(InvalidInput, "instead"):
                await soon(attempt)
        self.assertRaises(InvalidInput, mesh.executor().submit, function, 2)

    def module(self, name: str) -> ModuleType:
        source = f"from gossip_mesh import worker\n@worker()\ndef export_all(_: int) -> str:\n    return {name!r}\n"
        (self.folder / f"{name}.py").write_text(source)
        sys.path.insert(0, str(self.folder))
        self.addCleanup(sys.path.remove, str(self.folder))
        self.addCleanup(sys.modules.pop, name)
        importlib.invalidate_caches()
        return importlib.import_module(name)

    async def test_functions_that_share_a_skill_are_called_by_name(self) -> None:
        a = await self.member("a")
        pairs = {"predict": (Model(1).predict, Model(10).predict), "closures": (scaled(1), scaled(10))}
        for skill, (small, large) in pairs.items():
            a.worker(skill)(small)
            a.worker(skill)(large)
            await self.refused(a, large)
            self.assertIn(await soon(a.run(skill, 2, kind=int)), (2, 20))

            a.worker(f"large-{skill}")(large)
            self.assertEqual(await soon(a.map(large, [2] * 8)), [20] * 8)

    async def test_a_name_that_belongs_to_another_worker_is_refused(self) -> None:
        a = await self.member("a")
        a.worker("go")(Model.go)
        a.worker("power")(functools.partial(power, exponent=2))
        await self.refused(a, Other.go)
        await self.refused(a, power)
        self.assertEqual(await soon(a.run(Model.go, 2)), 2)

    async def test_a_wrapper_does_not_stand_for_the_function_that_it_wraps(self) -> None:
        a = await self.member("a")
        await self.refused(a, negated(declared_double))
        a.worker("power")(power)
        await self.refused(a, negated(power))
        self.assertEqual(await soon(a.run(a.worker("negative")(negated(power)), 2)), -8)
        self.assertEqual(await soon(a.run(power, 2)), 8)

        a.worker("negative-double")(negated(declared_double))
        self.assertEqual((await (await a.submit(declared_double, 2)).status()).skill, "declared_double")

    async def test_replicas_and_decorated_workers_are_the_same_function(self) -> None:
        a = await self.member("a")
        model = Model(10)
        a.worker("predict")(model.predict)
        a.worker("predict")(model.predict)
        self.assertEqual(await soon(a.run(model.predict, 2)), 20)

        a.worker("power")(negated(power))
        self.assertEqual(await soon(a.run(power, 2)), -8)
        # A decorator above `@mesh.worker` does not affect the worker.
        a.worker("opposite")(vars(opposite)["__wrapped__"])
        self.assertEqual(await soon(a.run(opposite, 2)), 2)

    async def test_a_skill_may_be_declared_again_only_by_a_reload(self) -> None:
        a, b = await self.pair()
        users = self.module("selection_users")
        a.offer(users)
        old = users.export_all
        importlib.reload(users)
        for mesh in a, b:
            for function in old, users.export_all:
                self.assertEqual(await soon(mesh.run(function, 2)), "selection_users")

        orders = self.module("selection_orders")
        await self.refused(b, orders.export_all)
        self.assertEqual(await soon(b.run("export_all", 2)), "selection_users")
