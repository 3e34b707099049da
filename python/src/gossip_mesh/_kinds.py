"""Makes a value of an annotated type from JSON. A kind is such an annotation."""

import collections
import contextlib
import dataclasses
import functools
import inspect
import json
import types
import typing
from collections import abc
from collections.abc import Callable
from contextvars import ContextVar
from enum import Enum
from pathlib import PurePath
from typing import Any, Literal, NamedTuple, TypeVar

from ._annotations import warn_once, written_annotations
from ._marks import COLLECTIONS, SCALARS, Mark, Marked, dumps, loads, to_json
from ._models import Fields, fits_subclass, has_undecoded_bytes, is_model, lost_fields, restore_unset
from .errors import InvalidInput

# Collects the warnings about lost fields and types while one choice of a union is tried.
_LOSSES: ContextVar[list[str]] = ContextVar("gossip_losses")

# Takes a result of `loads`, and raises InvalidInput if that does not fit.
Reader = Callable[[Any], Any]

_KINDS = "use a JSON type, bytes, a date, UUID, Decimal, an enum, a dataclass, a model, a container or a union"
_READ_SCALAR: dict[int, Reader] = {scalar.mark: scalar.read for scalar in SCALARS.values()}
_COLLECTION_OF: dict[int, type] = {mark: kind for kind, mark in COLLECTIONS.items()}
_PLAIN_MODULES = ("builtins", "collections", "collections.abc", "numbers", "typing")
_WRAPPERS = ("Annotated", "Required", "NotRequired", "ReadOnly", "Final")


def reader(kind: object) -> Reader:
    """Raises InvalidInput for a kind of which no value can be made."""
    if kind is None:
        return restore
    if isinstance(kind, str | int | float | tuple | list | dict):
        raise InvalidInput(
            f"{kind!r:.80} is no type that can be used as a kind",
            "to pass several arguments, use call(skill, first, second)",
        )
    try:
        return _cached_reader(kind)
    except TypeError:
        # The metadata of Annotated need not be hashable.
        return _Builder().build(kind)


@functools.lru_cache(1024)
def _cached_reader(kind: object) -> Reader:
    return _Builder().build(kind)


def is_plain(kind: object) -> bool:
    """Whether the kind only describes built-in values. Other kinds make objects, such as dates and dataclasses."""
    builder = _Builder()
    builder.build(kind)
    return all(it.__module__ in _PLAIN_MODULES or hasattr(it, "__total__") for it in builder.classes)


def restore(node: Any) -> Any:
    """Reads a value that has no annotation."""
    if isinstance(node, list):
        return [restore(it) for it in node]
    if isinstance(node, dict):
        return _read_entries(dict, restore, restore, node)
    if not isinstance(node, Marked):
        return node
    if node.mark in _READ_SCALAR:
        return _construct("value", _READ_SCALAR[node.mark], node.value)
    if node.mark in _COLLECTION_OF:
        return _construct("value", _COLLECTION_OF[node.mark], restore(node.value))
    hint = "pass its class as the kind or annotate the parameter with it; use kind=dict to get its fields"
    raise InvalidInput(f"received an object of an unknown class: {_plain(node)!r:.80}", hint)


def _plain(node: Any) -> Any:
    """The value as other languages read it."""
    if isinstance(node, Marked):
        return _plain(node.value)
    if isinstance(node, dict):
        fields = Fields((key, _plain(value)) for key, value in node.items())
        if isinstance(node, Fields):
            fields.unset = node.unset
        return fields
    return [_plain(it) for it in node] if isinstance(node, list) else node


def _name(kind: object) -> str:
    return kind.__name__ if isinstance(kind, type) and not typing.get_args(kind) else str(kind)


def _mismatch(kind: object, node: Any) -> InvalidInput:
    try:
        value = restore(node)
    except InvalidInput:
        value = _plain(node)
    return InvalidInput(f"expected {_name(kind)}, but got {value!r:.80}")


def _construct(kind: object, make: Callable[..., Any], /, *args: Any, **kwargs: Any) -> Any:
    try:
        return make(*args, **kwargs)
    except Exception as error:
        raise InvalidInput(f"cannot make a {_name(kind)}: {error}") from error


def _content(node: Any) -> Any:
    return node.value if isinstance(node, Marked) and node.mark == Mark.OBJECT else node


def _items(kind: object, node: Any) -> list[Any]:
    items = node.value if isinstance(node, Marked) else node
    if not isinstance(items, list):
        raise _mismatch(kind, node)
    return items


def _entries(kind: object, node: Any) -> dict[str, Any]:
    if not isinstance(entries := _content(node), dict):
        raise _mismatch(kind, node)
    return entries


def read_named(name: str, read: Reader, node: Any) -> Any:
    """Reads a field or an argument. An error has its name."""
    try:
        return read(node)
    except InvalidInput as error:
        raise InvalidInput(f"{name}: {error.message}", error.hint) from error.__cause__


def _read_json(kind: type, node: Any) -> Any:
    if isinstance(node, kind):
        return node
    if kind is float and isinstance(node, int):
        return float(node) if abs(node) <= 2**53 else node
    raise _mismatch(kind, node)


def _read_scalar(kind: type, node: Any) -> Any:
    scalar = SCALARS[kind]
    if isinstance(node, Marked) and node.mark == scalar.mark:
        return _construct(kind, scalar.read, node.value)
    # Other languages send no type marks. Bytes require one, because ordinary text can be valid base64.
    if isinstance(node, str | int | float) and kind is not bytes:
        return _construct(kind, scalar.read, node)
    raise _mismatch(kind, node)


def _read_literal(kind: object, node: Any) -> Any:
    for choice in typing.get_args(kind):
        with contextlib.suppress(InvalidInput):
            if type(value := reader(type(choice))(node)) is type(choice) and value == choice:
                return choice
    raise _mismatch(kind, node)


def _read_instance(kind: type, node: Any) -> Any:
    value = restore(node)
    # Most protocols cannot be checked.
    with contextlib.suppress(TypeError):
        if not isinstance(value, kind):
            raise _mismatch(kind, node)
    return value


def _has_bytes(node: Any) -> bool:
    if isinstance(node, Marked):
        return node.mark == Mark.BYTES or _has_bytes(node.value)
    if isinstance(node, dict):
        return any(map(_has_bytes, node.values()))
    return isinstance(node, list) and any(map(_has_bytes, node))


def _read_model_with_bytes(kind: Any, node: Any) -> Any:
    """In JSON, most models would take the base64 of bytes for the bytes themselves. So JSON is the second choice."""
    try:
        return _construct(kind, kind.model_validate, restore(_content(node)))
    except InvalidInput:
        content = _plain(node)
        with contextlib.suppress(InvalidInput):
            model = _construct(kind, kind.model_validate_json, to_json(content))
            if not has_undecoded_bytes(model, content):
                _report_loss(f"bytes are passed to {_name(kind)} as base64")
                return model
        raise


def _read_model(kind: Any, node: Any) -> Any:
    if not hasattr(kind, "model_validate_json"):
        return _construct(kind, kind.model_validate, restore(_content(node)))

    content = _plain(node)
    if _has_bytes(node):
        model = _read_model_with_bytes(kind, node)
    else:
        model = _construct(kind, kind.model_validate_json, to_json(content))
    restore_unset(model, content)

    # The sender may have a subclass, or a newer form of the model.
    if isinstance(node, Marked):
        for base, lost in lost_fields(model, content):
            field = f"{min(lost)!r:.80}"
            _report_loss(f"an object with the field {field} is read as {_name(base)}, which has no such field")
    return model


def _report_loss(warning: str) -> None:
    if (losses := _LOSSES.get(None)) is None:
        warn_once(warning)
    else:
        losses.append(warning)


class _Choice(NamedTuple):
    """A value as one type of a union reads it, with the warnings about its lost fields and types."""

    value: Any
    losses: list[str]


def _try_choice(read: Reader, node: Any) -> _Choice:
    losses: list[str] = []
    token = _LOSSES.set(losses)
    try:
        return _Choice(read(node), losses)
    finally:
        _LOSSES.reset(token)


def _is_written_as(value: object, node: Any) -> bool:
    try:
        return repr(loads(dumps(value))) == repr(node)
    except ValueError:
        # A model may take a value that it cannot write.
        return False


def _read_union(kind: object, choices: list[Reader], node: Any) -> Any:
    fitting = []
    errors = []
    for read in choices:
        try:
            fitting.append(_try_choice(read, node))
        except InvalidInput as error:
            errors.append(error.message)
    if not fitting:
        raise InvalidInput(f"expected {kind}: {'; '.join(errors)}")

    if len(fitting) > 1:
        # Prefer a candidate that serialises to the received form, then one that loses no fields.
        same = [it for it in fitting if _is_written_as(it.value, node)]
        fitting = same or [it for it in fitting if not it.losses] or fitting
        # As a last resort, skip a class if the lost fields belong to one of its subclasses.
        fitting = [it for it in fitting if not (it.losses and fits_subclass(type(it.value), _plain(node)))] or fitting
    chosen = fitting[0]
    if any(it.value != chosen.value for it in fitting[1:]):
        hint = "give each class a field that distinguishes it from the others, such as a Literal"
        raise InvalidInput(f"{_plain(node)!r:.80} matches several types in {kind}", hint)

    for warning in chosen.losses:
        _report_loss(warning)
    return chosen.value


def _read_collection(kind: type, read: Reader, node: Any) -> Any:
    items = [read(it) for it in _items(kind, node)]
    if not inspect.isabstract(kind):
        make = kind
    elif issubclass(kind, abc.Set):
        make = set
    else:
        make = _COLLECTION_OF.get(node.mark, list) if isinstance(node, Marked) else list
    if len(collection := _construct(kind, make, items)) != len(items):
        raise _mismatch(kind, node)
    return collection


def _read_tuple(kind: object, places: list[Reader], node: Any) -> tuple[Any, ...]:
    if len(items := _items(kind, node)) != len(places):
        raise _mismatch(kind, node)
    return tuple(read(item) for read, item in zip(places, items, strict=True))


def _read_key(read: Reader, name: str, mark: int | None) -> Any:
    if mark == Mark.JSON_KEY:
        return read(_construct("key", json.loads, name))
    if mark == Mark.OTHER_KEY and read is restore:
        raise InvalidInput(f"the key {name!r} was not a string", "specify the key type, as in dict[date, int]")
    try:
        return read(name)
    except InvalidInput:
        with contextlib.suppress(ValueError):
            return read(json.loads(name))
        raise


def _read_entries(kind: type, read_key: Reader, read_value: Reader, node: Any) -> Any:
    entries = {}
    for name, value in _entries(kind, node).items():
        mark = None
        if isinstance(value, Marked) and value.mark in (Mark.JSON_KEY, Mark.OTHER_KEY):
            mark, value = value.mark, value.value
        entries[_read_key(read_key, name, mark)] = read_named(name, read_value, value)
    if kind is collections.defaultdict:
        return collections.defaultdict(None, entries)
    return entries if kind is dict or inspect.isabstract(kind) else _construct(kind, kind, entries)


def _read_typed_dict(kind: type, fields: dict[str, Reader], required: set[str], node: Any) -> dict[str, Any]:
    entries = _entries(kind, node)
    if missing := required - entries.keys():
        raise InvalidInput(f"{_name(kind)} is missing the key {min(missing)!r}")
    return {name: read_named(name, fields.get(name, restore), value) for name, value in entries.items()}


def _read_dataclass(kind: type, fields: dict[str, Reader], node: Any) -> Any:
    entries = _entries(kind, node)
    if unknown := entries.keys() - fields.keys():
        raise InvalidInput(f"{_name(kind)} has no field {min(unknown)!r}")
    values = {name: read_named(name, fields[name], value) for name, value in entries.items()}
    arguments = {it.name: values[it.name] for it in dataclasses.fields(kind) if it.init and it.name in values}
    instance = _construct(kind, kind, **arguments)
    # The fields of a sent instance have been through `__post_init__` already.
    for name in values.keys() if isinstance(node, Marked) else values.keys() - arguments.keys():
        object.__setattr__(instance, name, values[name])
    return instance


class _Builder:
    """Builds the reader of one kind, which may contain itself."""

    def __init__(self) -> None:
        self.classes: set[type] = set()
        self._named: dict[object, Reader] = {}

    def build(self, kind: Any) -> Reader:
        origin = typing.get_origin(kind) or kind
        args = typing.get_args(kind)
        if kind is Any or kind is object or isinstance(kind, TypeVar | typing.ForwardRef | str):
            return restore
        if kind is None:
            return self.build(type(None))
        if origin in (typing.Union, types.UnionType):
            return functools.partial(_read_union, kind, [self.build(it) for it in args])
        if origin is Literal:
            return functools.partial(_read_literal, kind)
        if args and origin.__module__.startswith("typing") and getattr(origin, "__name__", "") in _WRAPPERS:
            return self.build(args[0])
        if hasattr(kind, "__supertype__"):
            return self.build(kind.__supertype__)
        if type(origin).__name__ == "TypeAliasType":
            return self._once(kind, lambda: self.build(_substitute(origin.__value__, origin, args)))
        if not isinstance(origin, type):
            raise InvalidInput(f"{kind!r:.80} is no type that can be sent", _KINDS)
        self.classes.add(origin)
        return self._of_class(kind, origin, args)

    def _of_class(self, kind: Any, origin: type, args: tuple[Any, ...]) -> Reader:
        if origin in (str, int, float, bool, type(None)):
            return functools.partial(_read_json, origin)
        if origin in SCALARS:
            return functools.partial(_read_scalar, origin)
        if origin is bytearray:
            return lambda node: bytearray(_read_scalar(bytes, node))
        if issubclass(origin, Enum):
            return lambda node: _construct(origin, origin, restore(_content(node)))
        if issubclass(origin, PurePath):
            return lambda node: _construct(origin, origin, _read_json(str, _content(node)))
        if issubclass(origin, str | int | float):
            base = next(it for it in (str, int, float) if issubclass(origin, it))
            return lambda node: _construct(origin, origin, _read_json(base, node))
        if is_model(origin):
            return functools.partial(_read_model, origin)
        if dataclasses.is_dataclass(origin) or hasattr(origin, "__total__") or hasattr(origin, "_fields"):
            return self._once(kind, lambda: self._of_record(origin, args))
        if issubclass(origin, abc.Mapping):
            key, value = (*args, Any, Any)[:2]
            return functools.partial(_read_entries, origin, self.build(key), self.build(value))
        if origin is tuple and args and args[-1] is not Ellipsis:
            return functools.partial(_read_tuple, kind, [self.build(it) for it in args if it != ()])
        is_collection = issubclass(origin, list | tuple | set | frozenset | collections.deque)
        if is_collection or (args and issubclass(origin, abc.Iterable) and _holds_json(origin)):
            return functools.partial(_read_collection, origin, self.build(args[0] if args else Any))
        if getattr(origin, "_is_protocol", False) or _holds_json(origin):
            return functools.partial(_read_instance, origin)
        raise InvalidInput(f"{_name(origin)} is no type that can be sent", _KINDS)

    def _once(self, kind: object, build: Callable[[], Reader]) -> Reader:
        if kind not in self._named:
            self._named[kind] = lambda node: self._named[kind](node)
            self._named[kind] = build()
        return self._named[kind]

    def _of_record(self, origin: Any, args: tuple[Any, ...]) -> Reader:
        try:
            hints = typing.get_type_hints(origin, localns={origin.__name__: origin})
        except (NameError, TypeError) as error:
            if dataclasses.is_dataclass(origin):
                hint = "define the types of its fields at the top level of a module"
                raise InvalidInput(f"cannot read the annotations of {_name(origin)}: {error}", hint) from None
            hints = {}

        def fields(names: abc.Iterable[str]) -> dict[str, Reader]:
            return {name: self.build(_substitute(hints.get(name, Any), origin, args)) for name in names}

        if hasattr(origin, "__total__"):
            # `__required_keys__` overlooks NotRequired in an annotation that is text.
            written = written_annotations(origin)
            required = {it for it in origin.__required_keys__ if "NotRequired" not in str(written[it])}
            return functools.partial(_read_typed_dict, origin, fields(hints), required)
        if hasattr(origin, "__dataclass_fields__"):
            return functools.partial(_read_dataclass, origin, fields(it.name for it in dataclasses.fields(origin)))
        places = list(fields(origin._fields).values())
        return lambda node: origin(*_read_tuple(origin, places, node))


def _holds_json(kind: type) -> bool:
    """Whether the class is an abstract one, such as Sequence or Number, with instances that can be sent."""
    with contextlib.suppress(TypeError):
        return any(issubclass(it, kind) for it in (str, int, list, dict, set))
    return False


def _substitute(hint: Any, generic: Any, args: tuple[Any, ...]) -> Any:
    """Puts the arguments of a generic type in the places of its variables."""
    known = dict(zip(getattr(generic, "__parameters__", ()), args, strict=False))
    if isinstance(hint, TypeVar):
        return known.get(hint, Any)
    if known and typing.get_origin(hint) and (variables := getattr(hint, "__parameters__", ())):
        return hint[tuple(known.get(it, Any) for it in variables)]
    return hint
