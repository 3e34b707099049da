"""A shortcut to the agent for threads that would otherwise wake an event loop, and wait to be woken by it."""

import json
import socket
import struct
import threading
import time

from ._connection import lost_connection, refusal
from ._http import MAX_IDLE_SECONDS, Client, may_pass
from ._loops import has_green_threads
from ._values import Json

# Longer requests gain nothing from the shortcut.
MAX_BYTES = 16_000
_MAX_ANSWER = 1 << 18
# The time for which the shortcut waits for the agent's next bytes.
_WAIT_MICROSECONDS = 50_000


class Direct:
    """One blocking connection to the agent's socket. It never retries: its caller then takes the usual way."""

    def __init__(self, client: Client) -> None:
        self._client = client
        self._is_usable = not client.address.startswith("http://") and not has_green_threads()
        self._turn = threading.Lock()
        self._connection: socket.socket | None = None
        self._idle_since = 0.0

    def exchange(self, request: bytes) -> list[Json] | None:
        """Returns the lines of a successful answer, as far as they come in time. None means that nothing was sent."""
        answer = self._round_trip(request, is_brief=True)
        return None if answer is None else _lines(answer)

    def call(self, route: str, payload: bytes | None, fields: Json) -> Json | None:
        """Like `Client.call`, but returns None if the request has had no effect and should take the usual way."""
        self._client.check_open()
        if payload and len(payload) > MAX_BYTES:
            return None
        request = self._client.encode(route, fields, payload)
        answer = self._round_trip(request, is_brief=False) if len(request) <= MAX_BYTES else None
        if answer is None:
            return None
        if not _is_complete(answer):
            if route.startswith("GET"):
                return None
            raise lost_connection(route)

        head, body = _split(answer)
        if (status := int(head[9:12])) == 200:
            response: Json = json.loads(body)
            return response
        error = refusal(status, head, body)
        if may_pass(error):
            return None
        raise error

    def _round_trip(self, request: bytes, *, is_brief: bool) -> bytes | None:
        """Returns the answer as far as it has arrived, or None if nothing was sent.

        A brief one ends early if the answer is slow or long. Any other lasts while the connection and the mesh are open.
        """
        if not self._is_usable or not self._turn.acquire(blocking=False):
            return None
        answer = b""
        is_sent = False
        is_complete = False
        try:
            connection = self._connect()
            connection.sendall(request)
            is_sent = True
            while not is_complete and not (is_brief and len(answer) >= _MAX_ANSWER):
                try:
                    more = connection.recv(1 << 16)
                except BlockingIOError:
                    if is_brief or self._client.is_closed:
                        break
                    continue
                if not more:
                    break
                answer += more
                is_complete = _is_complete(answer)
        except (OSError, ValueError):
            pass
        finally:
            self._idle_since = time.monotonic()
            # After an error, the agent may close the connection without reading another request.
            may_reuse = is_complete and answer.startswith((b"HTTP/1.1 200", b"HTTP/1.1 404"))
            if not may_reuse or self._client.is_closed:
                self._disconnect()
            self._turn.release()
        return answer if is_sent else None

    def close(self) -> None:
        """A thread that is using the connection closes it itself."""
        if self._turn.acquire(blocking=False):
            self._disconnect()
            self._turn.release()

    def _connect(self) -> socket.socket:
        if not self._connection or time.monotonic() - self._idle_since > MAX_IDLE_SECONDS:
            self._disconnect()
            self._connection = socket.socket(socket.AF_UNIX)
            # A timeout of Python would cost a further system call for each read and write.
            self._connection.setblocking(True)
            for option in (socket.SO_RCVTIMEO, socket.SO_SNDTIMEO):
                wait = struct.pack("ll", *divmod(_WAIT_MICROSECONDS, 1_000_000))
                self._connection.setsockopt(socket.SOL_SOCKET, option, wait)
            self._connection.connect(self._client.address)
        return self._connection

    def _disconnect(self) -> None:
        if self._connection:
            self._connection.close()
        self._connection = None


def _is_complete(answer: bytes) -> bool:
    head, separator, body = answer.partition(b"\r\n\r\n")
    if length := head.lower().partition(b"\r\ncontent-length:")[2].partition(b"\r")[0]:
        return bool(separator) and len(body) >= int(length)
    return body.endswith(b"\r\n0\r\n\r\n")


def _split(answer: bytes) -> tuple[bytes, bytes]:
    """Returns the head of an answer in lower case, and its body without the sizes of chunks."""
    head, _, body = answer.partition(b"\r\n\r\n")
    # Chunk sizes and chunk data alternate. The agent's JSON contains no carriage returns.
    return head.lower(), b"".join(body.split(b"\r\n")[1::2]) if b"chunked" in head else body


def _lines(answer: bytes) -> list[Json]:
    """Reads the whole lines of an answer that may be cut off."""
    head, body = _split(answer)
    if not head.startswith(b"http/1.1 200"):
        return []
    if b"chunked" not in head:
        return [json.loads(body)] if _is_complete(answer) else []
    return [json.loads(line) for line in body.split(b"\n")[:-1] if line]
