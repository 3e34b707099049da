"""The workers of a mesh."""

import asyncio
import functools
from collections.abc import Callable
from concurrent.futures import Future
from types import ModuleType
from typing import Any, TypeVar

from ._calls import Declaration, Skills, declared_in, skill_names
from ._http import Client, log
from ._loops import in_service, start_service
from ._pool import Pool
from ._run import Function
from ._selection import Offer
from ._session import Session
from ._worker import Worker
from .errors import InvalidInput

F = TypeVar("F", bound=Callable[..., Any])


async def _result_of(future: Future[None]) -> None:
    await asyncio.wrap_future(future)


class Workers(Session):
    def __init__(self, client: Client) -> None:
        super().__init__(client)
        self._workers: dict[Worker, asyncio.Task[None]] = {}
        self._slots: int | None = None
        self._outlives_agent = False

    @functools.cached_property
    def _pool(self) -> Pool:
        return Pool(self._service_api, self._slots, self._report_outage, outlives_agent=self._outlives_agent)

    def worker(self, skill: Skills, *, slots: int = 1, max_load: int | None = None) -> Callable[[F], F]:
        """Registers the decorated function as a worker for a skill (task type).

        It runs up to `slots` tasks concurrently. A generator streams its result. A new definition for the same skill
        replaces the old one.
        """
        if callable(skill):
            raise InvalidInput("a worker requires a skill name", 'write @mesh.worker("NAME")')

        def register(function: F) -> F:
            self.api.check_open()
            new = Worker(self._pool, Function(function, self.api), skill_names(skill), slots, max_load)
            for old in self._workers:
                if not old.is_retired and old.is_replaced_by(new):
                    log.warning("replacing the worker for %s with a new function", ",".join(old.skills))
                    # Tasks that are on their way to the old worker get the new function too.
                    old.function = new.function
                    old.is_retired = True
                    self._spawn(self._remove(old))
            # It begins at once, even if this loop is about to block.
            serving = start_service(new.serve())
            self._workers[new] = self._spawn(_result_of(serving))
            self._workers[new].add_done_callback(lambda _: serving.cancel())
            return function

        return register

    def offer(self, *sources: ModuleType | Callable[..., Any]) -> None:
        """Starts workers for functions declared with `gossip_mesh.worker`. Pass a module to offer all its workers."""
        self._offer({function: it for source in sources for function, it in declared_in(source)})

    def _offer(self, declared: dict[Callable[..., Any], Declaration]) -> None:
        owners: dict[frozenset[str], Callable[..., Any]] = {}
        for function, it in declared.items():
            if (first := owners.setdefault(frozenset(it.skills), function)) is not function:
                names = [f"{each.__module__}.{each.__name__}" for each in (first, function)]
                hint = 'give one of them a different skill: @gossip_mesh.worker("NAME")'
                raise InvalidInput(f"{' and '.join(names)} both declare the skill {','.join(it.skills)}", hint)
        for function, it in declared.items():
            self.worker(it.skills, slots=it.slots, max_load=it.max_load)(function)

    async def _remove(self, worker: Worker) -> None:
        await in_service(worker.retire)
        await in_service(worker.finished)
        self._workers.pop(worker).cancel()

    def _offers(self) -> list[Offer]:
        return [(it.function.call, it.skills) for it in self._workers.copy() if not it.is_retired]
