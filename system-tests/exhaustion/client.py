"""An HTTP client on plain sockets. It reads only when asked to, and sends large bodies without copying them."""

import asyncio
import json
import socket
from dataclasses import dataclass
from pathlib import Path
from typing import Any


@dataclass(frozen=True)
class Request:
    method: str
    target: str
    body: bytes = b""
    is_chunked: bool = False


def get(target: str) -> Request:
    return Request("GET", target)


def post(target: str, **fields: Any) -> Request:
    return Request("POST", target, json.dumps(fields).encode())


def put(target: str, **fields: Any) -> Request:
    return Request("PUT", target, json.dumps(fields).encode())


class Client:
    """One connection with one request."""

    def __init__(self, path: Path) -> None:
        # A blocking connect waits while the listener's backlog is full.
        self._socket = socket.socket(socket.AF_UNIX)
        self._socket.connect(str(path))
        self._socket.setblocking(False)
        self._loop = asyncio.get_running_loop()
        self._unread = bytearray()

    def close(self) -> None:
        self._socket.close()

    async def send(self, request: Request) -> None:
        # Responses to HTTP/1.0 are not chunked.
        version, framing, end = "1.0", f"Content-Length: {len(request.body)}\r\n\r\n", b""
        if request.is_chunked:
            version, framing, end = (
                "1.1",
                f"Transfer-Encoding: chunked\r\n\r\n{len(request.body):x}\r\n",
                b"\r\n0\r\n\r\n",
            )
        head = f"{request.method} {request.target} HTTP/{version}\r\nContent-Type: application/json\r\n{framing}"
        for part in filter(None, (head.encode(), request.body, end)):
            await self._loop.sock_sendall(self._socket, part)

    async def status(self) -> int:
        return int((await self._read_until(b"\r\n\r\n", 512)).split()[1])

    async def line(self) -> Any:
        return json.loads(await self._read_until(b"\n"))

    async def line_with(self, field: str) -> Any:
        """Skips lines until one has this field."""
        while field not in (line := await self.line()):
            pass
        return line

    async def json(self) -> Any:
        """Reads the rest of the response."""
        while data := await self._loop.sock_recv(self._socket, 1 << 20):
            self._unread += data
        return json.loads(self._unread)

    async def _read_until(self, separator: bytes, size: int = 1 << 16) -> bytes:
        searched = 0
        while (end := self._unread.find(separator, searched)) < 0:
            searched = max(0, len(self._unread) - len(separator))
            self._unread += await self._receive(size)
        found = bytes(self._unread[:end])
        del self._unread[: end + len(separator)]
        return found

    async def _receive(self, size: int) -> bytes:
        if not (data := await self._loop.sock_recv(self._socket, size)):
            raise EOFError("the agent closed the connection")
        return data
