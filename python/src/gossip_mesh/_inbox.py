"""Reads the agent's inbox, so that a message is removed only after the program has received it.

The agent gives the inbox to one reader at a time, for as long as that reader's reservation lasts. A feed therefore
holds a reservation only while it is being read. It does so in the service loop, so that it also acknowledges messages
and releases the inbox while the program blocks its own loop.
"""

import asyncio
import atexit
import concurrent.futures
import contextlib
import os
from collections.abc import AsyncIterator, Callable, Iterator
from typing import Any, Generic, TypeVar

from ._feed import MIN_TIMEOUT, Changes, Handover, Source
from ._http import Client, Interrupted, log
from ._loops import in_service, spawn, start_service
from ._values import Json
from .errors import AgentUnreachable, Error, NotFound

T = TypeVar("T")

_RESERVE = "POST /v1/inbox/reserve"
# The messages in the first reservation, which a slow reader renews for each message, and in later ones.
_FIRST_COUNT = 8
_MAX_COUNT = 100
# The reservation outlasts a read by this long, so that consecutive reads share it.
_LINGER_SECONDS = 0.02
# A read with a shorter timeout still waits this long for the agent to say whether the inbox is empty.
_LOOK_SECONDS = 0.5
# The longest interval between two checks of a handover.
_MAX_POLL_SECONDS = 0.05
# Closing waits this long for the last acknowledgement.
_CLOSE_SECONDS = 5

# The readers that have, or are waiting for, a reservation.
_active: "set[_Reader[Any]]" = set()


class Inbox(Source[T]):
    """Passes the calls of a feed to its reader in the service loop."""

    def __init__(self, client: Client, service_client: Client, convert: Callable[[Json], T]) -> None:
        self._client = client
        self._reader = _Reader(service_client, convert)
        self._is_started = False

    async def open(self) -> None:
        self._client.check()
        self._is_started = True
        await in_service(self._reader.open)

    async def fill(self, handover: Handover[T], timeout: float | None) -> None:
        self._client.check()
        self._is_started = True
        await in_service(lambda: self._reader.fill(handover, timeout))

    def take_back(self, handover: Handover[T]) -> None:
        """The reader polls the handover, and keeps its message until the program has received it."""

    async def close(self) -> None:
        if self._is_started and self._client.pid == os.getpid():
            await in_service(lambda: self._reader.close(StopAsyncIteration()))

    def abandon(self) -> None:
        """An idle reader releases the inbox by itself."""


class _Reader(Generic[T]):
    """Hands over one message at a time, because an acknowledgement also removes all earlier messages."""

    def __init__(self, client: Client, convert: Callable[[Json], T]) -> None:
        self.client = client
        # Set from filling a handover until its message is acknowledged or declined. Releasing the inbox in between
        # would give the message to another reader too.
        self.is_committing = False
        self._convert = convert
        self._changes = Changes()
        # The calls that need a reservation, in order of arrival. `open` adds a handover that is already declined.
        self._reads: list[Handover[T]] = []
        self._has_begun = False
        self._is_reserved = False
        # The messages that were in the inbox at the start of the reservation, and have not been received yet.
        self._backlog = 0
        self._end: Exception | None = None
        self._task: asyncio.Task[None] | None = None
        self._release_timer: asyncio.TimerHandle | None = None

    async def open(self) -> None:
        if self._has_begun:
            return
        placeholder: Handover[T] = Handover()
        placeholder.is_received = False
        with self._reading(placeholder):
            await self._changes.until(lambda: self._has_begun or self._end)
        if self._end and not self._has_begun:
            raise self._end

    async def fill(self, handover: Handover[T], timeout: float | None) -> None:
        def is_done() -> object:
            return handover.is_filled or self._end

        def has_looked() -> object:
            return is_done() or (self._is_reserved and self._backlog <= 0)

        with self._reading(handover):
            await self._changes.until(is_done, timeout)
            if timeout is not None and timeout < _LOOK_SECONDS:
                await self._changes.until(has_looked, _LOOK_SECONDS - timeout)
        if self._end and not handover.is_filled:
            raise self._end

    async def close(self, end: Exception) -> None:
        self._end = self._end or end
        self._changes.notify()
        await self._changes.until(lambda: not self.is_committing, _CLOSE_SECONDS)
        if (task := self._task) and not self.is_committing:
            task.cancel()
            self._reset()
            await asyncio.wait([task])

    @contextlib.contextmanager
    def _reading(self, handover: Handover[T]) -> Iterator[None]:
        self._reads.append(handover)
        self._changes.notify()
        if not self._task:
            self._task = spawn(self._run())
            _active.add(self)
        try:
            yield
        finally:
            self._reads.remove(handover)
            self._plan_release()

    def _plan_release(self) -> None:
        if self._release_timer:
            self._release_timer.cancel()
        self._release_timer = self.client.loop.call_later(_LINGER_SECONDS, self._release_if_idle)

    def _release_if_idle(self) -> None:
        """A pending request is left to finish, so that a program that polls still learns of its failure."""
        if self._task and self._is_reserved and not self._reads and not self.is_committing:
            self._task.cancel()
            self._reset()

    def _reset(self) -> None:
        self._task = None
        self._is_reserved = False
        self.is_committing = False
        _active.discard(self)
        self._changes.notify()

    async def _run(self) -> None:
        count = _FIRST_COUNT
        has_warned = False
        while self._reads and not self._end:
            try:
                await self._reserve(count)
                count = _MAX_COUNT
            except Exception as error:  # noqa: BLE001
                # Another reader may have taken the inbox between two reads. That must not end a feed that has begun.
                is_taken = isinstance(error, Error) and "reads the inbox already" in error.message
                if not (is_taken and self._has_begun):
                    self._end = self._end or error
                elif not has_warned:
                    log.warning("another client is reading the inbox, so this reader waits for it")
                    has_warned = True
        self._reset()

    async def _reserve(self, count: int) -> None:
        with contextlib.suppress(Interrupted):
            async with self.client.stream(_RESERVE, count=count) as lines:
                is_complete = await self._deliver(lines, count)
                self._is_reserved = False
            if is_complete:
                return
        self._is_reserved = False
        await self.client.pause(_RESERVE)

    async def _deliver(self, lines: AsyncIterator[Json], count: int) -> bool:
        """Returns whether all `count` messages were delivered. Otherwise the agent has stopped."""
        async for line in lines:
            if line["event"] == "start":
                self._has_begun = True
                self._is_reserved = True
                self._backlog = line.get("waiting") or 0
                self._changes.notify()
                self._plan_release()
            elif line["event"] == "direct":
                await self._hand_over(self._convert(line))
                self._backlog -= 1
                is_acknowledged = await self._acknowledge(line["receipt"])
                self._end_commit()
                count -= 1
                if not is_acknowledged or not count:
                    return is_acknowledged
        return False

    async def _hand_over(self, item: T) -> None:
        """Offers an item to one read after another, until the program has received it."""
        while True:
            await self._changes.until(self._next_read)
            handover = self._next_read()
            assert handover
            self.is_committing = True
            handover.fill(item)
            self._changes.notify()
            if await self._is_received(handover):
                return
            self._end_commit()

    def _next_read(self) -> Handover[T] | None:
        unfilled = (it for it in self._reads if it.is_received is None and not it.is_filled)
        return None if self._end else next(unfilled, None)

    async def _is_received(self, handover: Handover[T]) -> bool:
        """Polls, because a thread that Ctrl-C can interrupt cannot both send a notification and return atomically."""
        interval = MIN_TIMEOUT
        while handover.is_received is None:
            await self._changes.until(lambda: handover.is_received is not None, interval)
            interval = min(2 * interval, _MAX_POLL_SECONDS)
        return handover.is_received

    async def _acknowledge(self, receipt: str) -> bool:
        """Returns False if the agent has restarted, which invalidates the rest of the reservation."""
        while True:
            try:
                await self.client.call("POST /v1/inbox/acknowledge", receipt=receipt)
                return True
            except NotFound:
                log.warning("the agent restarted before a message was acknowledged, so it may be received again")
                return False
            except Interrupted:
                await self.client.pause("POST /v1/inbox/acknowledge")

    def _end_commit(self) -> None:
        self.is_committing = False
        self._changes.notify()
        self._plan_release()


async def close_readers(client: Client) -> None:
    """Ends the readers of a client, and waits for their last acknowledgements. It runs in the service loop."""
    readers = [it for it in _active if it.client is client]
    await asyncio.gather(*(it.close(AgentUnreachable("the mesh is closed")) for it in readers))


@atexit.register
def _acknowledge_at_exit() -> None:
    """A program may exit right after it has received a message, without closing its mesh."""
    for client in {it.client for it in _active.copy() if it.is_committing and it.client.pid == os.getpid()}:
        with contextlib.suppress(concurrent.futures.TimeoutError):
            start_service(close_readers(client)).result(_CLOSE_SECONDS)
