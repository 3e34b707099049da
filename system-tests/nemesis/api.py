"""A client for the HTTP API on an agent's Unix socket."""

import asyncio
import json
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any
from urllib.parse import urlencode

from .clock import now

Json = dict[str, Any]
Events = asyncio.Queue[Json]

# These stand in for a status. A request that was not sent has no effect. An unanswered one may have any.
NOT_SENT, UNANSWERED = -1, 0

# The ways in which a connection fails when its agent is killed.
_LOST = (OSError, EOFError, ValueError, IndexError)


@dataclass
class Answer:
    status: int
    body: Json = field(default_factory=dict)

    @property
    def ok(self) -> bool:
        return self.status == 200


class Api:
    def __init__(self, socket: Path) -> None:
        self.socket = socket

    async def call(self, method: str, path: str, limit: float = 10, **fields: Any) -> Answer:
        answer = Answer(NOT_SENT)
        with suppress(*_LOST):
            async with asyncio.timeout(limit), self._connection() as (reader, writer):
                answer = Answer(UNANSWERED)
                writer.write(_request(method, path, fields))
                status, length = await _head(reader)
                answer = Answer(status, json.loads(b"".join([chunk async for chunk in _body(reader, length)])))
        return answer

    async def get(self, path: str, limit: float = 10, **fields: Any) -> Answer:
        return await self.call("GET", path, limit, **fields)

    @asynccontextmanager
    async def follow(self, path: str, method: str = "POST", **fields: Any) -> AsyncIterator[Events]:
        """Yields the lines of a streamed answer, each with its time of arrival in `at`. The last event is `closed`."""
        events = Events()
        reading = asyncio.create_task(self._read_events(_request(method, path, fields), events))
        try:
            yield events
        finally:
            reading.cancel()

    async def _read_events(self, request: bytes, events: Events) -> None:
        with suppress(*_LOST):
            async with self._connection() as (reader, writer):
                writer.write(request)
                status, length = await _head(reader)
                unread = b""
                async for chunk in _body(reader, length):
                    unread += chunk
                    while status == 200 and b"\n" in unread:
                        line, _, unread = unread.partition(b"\n")
                        events.put_nowait({**json.loads(line), "at": now()})
        events.put_nowait({"event": "closed", "at": now()})

    @asynccontextmanager
    async def _connection(self) -> AsyncIterator[tuple[asyncio.StreamReader, asyncio.StreamWriter]]:
        reader, writer = await asyncio.open_unix_connection(self.socket)
        try:
            yield reader, writer
        finally:
            writer.transport.abort()


def _request(method: str, path: str, fields: Json) -> bytes:
    if method in ("PUT", "POST"):
        body = json.dumps(fields)
    else:
        path, body = f"{path}?{urlencode(fields)}".removesuffix("?"), ""
    head = [f"{method} {path} HTTP/1.1", "Host: localhost", "Connection: close", "Content-Type: application/json"]
    return "\r\n".join([*head, f"Content-Length: {len(body)}", "", body]).encode()


async def _head(reader: asyncio.StreamReader) -> tuple[int, int | None]:
    """Reads the status, and the length of the body unless that comes in chunks."""
    first, *lines = (await reader.readuntil(b"\r\n\r\n")).decode().lower().split("\r\n")
    lengths = (int(line.partition(":")[2]) for line in lines if line.startswith("content-length:"))
    return int(first.split()[1]), next(lengths, None)


async def _body(reader: asyncio.StreamReader, length: int | None) -> AsyncIterator[bytes]:
    if length is not None:
        yield await reader.readexactly(length)
    while length is None and (size := int(await reader.readline(), 16)):
        yield await reader.readexactly(size)
        await reader.readline()
