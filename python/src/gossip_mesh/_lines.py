"""Parses a stream of JSON lines, some of which are followed by a raw payload."""

import json

from ._values import Json

# No JSON string contains this, because its quotes would be escaped.
_LENGTH_FIELD = b',"payload_len":'


class LineParser:
    """A line with `payload_len` is returned once that many bytes have followed it. They become its `payload`."""

    def __init__(self) -> None:
        # The start of a line, or of a payload.
        self._pending: list[bytes] = []
        # The line whose payload is arriving, and the number of bytes that are still missing.
        self._line: Json | None = None
        self._missing = 0

    def feed(self, chunk: bytes) -> list[Json]:
        """Returns the lines that are complete with this chunk, which may end anywhere."""
        lines: list[Json] = []
        while chunk:
            chunk = self._read_payload(self._line, chunk, lines) if self._line else self._read_lines(chunk, lines)
        return lines

    def _read_lines(self, chunk: bytes, lines: list[Json]) -> bytes:
        """Parses all lines before the next payload at once. Returns the rest of the chunk."""
        self._pending.append(chunk)
        if b"\n" not in chunk:
            return b""

        data = self._take_pending()
        field = data.find(_LENGTH_FIELD)
        end = data.find(b"\n", field) if field >= 0 else -1
        if end < 0:
            end = data.rfind(b"\n")
        parsed = json.loads(b"[%b]" % b",".join(filter(None, data[:end].split(b"\n"))))
        if parsed and parsed[-1].get("payload_len"):
            self._missing = parsed[-1]["payload_len"]
            self._line = parsed.pop()
        lines += parsed
        return data[end + 1 :]

    def _read_payload(self, line: Json, chunk: bytes, lines: list[Json]) -> bytes:
        part = chunk[: self._missing]
        self._pending.append(part)
        self._missing -= len(part)
        if not self._missing:
            line["payload"] = self._take_pending()
            lines.append(line)
            self._line = None
        return chunk[len(part) :]

    def _take_pending(self) -> bytes:
        data = b"".join(self._pending)
        self._pending.clear()
        return data
