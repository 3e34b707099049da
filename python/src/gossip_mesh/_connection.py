"""One HTTP/1.1 connection to the agent: its responses, and the errors for its failures."""

import asyncio
import contextlib
import json
import os
import socket
import time
import weakref
from collections.abc import AsyncIterator, Iterator

from ._lines import LineParser
from ._system import IS_WINDOWS
from ._values import Json
from .errors import AgentUnreachable, Error, Unconfirmed, from_agent

_open: "weakref.WeakSet[Connection]" = weakref.WeakSet()


class Interrupted(AgentUnreachable):
    """The connection broke after the request was sent."""


class InterruptedWrite(Interrupted, Unconfirmed):
    """The connection broke after a request that changes something was sent."""

    kind = "unconfirmed"


def _detach_fork() -> None:
    """A fork that kept the connections open would keep locks and tasks after the end of its parent."""
    with open(os.devnull, "rb") as nothing:
        for connection in _open:
            # With uvloop a closed connection has no socket.
            endpoint = connection.writer.get_extra_info("socket")
            if endpoint and (number := endpoint.fileno()) >= 0:
                os.dup2(nothing.fileno(), number, inheritable=False)


if not IS_WINDOWS:
    os.register_at_fork(after_in_child=_detach_fork)


def old_agent() -> Error:
    error = Error(
        "the agent is too old: version 0.2.0 or later is required",
        "restart the agent with this package's version of `gossip`, or install the package of the agent's version",
    )
    error.kind = "old_agent"
    return error


def refusal(status: int, head: bytes, body: bytes) -> Error:
    """Returns the error for a response whose status is not 200. `head` is in lower case."""
    try:
        error = from_agent(json.loads(body), status)
    except (ValueError, LookupError, TypeError, AttributeError):
        return Error(f"the response is not from a gossip agent: status {status}, {body!r:.80}")
    # The agent may have been rolled back while this program was running.
    if b"\r\ngossip-version:" not in head and error.kind in ("unknown_request", "unknown_field"):
        return old_agent()
    return error


def lost_connection(route: str) -> Interrupted:
    """Returns the error for a connection that broke after its request was sent."""
    message = f"the connection to the agent was lost during {route}"
    if route.startswith("GET"):
        return Interrupted(message)
    return InterruptedWrite(message, "the request may have taken effect")


class BufferingProtocol(asyncio.StreamReaderProtocol, asyncio.BufferedProtocol):
    """Reads into a buffer that is kept. Otherwise asyncio maps and unmaps 256 kB of memory for each read."""

    def __init__(self, reader: asyncio.StreamReader, buffer: memoryview) -> None:
        super().__init__(reader)
        self._buffer = buffer

    def get_buffer(self, sizehint: int) -> memoryview:
        return self._buffer

    def buffer_updated(self, nbytes: int) -> None:
        self.data_received(bytes(self._buffer[:nbytes]))


class Reader(asyncio.StreamReader):
    """Unlike `at_eof`, `has_ended` also holds if the agent has left a last answer."""

    has_ended = False

    def feed_eof(self) -> None:
        self.has_ended = True
        super().feed_eof()


class Connection:
    """Carries one exchange at a time. `length` is that of the body, or None if it comes in chunks."""

    def __init__(self, reader: Reader, writer: asyncio.StreamWriter) -> None:
        self.reader, self.writer = reader, writer
        self.length: int | None = None
        self.idle_since: float | None = None
        self.is_from_old_agent = False
        _open.add(self)

    async def send(self, request: bytes) -> None:
        self.idle_since = None
        # Without a view, the transport would copy the unsent part of a large request twice.
        self.writer.write(memoryview(request))
        await self.read_head()

    def duplicate(self) -> socket.socket:
        """Returns a copy of the socket, which any thread may use."""
        if self.writer.is_closing():
            raise ConnectionAbortedError("the connection is closed")
        duplicate: socket.socket = self.writer.get_extra_info("socket").dup()
        return duplicate

    def shut_down(self) -> None:
        """Ends the connection from any thread, even while its loop is blocked."""
        with contextlib.suppress(OSError), self.duplicate() as duplicate:
            duplicate.shutdown(socket.SHUT_RDWR)

    async def read_head(self) -> None:
        head = (await self.reader.readuntil(b"\r\n\r\n")).lower()
        if not head.startswith(b"http/1.1 "):
            raise Error(f"the response is not from a gossip agent: {head!r:.80}")
        length = head.partition(b"\r\ncontent-length:")[2].partition(b"\r")[0]
        self.length = int(length) if length else None
        self.is_from_old_agent = b"\r\ngossip-version:" not in head
        if (status := int(head[9:12])) != 200:
            body = await self.body()
            # The agent closes the connection of a request that it has not read to its end.
            if status == 413 or b"\r\nconnection: close" in head:
                self.idle_since = None
            raise refusal(status, head, body)

    async def _chunks(self) -> AsyncIterator[bytes]:
        if self.length is not None:
            yield await self.reader.readexactly(self.length)
        else:
            while size := int(await self.reader.readuntil(b"\r\n"), 16):
                yield (await self.reader.readexactly(size + 2))[:-2]
            await self.reader.readexactly(2)
        self.idle_since = time.monotonic()

    async def body(self) -> bytes:
        return b"".join([chunk async for chunk in self._chunks()])

    async def lines(self) -> AsyncIterator[Json]:
        parser = LineParser()
        async for chunk in self._chunks():
            for line in parser.feed(chunk):
                yield line


class PreparedCall:
    """A short request on an open connection. Any thread can send it without waiting, and may exit right afterwards."""

    def __init__(self, connection: Connection, duplicate: socket.socket, request: bytes) -> None:
        self._connection = connection
        # Exhausting this iterator sends the request. The agent handles it even if the connection is closed by then.
        self.sending: Iterator[int] = map(duplicate.send, [request])

    def send(self) -> None:
        """A failure is reported by `response`."""
        with contextlib.suppress(OSError):
            next(self.sending)

    async def response(self) -> None:
        """Waits until the request has been sent and has succeeded."""
        try:
            await self._connection.read_head()
            await self._connection.body()
        except (OSError, EOFError) as error:
            raise Interrupted("the connection to the agent was lost") from error
