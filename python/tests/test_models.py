"""Models of pydantic arrive as they were sent, or cause a warning or an error."""

import importlib.util
import json
import unittest
from dataclasses import make_dataclass
from pathlib import Path
from typing import Any
from uuid import UUID, uuid4

from gossip_mesh import InvalidInput, call
from gossip_mesh._annotations import warn_once
from gossip_mesh._values import decode, encode

from .test_compatibility import annotated


@unittest.skipUnless(importlib.util.find_spec("pydantic"), "needs pydantic")
class ModelTest(unittest.TestCase):
    def setUp(self) -> None:
        warn_once.cache_clear()
        self.pydantic = importlib.import_module("pydantic")
        self.model = self.pydantic.create_model
        self.change = self.model(
            "Change",
            __config__={"frozen": True},
            name=(str, ' :" :\\'),
            mail=(str | None, self.pydantic.Field(None, alias="Mail")),
            id=(UUID, self.pydantic.Field(default_factory=uuid4)),
        )

    def test_unset_fields_stay_unset_at_any_depth(self) -> None:
        change = self.change
        first = change(name="new")
        second = change(Mail=None)
        record = make_dataclass("Record", [("change", change)])
        root = self.pydantic.RootModel[change]
        renamed = self.model("Renamed", size=(int, self.pydantic.Field(0, serialization_alias="Size")))
        cases: list[tuple[Any, object]] = [
            (change | None, first),
            (list[change], [first, second]),  # type: ignore[valid-type]
            (set[change], {second}),  # type: ignore[valid-type]
            (dict[int, change], {1: first, 2: second}),  # type: ignore[valid-type]
            (record, record(second)),
            (root, root(first)),
            (renamed, renamed(size=0)),
        ]
        holders = [(self.model("Holder", it=(kind, ...)), value) for kind, value in cases]
        for kind, value in cases + [(holder, holder(it=value)) for holder, value in holders]:
            with self.subTest(value=value):
                dump = self.pydantic.TypeAdapter(kind).dump_json
                copy = decode(encode(value), kind)
                self.assertEqual(copy, value)
                self.assertEqual(dump(copy, exclude_unset=True), dump(value, exclude_unset=True))

    def test_other_readers_get_all_fields(self) -> None:
        change = self.change()
        fields = change.model_dump(mode="json", by_alias=True)
        self.assertEqual(json.loads(encode(change)), fields)
        self.assertEqual(encode(decode(encode(change), dict)), encode(fields))

    def test_a_subclass_arrives_as_its_base_with_one_warning(self) -> None:
        value = self.model("Refund", __base__=self.change, amount=(int, ...))(amount=5)
        for kind in self.change, self.change | None:
            warn_once.cache_clear()
            with self.assertLogs("gossip_mesh") as logged:
                copies = [decode(call(annotated(kind), value).data, kind) for _ in range(2)]
            self.assertEqual([(type(it), it.id) for it in copies], [(self.change, value.id)] * 2)
            (warning,) = logged.output
            self.assertIn("'amount'", warning)
        self.assertRaises(InvalidInput, encode, self.model("Holder", it=(self.change, ...))(it=value))

    def test_a_union_takes_the_class_with_all_fields_without_a_warning(self) -> None:
        refund = self.model("Refund", __base__=self.change, amount=(int, ...))
        older = self.model("Refund", amount=(int, ...))
        value = refund(amount=5)
        either = self.change | refund
        with self.assertNoLogs("gossip_mesh"):
            self.assertEqual(decode(call(annotated(either), value).data, either), value)
            self.assertEqual(decode(encode(older(amount=5)), either).amount, 5)

    def test_a_union_whose_classes_all_lose_fields_takes_the_one_without_a_fitting_subclass(self) -> None:
        base = self.model("Base", name=(str, ...))
        other = self.model("Other", name=(str, ...))
        _subclass = self.model("Subclass", __base__=base, amount=(int, ...))
        newer = self.model("Other", name=(str, ...), amount=(int, ...))
        with self.assertLogs("gossip_mesh"):
            self.assertIsInstance(decode(encode(newer(name="a", amount=5)), base | other), other)

    def test_a_lost_field_of_an_inner_model_causes_a_warning(self) -> None:
        refund = self.model("Refund", __base__=self.change, amount=(int, ...))
        value = self.model("Holder", it=(refund, ...))(it=refund(amount=5))
        with self.assertLogs("gossip_mesh") as logged:
            decode(encode(value), self.model("Holder", it=(self.change, ...)))
        self.assertIn("'amount'", logged.output[0])

    def test_a_newer_form_of_a_model_passes_with_a_warning(self) -> None:
        newer = self.model("Change", name=(str, ...), town=(str, "Ulm"))
        with self.assertLogs("gossip_mesh") as logged:
            self.assertEqual(decode(encode(newer(name="a")), self.change).name, "a")
        self.assertIn("'town'", logged.output[0])

    def test_bytes_in_a_dict_reach_a_model(self) -> None:
        self.assertEqual(decode(encode({"data": b"abc"}), self.model("File", data=(bytes, ...))).data, b"abc")

    def test_objects_beside_bytes_reach_only_a_model_that_decodes_base64(self) -> None:
        fields = {"data": b"abc", "path": Path("a")}
        file = self.model("File", data=(self.pydantic.Base64Bytes, ...), path=(Path, ...))
        with self.assertLogs("gossip_mesh"):
            self.assertEqual(dict(decode(encode(fields), file)), fields)
        for kind in bytes, self.pydantic.SecretBytes:
            self.assertRaises(InvalidInput, decode, encode(fields), self.model("File", data=(kind, ...)))

    def test_a_union_passes_over_a_model_that_cannot_write_the_value(self) -> None:
        anything = self.model("Anything", __config__={"extra": "allow"})
        self.assertEqual(decode(encode({"data": b"abc"}), anything | dict), {"data": b"abc"})
