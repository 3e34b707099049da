"""Gives commands to one member, and reads its events."""

import asyncio
import contextlib
import itertools
import json
import re
import socket
from collections.abc import AsyncIterator, Sequence

import msgpack  # type: ignore[import-not-found, import-untyped, unused-ignore]

ID_DIGITS = 8

# The kind, and a port or the number of a message.
Event = tuple[str, int]
Streams = tuple[asyncio.StreamReader, asyncio.StreamWriter]

_SERF_EVENTS = {
    "EventMemberJoin": "up",
    "EventMemberFailed": "down",
    "EventMemberUpdate": "key",
    "Received event: user-event": "message",
}
_SERF_LOG = re.compile(rf"({'|'.join(_SERF_EVENTS)}): (\d+)")


class Connection:
    """The protocol of control/src/lib.rs."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self.reader = reader
        self.writer = writer

    def start(self) -> None:
        self.writer.write(b"start\n")

    def publish(self, payloads: Sequence[str]) -> None:
        self.writer.write(f"publish {' '.join(payloads)}\n".encode())

    def set(self, value: str) -> None:
        self.writer.write(f"set {value}\n".encode())

    async def events(self) -> AsyncIterator[Event]:
        async for line in self.reader:
            kind, subject = line.decode().split()
            yield kind, int(subject)


class AgentConnection(Connection):
    """The HTTP API of `gossip agent`. Commands take a connection of their own."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, contacts: Sequence[str]) -> None:
        super().__init__(reader, writer)
        self._contacts = contacts
        self._host, self._port = writer.get_extra_info("peername")
        self._commands = self._connect()
        # HTTP/1.0 has no chunks, so each event is a line.
        writer.write(f"GET /v1/events HTTP/1.0\r\nhost: {self._host}\r\n\r\n".encode())

    def _connect(self) -> socket.socket:
        commands = socket.create_connection((self._host, self._port))
        commands.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        return commands

    def _request(self, route: str, **fields: object) -> None:
        """Responses are dropped. A refusal shows as a missing member or delivery."""
        with contextlib.suppress(BlockingIOError):
            while self._commands.recv(1 << 16, socket.MSG_DONTWAIT):
                pass
            # The agent has closed an idle connection.
            self._commands.close()
            self._commands = self._connect()
        body = json.dumps(fields)
        headers = f"host: {self._host}\r\ncontent-type: application/json\r\ncontent-length: {len(body)}"
        self._commands.sendall(f"{route} HTTP/1.1\r\n{headers}\r\n\r\n{body}".encode())

    def start(self) -> None:
        if self._contacts:
            self._request("POST /v1/join", contacts=self._contacts)

    def publish(self, payloads: Sequence[str]) -> None:
        for payload in payloads:
            self._request("POST /v1/publish", topic="t", payload=payload)

    def set(self, value: str) -> None:
        self._request("PUT /v1/key", key=str(self._port), value=value)

    async def events(self) -> AsyncIterator[Event]:
        try:
            await self.reader.readuntil(b"\r\n\r\n")
            async for line in self.reader:
                match json.loads(line.strip() or "{}"):
                    case {"event": "start"}:
                        yield "started", self._port
                    case {"event": "member", "change": "up" | "down" as change, "addr": addr}:
                        yield change, int(addr.rpartition(":")[2])
                    case {"event": "key", "key": key}:
                        yield "key", int(key)
                    case {"event": "message", "payload": payload}:
                        yield "message", int(payload[:ID_DIGITS])
        finally:
            self._commands.close()


class SerfConnection(Connection):
    """Serf's RPC. Events come from the agent's log, because its event stream holds those of members back for seconds."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, contacts: Sequence[str]) -> None:
        super().__init__(reader, writer)
        self._contacts = contacts
        self._sequence = itertools.count(1)
        self._request("handshake", Version=1)
        self._request("monitor", LogLevel="INFO")

    def _request(self, command: str, **body: object) -> None:
        for part in ({"Command": command, "Seq": next(self._sequence)}, body):
            self.writer.write(msgpack.packb(part, use_bin_type=False))

    def start(self) -> None:
        if self._contacts:
            self._request("join", Existing=self._contacts)

    def publish(self, payloads: Sequence[str]) -> None:
        for payload in payloads:
            self._request("event", Name=payload[:ID_DIGITS], Payload=payload[ID_DIGITS:], Coalesce=False)

    def set(self, value: str) -> None:
        self._request("tags", Tags={"k": value})

    async def events(self) -> AsyncIterator[Event]:
        # An agent that takes RPC can be joined.
        yield "started", self.writer.get_extra_info("peername")[1]
        responses = msgpack.Unpacker()
        while data := await self.reader.read(1 << 16):
            responses.feed(data)
            for response in responses:
                # After that timeout the tag is set all the same, and the row counts its deliveries.
                if response.get("Error") not in (None, "", "timeout waiting for update broadcast"):
                    raise ConnectionError(response["Error"])
                if event := _SERF_LOG.search(response.get("Log", "")):
                    yield _SERF_EVENTS[event[1]], int(event[2])
