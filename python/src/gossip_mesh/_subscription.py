"""Follows published messages across restarts of the agent."""

import contextlib
from collections import deque
from collections.abc import AsyncGenerator

from ._connection import Interrupted
from ._http import Client, log
from ._values import Json

_EVENTS = "GET /v1/events"
# A sender's messages may arrive out of order, by at most its backpressure window of 12 288 messages.
_MAX_VERSIONS = 16_384
_MAX_SENDERS = 16_384


class Received:
    """Remembers which messages were delivered, in bounded memory.

    The latest versions are kept exactly. Of older ones, only each sender's highest sequence number remains.
    """

    def __init__(self) -> None:
        self._order: deque[str] = deque()
        self._versions: set[str] = set()
        self._highest: dict[str, int] = {}

    def __contains__(self, version: str) -> bool:
        sender, _, sequence = version.rpartition(".")
        return version in self._versions or int(sequence) <= self._highest.get(sender, 0)

    def add(self, version: str) -> None:
        self._order.append(version)
        self._versions.add(version)
        if len(self._order) > _MAX_VERSIONS:
            self._summarize(self._order.popleft())

    def _summarize(self, version: str) -> None:
        self._versions.discard(version)
        sender, _, sequence = version.rpartition(".")
        # Reinserting the sender keeps the least recently seen one first.
        self._highest[sender] = max(self._highest.pop(sender, 0), int(sequence))
        if len(self._highest) > _MAX_SENDERS:
            del self._highest[next(iter(self._highest))]


async def follow_messages(client: Client, topic: str | None) -> AsyncGenerator[Json | None, None]:
    """Yields each message once, and None whenever a stream has begun. Later streams replay from the first one's start."""
    cursor: str | None = None
    received = Received()
    selection = {"kind": ["message", "gap"], "topic": topic, "raw": True}
    while True:
        is_replay = cursor is not None
        with contextlib.suppress(Interrupted):
            async with client.stream(_EVENTS, **selection, **{"from": cursor}) as lines:
                async for line in lines:
                    if line["event"] == "start":
                        cursor = cursor or line["cursor"]
                        yield None
                    elif line["event"] != "message":
                        log.warning("a subscriber may have missed messages: %s", line)
                    elif not (is_replay and line["version"] in received):
                        received.add(line["version"])
                        yield line
        await client.pause(_EVENTS)
