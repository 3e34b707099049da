"""Finds the token that an agent of this user has generated for its HTTP port."""

import asyncio
import contextlib
import os
from http.client import HTTPConnection, HTTPException
from pathlib import Path
from urllib.parse import urlsplit

from ._files import read_text
from ._http import Client
from ._system import IS_WINDOWS
from .errors import Error

_TIMEOUT_SECONDS = 30


async def generated_token(url: str) -> str | None:
    """Returns None unless `url` leads to a local agent whose token this user may read.

    The port names the agent's socket, and the socket names the token's file. Any user can listen on a port, so only a
    socket of this user is trusted, and only if its agent confirms that it serves this port.
    """
    if IS_WINDOWS or not url.startswith("http://"):
        return None
    with contextlib.suppress(OSError, ValueError, HTTPException, Error):
        address, socket = await asyncio.to_thread(_ask_port, url)
        if not socket or os.lstat(socket).st_uid != os.geteuid():
            return None
        with contextlib.closing(Client(socket)) as client:
            info = await asyncio.wait_for(client.call("GET /v1/info"), _TIMEOUT_SECONDS)
        if info.get("http") == address and (file := info.get("http_token_file")):
            return await asyncio.to_thread(read_text, Path(file))
    return None


def _ask_port(url: str) -> tuple[str, str]:
    """Returns the address that the URL resolves to, and the socket that the server there names."""
    parts = urlsplit(url)
    with contextlib.closing(HTTPConnection(parts.hostname or "", parts.port or 7980, _TIMEOUT_SECONDS)) as connection:
        connection.connect()
        host, port, *_ = connection.sock.getpeername()
        connection.request("GET", "/v1/info")
        socket = connection.getresponse().getheader("Gossip-Socket", "")
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}", os.fsdecode(socket.encode("latin-1"))
