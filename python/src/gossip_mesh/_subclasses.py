"""Finds objects that would arrive as their base class. No class is sent, so only the sender sees all of them."""

import dataclasses
from collections import deque
from collections.abc import Iterable, Iterator, Mapping
from typing import Any

from ._kinds import classes_of, lost_subclass
from ._models import generic_origin, is_model
from .errors import InvalidInput


def check_subclasses(kind: object, value: object) -> None:
    """Raises InvalidInput if the kind names the base of a dataclass or model in the value, but not its own class."""
    derived = [it for it in set(_record_classes(value)) if any(map(_is_record, it.__mro__[1:]))]
    if not derived:
        return
    try:
        named = {generic_origin(it) for it in classes_of(kind) if _is_record(it)}
    except InvalidInput:
        # The reader reports such a kind.
        return

    for sent in derived:
        nearest = next((it for it in sent.__mro__ if it in named), sent)
        if nearest is not sent:
            raise lost_subclass(sent, nearest)


def _is_record(kind: type) -> bool:
    return is_model(kind) or dataclasses.is_dataclass(kind)


def _record_classes(value: object) -> Iterator[type]:
    if _is_record(type(value)):
        yield generic_origin(type(value))
    for part in _parts(value):
        if not isinstance(part, str | int | float):
            yield from _record_classes(part)


def _parts(value: Any) -> Iterable[object]:
    """The fields of a model are left out, because they are checked when it is written."""
    if dataclasses.is_dataclass(value):
        return [getattr(value, it.name) for it in dataclasses.fields(value)]
    if isinstance(value, Mapping):
        return [*value, *value.values()]
    return value if isinstance(value, list | tuple | set | frozenset | deque) else ()
