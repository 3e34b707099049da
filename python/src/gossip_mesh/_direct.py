"""A shortcut to the agent for threads that would otherwise wake an event loop, and wait to be woken by it."""

import contextlib
import json
import socket
import threading
import time
from collections.abc import Iterator
from typing import BinaryIO

from ._http import MAX_IDLE_SECONDS, Client
from ._values import Json

# Longer requests gain nothing from the shortcut.
MAX_BYTES = 16_000
# The time for which the shortcut waits for the agent's next line.
_WAIT_SECONDS = 0.05


class Direct:
    """One blocking connection to the agent's socket. It handles no fault: its caller then takes the usual way."""

    def __init__(self, client: Client) -> None:
        self._client = client
        self._turn = threading.Lock()
        self._connection: tuple[socket.socket, BinaryIO] | None = None
        self._idle_since = 0.0

    @contextlib.contextmanager
    def turn(self) -> Iterator[bool]:
        """Gives whether the calling thread may use the connection in the block."""
        if self._client.address.startswith("http://") or not self._turn.acquire(blocking=False):
            yield False
            return
        try:
            yield True
        finally:
            self._turn.release()
            if self._client.is_closed:
                self.close()

    def exchange(self, request: bytes, lines: list[Json]) -> None:
        """Sends a request in the caller's turn. Adds the lines of a successful answer, as far as they come in time."""
        is_complete = False
        try:
            connection, answer = self._connect()
            connection.sendall(request)
            is_complete = _read(answer, lines)
        except (OSError, ValueError):
            pass
        finally:
            self._idle_since = time.monotonic()
            if not is_complete:
                self._disconnect()

    def close(self) -> None:
        """A thread that has the turn closes the connection at its end."""
        if self._turn.acquire(blocking=False):
            self._disconnect()
            self._turn.release()

    def _connect(self) -> tuple[socket.socket, BinaryIO]:
        if not self._connection or time.monotonic() - self._idle_since > MAX_IDLE_SECONDS:
            self._disconnect()
            connection = socket.socket(socket.AF_UNIX)
            self._connection = connection, connection.makefile("rb")
            connection.settimeout(_WAIT_SECONDS)
            connection.connect(self._client.address)
        return self._connection

    def _disconnect(self) -> None:
        for part in self._connection or ():
            part.close()
        self._connection = None


def _read(answer: BinaryIO, lines: list[Json]) -> bool:
    """Returns whether the answer was a success, and has been read to its end."""
    if not answer.readline().startswith(b"HTTP/1.1 200"):
        return False
    length = None
    while header := answer.readline().strip().lower():
        if header.startswith(b"content-length:"):
            length = int(header.partition(b":")[2])
    if length is not None:
        lines.append(json.loads(answer.read(length)))
        return True
    pending = b""
    while size := int(answer.readline(), 16):
        *complete, pending = (pending + answer.read(size + 2)[:-2]).split(b"\n")
        lines.extend(json.loads(line) for line in complete if line)
        # A long result is read faster in the usual way.
        if len(pending) > 16 * MAX_BYTES:
            return False
    return answer.read(2) == b"\r\n"
