"""The conversion of values and arguments, without an agent."""

import collections
import enum
import functools
import importlib
import importlib.util
import json
import sys
import unittest
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import date, datetime, time, timedelta, timezone
from decimal import Decimal
from pathlib import Path
from typing import Annotated, Any, Generic, Literal, NamedTuple, NewType, TypedDict, TypeVar
from uuid import UUID

from gossip_mesh import InvalidInput, call
from gossip_mesh._calls import Target
from gossip_mesh._signature import Signature, encode_arguments
from gossip_mesh._values import JSON_END, decode, decode_result, encode, encode_part

T = TypeVar("T")
Name = NewType("Name", str)
DAY = date(2030, 1, 31)


class Colour(enum.Enum):
    RED = "red"


@dataclass(frozen=True)
class Tree:
    colour: Colour
    children: "tuple[Tree, ...]" = ()


@dataclass
class Box(Generic[T]):
    items: list[T]


@dataclass
class Price:
    cents: int
    text: str = field(init=False)

    def __post_init__(self) -> None:
        self.cents *= 100
        self.text = str(self.cents)


@dataclass
class Cat:
    name: str


@dataclass
class Dog:
    name: str


class Point(NamedTuple):
    x: int
    day: date


class Row(TypedDict):
    day: date


WITHOUT_KIND: list[object] = [
    *["42 \t\n", "  \t\n", '{"$args":[1],"$kwargs":{}} \t\n', ["\t  \t"], {"": 1, "mark": 1}],
    *[(), (1, (2, [3])), {1, 2}, frozenset({(1, 2)}), {"a": b"abc"}, 2**80],
    *[{1: "a", "b": (2,), None: 3, 2.5: 4, False: 5}, {"$args": [1], "$kwargs": {}}],
    *[
        DAY,
        datetime(2030, 1, 31, 1, 2, 3, 4, timezone.utc),
        time(1, 2),
        timedelta(1, 2, 3),
        UUID(int=7),
        Decimal("1.10"),
    ],
]
WITH_KIND: list[tuple[Any, object]] = [
    (str, "42 \t\n"),
    (bytes | None, b"abc"),
    (bytes | None, None),
    (str | None, "null"),
    (int | str, "7"),
    (float | int, 7),
    (date | str, "2030-01-31"),
    (str | date, DAY),
    (list[int] | tuple[int, ...], (1,)),
    (dict[int, str], {1: "a"}),
    (dict[date, set[UUID]], {DAY: {UUID(int=1)}}),
    (dict[tuple[int, int], Colour], {(1, 2): Colour.RED}),
    (Mapping[Name, Sequence[int]], {"a": [1]}),
    (collections.Counter[str], collections.Counter("a")),
    (collections.deque[int], collections.deque([1])),
    (Annotated[int, []], 1),
    (Literal["a", 1], 1),
    (Tree, Tree(Colour.RED, (Tree(Colour.RED),))),
    (Box[Cat], Box([Cat("a")])),
    (Price, Price(2)),
    (Cat | Price | None, Price(2)),
    (Point, Point(1, DAY)),
    (Row, {"day": DAY}),
    (Path, Path("/a")),
]
MISFITS: list[tuple[Any, object]] = [
    *[
        (str, None),
        (str, 7),
        (str, DAY),
        (int, 1.5),
        (int, ""),
        (list, ""),
        (bool, 1),
        (Literal[1], True),
        (Colour, "blue"),
    ],
    *[
        (list[int], ["1"]),
        (list[bytes], ["abcd"]),
        (set[int], [1, 1]),
        (tuple[int, int], (1,)),
        (dict[str, int], {1: 1}),
    ],
    *[(date, datetime(2030, 1, 1, tzinfo=timezone.utc)), (Row, {}), (Cat, {}), (Cat, {"name": "a", "age": 1})],
    *[(Cat | Dog, Dog("a")), (None, Cat("a")), (dict[str, Any], {"a": Colour.RED}), (None, {DAY: 1})],
]


def received(function: Callable[..., object], *args: object, **kwargs: object) -> object:
    given, named = Signature(function).read(encode_arguments(args, kwargs))
    return function(*given, **named)


class ValueTest(unittest.TestCase):
    def test_values_of_built_in_types_arrive_without_a_kind(self) -> None:
        for value in WITHOUT_KIND:
            self.assertEqual(repr(decode(encode(value))), repr(value))
            self.assertEqual(repr(received(lambda it: it, value)), repr(value))

    def test_a_kind_makes_the_value_that_was_sent(self) -> None:
        for kind, value in WITH_KIND:
            self.assertEqual(repr(decode(encode(value), kind)), repr(value))

    def test_a_value_that_does_not_fit_is_refused(self) -> None:
        for kind, value in MISFITS:
            with self.subTest(kind=kind), self.assertRaises(InvalidInput):
                decode(encode(value), kind)

    def test_a_value_that_would_change_is_not_sent(self) -> None:
        circle: list[object] = [DAY]
        circle.append(circle)
        for value in ({1: "a", "1": "b"}, [DAY, float("inf")], circle, iter([1]), Cat, timedelta(999_999, 0, 1)):
            self.assertRaises(InvalidInput, encode, value)

    def test_other_parsers_and_older_versions_read_plain_json(self) -> None:
        data = encode({1: (Cat("a"), DAY, b"abc")})
        self.assertEqual(json.loads(data), {"1": [{"name": "a"}, "2030-01-31", "YWJj"]})
        self.assertTrue(data.endswith(JSON_END))
        self.assertEqual(encode({"a": [1, None]}), b'{"a":[1,null]} \t\n')

    def test_stored_marks_keep_their_meaning(self) -> None:
        self.assertEqual(decode(b'\t [\t      "2030-01-31"\t,{"1":\t   2\t}]\t \t\n'), (DAY, {1: 2}))

    def test_a_kind_reads_the_json_of_other_languages(self) -> None:
        self.assertEqual(decode(b'{\n\t"1": {"day": "2030-01-31"}\n}', dict[int, Row]), {1: {"day": DAY}})
        self.assertEqual(decode(b"2030-01-31T00:00:00Z", datetime), datetime(2030, 1, 31, tzinfo=timezone.utc))

    def test_the_values_of_a_generator_are_a_list(self) -> None:
        for values in ([], [{"a": 1}], [(1,), None]):
            data = b"".join(map(encode_part, values))
            self.assertEqual(decode_result(data, None if values else list), values)

    def test_annotations_lead_each_argument(self) -> None:
        def several(cat: Cat, plain, *days: date, colour: "Colour", **dogs: Dog) -> object:  # type: ignore[no-untyped-def]
            return cat, plain, days, colour, dogs

        got = received(several, Cat("a"), "b", DAY, colour=Colour.RED, rex=Dog("c"))
        self.assertEqual(got, (Cat("a"), "b", (DAY,), Colour.RED, {"rex": Dog("c")}))
        with self.assertRaisesRegex(InvalidInput, "the argument cat of several: name: expected str, but got 1"):
            received(several, {"name": 1}, "b", colour="red")

    def test_a_task_without_a_value_calls_a_function_without_arguments(self) -> None:
        def counted(count: int = 3) -> int:
            return count

        self.assertEqual([received(lambda: 1, ""), received(counted, ""), received(lambda it: it, "")], [1, 3, ""])

    def test_the_documented_form_of_several_arguments_may_be_written_by_hand(self) -> None:
        self.assertEqual(received(lambda a, b: a + b, {"$args": [1], "$kwargs": {"b": 2}}), 3)

    def test_a_parameter_of_bytes_refuses_json(self) -> None:
        def raw(data: bytes) -> bytes:
            return data

        self.assertEqual(received(raw, b"null"), b"null")
        self.assertRaises(InvalidInput, received, raw, None)

    def test_a_type_that_cannot_be_sent_is_refused_unless_it_has_a_default(self) -> None:
        def needs(test: unittest.TestCase) -> None: ...
        def has(value: int, test: unittest.TestCase = self) -> Iterator[Cat]:
            yield Cat("a")

        self.assertRaisesRegex(InvalidInput, "parameter test of needs", Signature(needs).check)
        Signature(has).check()
        self.assertEqual(Signature(has).result_kind, list[Cat])

    def test_a_decorator_may_fill_a_parameter(self) -> None:
        def first(prefix: str, day: date) -> object:
            return prefix, day

        def unsendable(cat: Cat, count: int = 1, *, test: unittest.TestCase) -> object:
            return cat, count

        with_prefix: Any = functools.wraps(first)(lambda *args: first("on", *args))
        with_test: Any = functools.wraps(unsendable)(lambda *args: unsendable(*args, test=self))
        Signature(with_test).check()
        self.assertEqual(received(with_prefix, DAY), ("on", DAY))
        self.assertEqual(received(with_test, Cat("a"), 2), (Cat("a"), 2))
        self.assertEqual(call(with_prefix, DAY).data, encode(DAY))
        self.assertRaises(InvalidInput, call, with_prefix)

    def test_a_decorated_function_takes_several_arguments_in_a_dict(self) -> None:
        def add(first: int, second: int) -> int:
            return first + second

        decorated = functools.wraps(add)(lambda *args: add(*args))
        self.assertEqual(received(decorated, {"$args": [1, 2], "$kwargs": {}}), 3)

    def test_a_subclass_without_further_fields_arrives_as_its_base(self) -> None:
        class Lion(Cat): ...

        def feed(boxes: list[Box[Cat]]) -> None: ...

        data = call(feed, [Box([Cat("a"), Lion("b")])]).data
        self.assertEqual(decode(data, list[Box[Cat]]), [Box([Cat("a"), Cat("b")])])

    def test_equal_members_of_two_enums_arrive_as_the_first(self) -> None:
        Size = enum.IntEnum("Size", "SMALL")
        Rank = enum.IntEnum("Rank", "FIRST")
        self.assertIs(decode(encode(Rank.FIRST), Size | Rank), Size.SMALL)

    def test_options_take_spans_and_uuids(self) -> None:
        fields = Target.of("mail").fields({"delay": timedelta(minutes=1), "idempotency_key": UUID(int=1)})
        self.assertEqual(fields, {"can": "mail", "delay_ms": 60_000, "idempotency_key": str(UUID(int=1))})

    def test_an_annotation_may_name_a_type_that_only_type_checkers_know(self) -> None:
        unknown = "Unknown[int]" if sys.version_info >= (3, 14) else "'Unknown[int]'"
        source = f"class Sums(TypedDict): all: {unknown}\ndef job(a: {unknown}, b: Sums, c: Cat): return a, b, c"
        names: dict[str, Any] = {"Cat": Cat, "TypedDict": TypedDict}
        exec(source, names)  # noqa: S102
        with self.assertLogs("gossip_mesh"):
            self.assertEqual(received(names["job"], [1], {"all": 2}, Cat("a")), ([1], {"all": 2}, Cat("a")))

    @unittest.skipUnless(importlib.util.find_spec("pydantic"), "needs pydantic")
    def test_models_arrive_whole_or_are_refused(self) -> None:
        pydantic = importlib.import_module("pydantic")
        strict = pydantic.ConfigDict(strict=True)
        order = pydantic.create_model("Order", __config__=strict, day=(date, pydantic.Field(alias="Day")))
        self.assertEqual(decode(encode([order(Day=DAY)]), list[order]), [order(Day=DAY)])  # type: ignore[valid-type]
        self.assertRaisesRegex(InvalidInput, "cannot make a Order", decode, encode({"Day": "never"}), order)
        login = pydantic.create_model("Login", password=(pydantic.SecretStr, ...))
        self.assertRaisesRegex(InvalidInput, "not the same", encode, login(password="secret"))

    @unittest.skipUnless(importlib.util.find_spec("numpy"), "needs numpy")
    def test_numbers_and_arrays_of_numpy_are_sent(self) -> None:
        numpy = importlib.import_module("numpy")
        self.assertEqual(decode(encode([numpy.int64(1), numpy.float32(0.5)])), [1, 0.5])
        self.assertEqual(decode(encode(numpy.eye(1)), list[list[float]]), [[1.0]])
        self.assertRaises(InvalidInput, decode, encode(numpy.eye(1)))
