"""The parts that all features share: the client, work in the background, and batches."""

import asyncio
import functools
from collections import deque
from collections.abc import Coroutine, Iterable, Iterator
from typing import Any, TypeVar

from ._http import Client, log
from ._loops import service_loop, tell
from .errors import Error

T = TypeVar("T")

# Limits of a request with many items. A TCP port takes 1 MiB, and JSON may need six characters for a byte.
_MAX_ITEMS, _MAX_BYTES, _ITEM_BYTES = 1024, 160_000, 40


def take_batch(waiting: deque[tuple[T, int]]) -> list[T]:
    """Removes the items for one request from a queue of items with their sizes."""
    batch: list[T] = []
    room = _MAX_BYTES
    while waiting and len(batch) < _MAX_ITEMS and (not batch or waiting[0][1] + _ITEM_BYTES <= room):
        item, size = waiting.popleft()
        batch.append(item)
        room -= size + _ITEM_BYTES
    return batch


def batches(items: Iterable[tuple[T, int]]) -> Iterator[list[T]]:
    waiting = deque(items)
    while waiting:
        yield take_batch(waiting)


class Session:
    def __init__(self, client: Client) -> None:
        # `call` and `stream` reach every route of the agent.
        self.api = client
        self._loop = asyncio.get_running_loop()
        self._background: set[asyncio.Task[Any]] = set()
        # The first failure in the background, or None once the mesh is closed.
        self._ended: asyncio.Future[BaseException | None] = self._loop.create_future()
        # One for each running `serve`. It gets the error of a worker or handler that cannot reach the agent.
        self._outages: set[asyncio.Future[Error]] = set()

    @functools.cached_property
    def _service_api(self) -> Client:
        """The client of workers and executors."""
        return self.api.for_loop(service_loop())

    def _spawn(self, work: Coroutine[Any, Any, T]) -> "asyncio.Task[T]":
        """Runs work until the mesh is closed. Its failure is logged, and ends `serve`."""
        task = self._loop.create_task(work)
        self._background.add(task)
        task.add_done_callback(self._finished)
        return task

    def _report_outage(self, error: Error) -> None:
        """Ends the running calls of `serve`, but not later ones. Any thread may call it."""

        def report() -> None:
            while self._outages:
                self._outages.pop().set_result(error)

        tell(self._loop, report)

    def _finished(self, task: "asyncio.Task[Any]") -> None:
        self._background.discard(task)
        if not task.cancelled() and (error := task.exception()):
            log.error("%s", error)
            if not self._ended.done():
                self._ended.set_result(error)
