"""Converts between Python's values and the bytes in the cluster. Nothing is unpickled or evaluated."""

import base64
import contextlib
import json
import math
import types
from collections.abc import Mapping
from datetime import timedelta
from typing import Any

from ._kinds import Reader, reader, restore
from ._marks import Mark, Marked, dumps, loads
from .errors import InvalidInput

Json = dict[str, Any]
Kind = type | types.UnionType | None

# Follows each JSON value. Parsers in other languages skip it as white space; here it tells 7 from "7".
JSON_END = b" \t\n"
# Follows each value that a generator yields, so that the joined parts are a list. Alone it is the empty list.
RECORD_END = b" " + JSON_END
NOT_JSON = object()


def encode(value: object) -> bytes:
    if isinstance(value, bytes | bytearray | memoryview):
        return bytes(value)
    if isinstance(value, str):
        data = _encode_text(value)
        # Text that would pass for JSON from Python travels as a JSON string.
        if parse(data) is NOT_JSON:
            return data
    return _encode_json(value) + JSON_END


def encode_part(value: object) -> bytes:
    """Encodes a value that a generator yields."""
    if isinstance(value, bytes | bytearray | memoryview):
        return bytes(value)
    return _encode_text(value) if isinstance(value, str) else _encode_json(value) + RECORD_END


def _encode_text(text: str) -> bytes:
    try:
        return text.encode()
    except ValueError as error:
        raise _unsendable(error) from None


def _encode_json(value: object) -> bytes:
    try:
        return dumps(value).encode()
    except (TypeError, ValueError, OverflowError, RecursionError) as error:
        raise _unsendable(error) from None


def _unsendable(error: Exception) -> InvalidInput:
    hint = "use bytes, text or JSON; dates, UUID, Decimal, enums, sets, dataclasses and models are also supported"
    return InvalidInput(f"cannot send the value: {error}", hint)


def parse(data: bytes) -> Any:
    """Returns the JSON that Python has sent, with its marks, or `NOT_JSON`."""
    if not data.endswith(JSON_END):
        return NOT_JSON
    try:
        if data.endswith(RECORD_END):
            records = [] if data == RECORD_END else data.split(RECORD_END)[:-1]
            return [loads(it.decode()) for it in records]
        return loads(data[: -len(JSON_END)].decode())
    except (ValueError, RecursionError):
        return NOT_JSON


def decode(data: bytes, kind: object = None) -> Any:
    """Without a kind the result is the value that Python sent as JSON, else text if it is UTF-8, else bytes."""
    return data if kind is bytes else read_data(data, reader(kind))


def decode_result(data: bytes, kind: object) -> Any:
    """An empty result may come from a generator that has yielded nothing."""
    try:
        return decode(data, kind)
    except InvalidInput:
        with contextlib.suppress(InvalidInput):
            if not data:
                return decode(RECORD_END, kind)
        raise


def read_data(data: bytes, read: Reader) -> Any:
    if (node := parse(data)) is not NOT_JSON:
        # Without marks there is nothing to restore.
        return node if read is restore and data.count(b"\t") == 1 else read(node)
    if read is reader(bytes):
        return data
    try:
        text = data.decode()
    except UnicodeDecodeError:
        return data if read is restore else read(_as_bytes(data))
    try:
        return read(text)
    except InvalidInput as error:
        failure = error
    with contextlib.suppress(InvalidInput):
        return read(_as_bytes(data))
    # Commands and other languages send JSON as plain text.
    try:
        node = json.loads(text)
    except (ValueError, RecursionError):
        raise failure from failure.__cause__
    return read(node)


def _as_bytes(data: bytes) -> Marked:
    return Marked(Mark.BYTES, base64.b64encode(data))


def decode_line(line: bytes, kind: object) -> Any:
    """Reads one line of a streamed result, without its line feed."""
    data = line + b"\n"
    if data.endswith(RECORD_END):
        data = data[: -len(RECORD_END)] + JSON_END
    return decode(data, kind)


def to_field(name: str, data: bytes) -> Json:
    """The agent takes text as it is, and other bytes as hexadecimal digits."""
    try:
        return {name: data.decode()}
    except UnicodeDecodeError:
        return {f"{name}_hex": data.hex()}


def from_field(name: str, line: Mapping[str, Any]) -> bytes:
    if (digits := line.get(f"{name}_hex")) is not None:
        return bytes.fromhex(digits)
    if (value := line.get(name)) is None:
        return b""
    return value.encode() if isinstance(value, str) else encode(value)


def to_seconds(seconds: float | timedelta) -> float:
    if isinstance(seconds, timedelta):
        seconds = seconds.total_seconds()
    if not isinstance(seconds, int | float) and not hasattr(seconds, "__float__") or not math.isfinite(seconds):
        raise InvalidInput(f"{seconds!r} is not a valid time value", "pass a number of seconds")
    return seconds


def millis(seconds: float | timedelta | None) -> int | None:
    return None if seconds is None else max(1, round(to_seconds(seconds) * 1000))
