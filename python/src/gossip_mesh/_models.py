"""Writes and reads the models of pydantic, without importing it.

The JSON of a model has all its fields, since other readers do not know the defaults, and a default may be random.
`Fields` names those that the sender has not set.
"""

import dataclasses
import json
from collections import deque
from collections.abc import Iterator, Mapping
from typing import Any


class Fields(dict[str, Any]):
    """A JSON object. The keys in `unset` have the defaults of a model."""

    unset: frozenset[str] = frozenset()


def is_model(kind: object) -> bool:
    """Whether the class has the methods of a model of pydantic."""
    return hasattr(kind, "model_dump") and hasattr(kind, "model_validate")


def model_content(model: Any) -> object:
    """Raises ValueError if the model's JSON lacks something: it hides secrets, and writes NaN as null."""
    if not hasattr(model, "model_validate_json"):
        return model.model_dump()

    equal_forms = []
    for by_alias in (True, False):
        text = model.model_dump_json(by_alias=by_alias, round_trip=True)
        try:
            copy = model.model_validate_json(text)
            content = json.loads(text, object_hook=Fields)
            _note_unset(model, content)
            restore_unset(copy, content)
            if dict(copy) != dict(model):
                continue
        except ValueError:
            continue
        if _set_fields(copy, content) == _set_fields(model, content):
            return content
        equal_forms.append(content)

    # A model with its own serializer decides by itself which fields count as set.
    if equal_forms:
        return equal_forms[0]
    raise ValueError(f"this {type(model).__name__} is not the same after a round trip through JSON")


def restore_unset(value: object, node: object) -> None:
    """Takes a value that was read from `node`, and unsets the fields that its sender had not set."""
    for model, fields in _models_in(value, node):
        if isinstance(fields, Fields) and fields.unset:
            keys = _keys(type(model), fields)
            model.model_fields_set.difference_update(name for name, key in keys.items() if key in fields.unset)


def lost_fields(value: object, node: object) -> Iterator[tuple[type, set[str]]]:
    """Takes a value that was read from `node`. Yields the class of each model that has ignored keys, with the keys."""
    for model, fields in _models_in(value, node):
        if (lost := fields.keys() - _keys(type(model), fields).values()) and not model.model_extra:
            yield type(model), lost


def fits_subclass(kind: type[object], node: object) -> bool:
    """Whether a subclass of a model has a field for each key of a JSON object."""
    if not isinstance(node, dict) or not hasattr(kind, "model_fields"):
        return False
    return any(not node.keys() - _keys(it, node).values() or fits_subclass(it, node) for it in kind.__subclasses__())


def has_undecoded_bytes(value: Any, node: object) -> bool:
    """Whether a value that was read from `node` has taken some text for bytes, letter by letter."""
    if hasattr(value, "get_secret_value"):
        value = value.get_secret_value()
    if isinstance(value, bytes) and isinstance(node, str):
        return bool(value) and value == node.encode()
    if isinstance(value, set | frozenset) and isinstance(node, list):
        return any(it and isinstance(it, str) and it.encode() in value for it in node)
    return any(has_undecoded_bytes(part, part_node) for part, part_node in _parts(value, node))


def _note_unset(value: object, node: object) -> None:
    for model, fields in _models_in(value, node):
        keys = _keys(type(model), fields)
        fields.unset = frozenset(key for name, key in keys.items() if name not in model.model_fields_set)


def _set_fields(value: object, node: object) -> list[set[str]]:
    return [model.model_fields_set for model, _ in _models_in(value, node)]


def _is_root(kind: type) -> bool:
    return getattr(kind, "__pydantic_root_model__", False)


def _keys(kind: Any, node: Mapping[str, object]) -> dict[str, str]:
    """The key of each field that a JSON object has."""
    keys = {}
    for name, field in kind.model_fields.items():
        for key in (field.serialization_alias, field.validation_alias, name):
            if isinstance(key, str) and key in node:
                keys[name] = key
                break
    return keys


def _models_in(value: Any, node: Any) -> Iterator[tuple[Any, Any]]:
    """Yields each model in a value, with its JSON object."""
    if isinstance(node, dict) and hasattr(value, "model_fields_set") and not _is_root(type(value)):
        yield value, node
    for part, part_node in _parts(value, node):
        if isinstance(part_node, dict | list):
            yield from _models_in(part, part_node)


def _parts(value: Any, node: Any) -> Iterator[tuple[Any, Any]]:
    """Yields the fields or items of a value, each with its JSON."""
    if _is_root(type(value)):
        yield value.root, node
    elif isinstance(node, dict):
        yield from _named_parts(value, node)
    elif isinstance(node, list) and isinstance(value, list | tuple | deque) and len(value) == len(node):
        yield from zip(value, node, strict=True)
    elif isinstance(node, list) and isinstance(value, set | frozenset):
        # The order of a set differs between processes.
        models = [it for it in value if hasattr(it, "model_fields_set")]
        by_text = {
            repr(it.model_dump(mode="json", by_alias=by_alias, round_trip=True)): it
            for it in models
            for by_alias in (True, False)
        }
        yield from ((by_text.get(repr(it)), it) for it in node)


def _named_parts(value: Any, node: dict[str, Any]) -> Iterator[tuple[Any, Any]]:
    if hasattr(value, "model_fields_set"):
        yield from ((vars(value).get(name), node[key]) for name, key in _keys(type(value), node).items())
    elif dataclasses.is_dataclass(value):
        yield from ((getattr(value, it.name, None), node.get(it.name)) for it in dataclasses.fields(value))
    elif isinstance(value, Mapping) and value.keys() == node.keys():
        yield from ((it, node[key]) for key, it in value.items())
    elif isinstance(value, Mapping) and len(value) == len(node):
        yield from zip(value.values(), node.values(), strict=True)
