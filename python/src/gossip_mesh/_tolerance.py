"""Lets a value pass whose plain annotation is too narrow, such as 2.5 in a `list[int]`.

Only the outer type of a single argument or a result must fit. Other mismatches cause a warning.
"""

import contextlib
import typing
from typing import Any

from ._http import log
from ._kinds import is_plain, reader, restore
from ._values import JSON_END, NOT_JSON, decode_result, parse, read_data
from .errors import InvalidInput

_OUTER_KINDS = (bytes, str, dict, list, int, float, bool)


def _outer_kind(kind: object) -> object:
    outer = typing.get_origin(kind) or kind
    return outer if outer in _OUTER_KINDS else None


def _read_outer(data: bytes, kind: object) -> Any:
    outer = _outer_kind(kind)
    # A function may parse the JSON itself. None is left out, because the text "null" would pass for a value.
    if outer in (str, bytes) and parse(data) not in (None, NOT_JSON):
        return data if outer is bytes else data.removesuffix(JSON_END).decode()
    return read_data(data, reader(outer))


class Tolerance:
    """Handles the values that do not fit the annotations of one function. It warns of the first one."""

    def __init__(self, name: str) -> None:
        self._name = name
        self._has_warned = False

    def warn(self, misfit: str) -> None:
        if not self._has_warned:
            self._has_warned = True
            log.warning("a value does not match an annotation of %s, but is passed on anyway: %s", self._name, misfit)

    def usable_kind(self, kind: object) -> object:
        """Replaces a kind of which no value can be made by its outer type, or by None."""
        try:
            reader(kind)
        except InvalidInput as error:
            self.warn(error.message)
            return _outer_kind(kind)
        return kind

    def read_whole(self, data: bytes, kind: object, misfit: InvalidInput) -> Any:
        """Reads a single argument or a result that `kind` has refused, or raises `misfit`."""
        if is_plain(kind):
            with contextlib.suppress(InvalidInput):
                value = _read_outer(data, kind)
                self.warn(misfit.message)
                return value
        raise misfit

    def read_node(self, node: Any, kind: object, misfit: InvalidInput) -> Any:
        """The same for one of several arguments."""
        if is_plain(kind):
            with contextlib.suppress(InvalidInput):
                value = restore(node)
                self.warn(misfit.message)
                return value
        raise misfit

    def read_result(self, data: bytes, kind: object) -> Any:
        kind = self.usable_kind(kind)
        try:
            return decode_result(data, kind)
        except InvalidInput as misfit:
            return self.read_whole(data, kind, misfit)
