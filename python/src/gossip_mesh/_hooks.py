"""The user's code that runs at the start of a worker process, and around each job."""

import contextlib
import inspect
from collections.abc import AsyncIterator, Callable, Iterator
from types import ModuleType
from typing import Any, TypeVar

from .errors import InvalidInput

Start = TypeVar("Start", bound=Callable[[], object])
Around = TypeVar("Around", bound=Callable[[], Iterator[None] | AsyncIterator[None]])

starts: list[Callable[[], Any]] = []
_arounds: list[Callable[[], Any]] = []


def on_start(hook: Start) -> Start:
    """Declares a function that each process of `python -m gossip_mesh` calls before accepting jobs.

    A plain function runs before the command imports its next module. A coroutine runs later, in the jobs' event loop.
    """
    if not callable(hook) or _is_generator(hook):
        raise InvalidInput(
            f"{hook!r} cannot be used as a startup hook", "decorate a function or a coroutine without `yield`"
        )
    starts.append(hook)
    return hook


def around_job(hook: Around) -> Around:
    """Registers job middleware: a generator that yields once. Each job in this process runs at that `yield`.

    The hook runs in the job's own thread or coroutine. An asynchronous one applies only to jobs that are coroutines. It
    receives the job's exception, and may raise another one. The first hook is the outermost.
    """
    if not _is_generator(hook):
        raise InvalidInput(
            f"{hook!r} is not a generator function", "put `yield` where the job should run, and omit @contextmanager"
        )
    _arounds.append(hook)
    return hook


def _is_generator(hook: object) -> bool:
    return inspect.isgeneratorfunction(hook) or inspect.isasyncgenfunction(hook)


def has_hooks(module: ModuleType) -> bool:
    return any(value is hook for value in vars(module).values() for hook in (*starts, *_arounds))


def _enter(stack: contextlib.ExitStack | contextlib.AsyncExitStack, hook: Callable[[], Any]) -> None:
    manager = contextlib.contextmanager(hook)()
    manager.__enter__()

    # A failed job has no result, so a hook cannot suppress its exception.
    def leave(*failure: Any) -> None:
        manager.__exit__(*failure)

    stack.push(leave)


async def _enter_async(stack: contextlib.AsyncExitStack, hook: Callable[[], Any]) -> None:
    manager = contextlib.asynccontextmanager(hook)()
    await manager.__aenter__()

    async def leave(*failure: Any) -> None:
        await manager.__aexit__(*failure)

    stack.push_async_exit(leave)


@contextlib.contextmanager
def thread_hooks() -> Iterator[None]:
    with contextlib.ExitStack() as stack:
        for hook in filter(inspect.isgeneratorfunction, _arounds):
            _enter(stack, hook)
        yield


@contextlib.asynccontextmanager
async def coroutine_hooks() -> AsyncIterator[None]:
    async with contextlib.AsyncExitStack() as stack:
        for hook in _arounds:
            if inspect.isasyncgenfunction(hook):
                await _enter_async(stack, hook)
            else:
                _enter(stack, hook)
        yield
