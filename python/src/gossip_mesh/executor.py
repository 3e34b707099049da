"""An executor of `concurrent.futures` whose calls run on any member."""

import asyncio
import concurrent.futures
import contextlib
from collections.abc import Callable, Coroutine
from concurrent.futures import Future
from typing import Any, TypeVar

from ._values import Kind, encode_call, kinds_of
from .errors import InvalidInput

T = TypeVar("T")


class Executor(concurrent.futures.Executor):
    """Comes from `Mesh.executor`. A function is not sent: its name is the skill that a worker must offer."""

    def __init__(
        self, loop: asyncio.AbstractEventLoop, run: Callable[[str, bytes, Kind], Coroutine[Any, Any, Any]]
    ) -> None:
        self._loop, self._run, self._is_shut_down = loop, run, False
        self._open: set[Future[Any]] = set()

    def submit(self, fn: Callable[..., T] | str, /, *args: Any, **kwargs: Any) -> Future[T]:
        """Submits a task for the skill `fn`, or for the name of the function. Arguments are JSON, or one `bytes`."""
        if self._is_shut_down:
            raise RuntimeError("cannot schedule new futures after shutdown")
        skill, kind = (fn, None) if isinstance(fn, str) else (getattr(fn, "__name__", "<"), kinds_of(fn)[1])
        if skill.startswith("<"):
            raise InvalidInput(f"{fn!r} has no name", "pass a named function or a skill: code is never sent")
        future = asyncio.run_coroutine_threadsafe(self._run(skill, encode_call(args, kwargs), kind), self._loop)
        self._open.add(future)
        future.add_done_callback(self._open.discard)
        return future

    def shutdown(self, wait: bool = True, *, cancel_futures: bool = False) -> None:
        self._is_shut_down, futures = True, self._open.copy()
        for future in futures if cancel_futures else ():
            future.cancel()
        loop = None
        with contextlib.suppress(RuntimeError):
            loop = asyncio.get_running_loop()
        # The mesh's own loop cannot wait for itself.
        if wait and loop is not self._loop:
            concurrent.futures.wait(futures)
