"""Types of arguments and results. `mypy --strict` fails if it misses one of the mistakes that are ignored here."""

from collections.abc import AsyncIterator, Generator, Iterator
from dataclasses import dataclass
from typing import TYPE_CHECKING

from gossip_mesh import InvalidInput, Mesh, Task, TaskFailed, blocking, call, worker

from .support import Case, soon

if TYPE_CHECKING:
    from typing_extensions import assert_type  # noqa: TC004


@dataclass
class Sum:
    total: int


@worker
def add(first: int, second: int = 1) -> Sum:
    return Sum(first + second)


@worker("sums", slots=2, retries=0)
async def count(end: int) -> AsyncIterator[Sum]:
    for total in range(end):
        yield Sum(total)


async def length(text: str) -> int:
    return len(text)


def spell(word: str) -> Iterator[str]:
    yield from word


def encode(word: str) -> Generator[bytes, None, None]:
    yield word.encode()


async def delegate(word: str) -> Iterator[str]:
    return spell(word)


def one() -> int:
    return 1


async def two() -> int:
    return 2


async def greet() -> AsyncIterator[str]:
    yield "hello"


def digits() -> Iterator[int]:
    yield from range(2)


async def check_kinds_of_jobs(mesh: Mesh, plain: blocking.Mesh) -> None:
    assert_type(await mesh.run(spell, "a"), str)
    assert_type(await mesh.run(encode, "a"), bytes)
    assert_type(await mesh.run(delegate, "a"), str)
    assert_type(await mesh.run(count, 1), list[Sum])
    assert_type(await mesh.run(one), int)
    assert_type(await mesh.run(two), int)
    assert_type(await mesh.run(greet), str)
    assert_type(await mesh.run(digits), list[int])
    assert_type(await mesh.run(call(delegate, "a")), str)
    assert_type(await mesh.submit(spell, "a"), Task[str])
    assert_type(await mesh.submit(two), Task[int])
    assert_type(await mesh.map(encode, ["a"]), list[bytes])
    assert_type(await mesh.map(count, [1]), list[list[Sum]])
    assert_type(plain.run(spell, "a"), str)
    assert_type(plain.run(one), int)
    assert_type(plain.submit(count, 1).result(), list[Sum])
    assert_type(plain.submit(greet).result(), str)
    assert_type(plain.map(spell, ["a"]), list[str])


async def checked_only(mesh: Mesh, plain: blocking.Mesh) -> None:
    assert_type(await mesh.run(call(add, 1, second=2)), Sum)
    assert_type(await mesh.run(call(count, 1)), list[Sum])
    assert_type(await mesh.run(length, "a"), int)
    assert_type(await mesh.run("length", "a", int), int)
    assert_type(await mesh.map(add, [1]), list[Sum])
    assert_type(await mesh.submit(call(length, "a"), delay=1), Task[int])
    assert_type(await mesh.task("id", list[Sum]).result(), list[Sum])
    assert_type(plain.submit(add, 1).result(timeout=1), Sum)
    assert_type(plain.task("id").result(int), int)
    assert_type(plain.map("length", ["a"], int), list[int])
    call(add, "1")  # type: ignore[call-overload]
    call(add, 1, third=3)  # type: ignore[call-arg, arg-type]
    await mesh.run(length, 1)  # type: ignore[arg-type]
    plain.map(add, ["1"])  # type: ignore[arg-type]
    plain.run("add", 1, 2)  # type: ignore[call-overload]


class FunctionTest(Case):
    async def test_a_function_gives_the_skill_and_the_kind_of_the_result(self) -> None:
        a = await self.member("a")
        a.offer(add, count)
        self.assertEqual(await soon(a.run(call(add, 1, second=2))), Sum(3))
        self.assertEqual(await soon(a.map(add, [1, 2])), [Sum(2), Sum(3)])
        for end in range(3):
            self.assertEqual(await soon(a.run("sums", end, list[Sum])), [Sum(it) for it in range(end)])
        self.assertEqual(await soon(a.run("sums", 0)), [])
        self.assertEqual([it async for it in a.stream(count, 2)], [Sum(0), Sum(1)])
        with self.assertRaisesRegex(TaskFailed, "argument first of add: expected int"):
            await soon(a.run(call("add", "1", 2), retries=0))

    async def test_each_kind_of_job_returns_the_type_that_checkers_infer(self) -> None:
        a = await self.member("a")
        for job in (spell, encode, delegate, one, two, greet, digits):
            a.worker(job.__name__)(job)
        with_argument = [a.run(spell, "ab"), a.run(encode, "ab"), a.run(delegate, "ab")]
        self.assertEqual([await soon(it) for it in with_argument], ["ab", b"ab", "ab"])
        without = [a.run(one), a.run(two), a.run(greet), a.run(digits)]
        self.assertEqual([await soon(it) for it in without], [1, 2, "hello", [0, 1]])

    async def test_mistakes_are_refused_before_any_work_is_done(self) -> None:
        a = await self.member("a")
        with self.assertRaisesRegex(InvalidInput, r"(?s)2 is no type.*call\("):
            await soon(a.run("add", 1, 2))  # type: ignore[call-overload]
        with self.assertRaisesRegex(InvalidInput, "Mesh is no type that can be sent"):
            await soon(a.run("add", 1, Mesh))
        with self.assertRaisesRegex(InvalidInput, "stands for one task"):
            await soon(a.map("add", [1, 2], idempotency_key="k"))
        self.assertRaisesRegex(InvalidInput, "cannot call add", call, add)
        self.assertRaisesRegex(InvalidInput, "declares no worker", a.offer, length)
        self.assertRaisesRegex(InvalidInput, "both declare", a.offer, add, worker("add")(lambda: 0))
        self.assertEqual((await a.api.call("GET /v1/tasks"))["tasks"], [])
