"""Converts between Python's values and the bytes in the cluster. Nothing is unpickled or evaluated."""

import inspect
import json
import typing
from collections.abc import Callable, Mapping
from typing import Any

from .errors import InvalidInput

Json = dict[str, Any]
Kind = type | None

# Follows each JSON value. Parsers in other languages skip it as white space; here it tells 7 from "7".
JSON_END = b" \t\n"
_ARGUMENTS = b'{"$args":'
_KINDS = (bytes, str, dict, list, int, float, bool)
to_json = json.JSONEncoder(separators=(",", ":"), ensure_ascii=False, allow_nan=False).encode


def encode(value: object) -> bytes:
    if isinstance(value, bytes | bytearray | memoryview):
        return bytes(value)
    try:
        return value.encode() if isinstance(value, str) else to_json(value).encode() + JSON_END
    except (TypeError, ValueError) as error:
        raise InvalidInput(f"cannot send the value: {error}", "values are bytes, text or JSON") from None


def decode(data: bytes, kind: Kind = None) -> Any:
    """Without a kind the result is JSON if Python sent JSON, else text if it is UTF-8, else bytes."""
    if kind is bytes:
        return data
    value: object = data
    try:
        value = text = data.decode()
        if kind is not str and (kind or data.endswith(JSON_END)):
            value = json.loads(text)
    except (ValueError, RecursionError):
        pass
    if kind is None or isinstance(value, kind):
        return value
    if kind is float and isinstance(value, int):
        return float(value)
    raise InvalidInput(f"expected {kind.__name__}, but got {value!r:.80}")


def to_field(name: str, data: bytes) -> Json:
    """The agent takes text as it is, and other bytes as hexadecimal digits."""
    try:
        return {name: data.decode()}
    except UnicodeDecodeError:
        return {f"{name}_hex": data.hex()}


def from_field(name: str, line: Mapping[str, Any]) -> bytes:
    if (digits := line.get(f"{name}_hex")) is not None:
        return bytes.fromhex(digits)
    return b"" if line.get(name) is None else encode(line[name])


def millis(seconds: float | None) -> int | None:
    return None if seconds is None else max(1, round(seconds * 1000))


def kinds_of(function: Callable[..., object]) -> tuple[Kind, Kind]:
    """The kinds that a function's annotations give for its first parameter and for its result."""
    try:
        hints, first = typing.get_type_hints(function), next(iter(inspect.signature(function).parameters), "")
    except (NameError, TypeError, ValueError):
        return None, None
    given, result = (typing.get_origin(hints.get(name)) or hints.get(name) for name in (first, "return"))
    return (given if given in _KINDS else None, result if result in _KINDS else None)


def encode_call(args: tuple[object, ...], kwargs: Mapping[str, object]) -> bytes:
    return encode(args[0] if len(args) == 1 and not kwargs else {"$args": args, "$kwargs": kwargs})


def decode_call(data: bytes, kind: Kind) -> tuple[list[Any], Json]:
    if data.startswith(_ARGUMENTS) and data.endswith(JSON_END):
        call = decode(data, dict)
        return call["$args"], call["$kwargs"]
    return [decode(data, kind)], {}
