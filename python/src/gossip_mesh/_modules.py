"""The modules that `python -m gossip_mesh` names: their import, their start hooks and their jobs."""

import dataclasses
import importlib
import inspect
from collections.abc import Awaitable, Callable
from types import ModuleType
from typing import Any

from . import _hooks
from ._calls import Declaration, declaration_of
from .errors import InvalidInput

Jobs = dict[Callable[..., Any], Declaration]


class Modules:
    def __init__(self, names: list[str]) -> None:
        """Imports the modules in their order, and calls the new start hooks after each."""
        self._modules: list[ModuleType] = []
        self._starts: list[object] = []
        for name in names:
            self._modules.append(_import(name))
            # A hook may import modules with further hooks.
            while len(self._starts) < len(_hooks.starts):
                hook = _hooks.starts[len(self._starts)]
                self._starts.append(hook())

    def start_coroutines(self) -> list[Awaitable[object]]:
        return [it for it in self._starts if inspect.isawaitable(it)]

    def jobs(self, skills: list[str]) -> Jobs:
        """The declared functions with these skills, or all for an empty list."""
        jobs = {function: it for module in self._modules for function, it in _jobs_in(module).items()}
        # Any other module may be there to set up the next one.
        last = self._modules[-1]
        if not jobs or not (_jobs_in(last) or _hooks.has_hooks(last)):
            hint = "decorate functions with @gossip_mesh.worker; list setup modules before the modules that define jobs"
            raise InvalidInput(f"{last.__name__} declares no worker", hint)
        return _select(jobs, skills) if skills else jobs


def skills_of(jobs: Jobs) -> list[str]:
    return sorted({skill for it in jobs.values() for skill in it.skills})


def _import(name: str) -> ModuleType:
    try:
        return importlib.import_module(name)
    except ModuleNotFoundError as error:
        if not f"{name}.".startswith(f"{error.name}."):
            raise
        hint = "use its import name, without .py, and run the command in its directory or set PYTHONPATH"
        raise InvalidInput(f"there is no module {name}", hint) from None


def _jobs_in(module: ModuleType) -> Jobs:
    return {it: declaration for it in vars(module).values() if (declaration := declaration_of(it))}


def _select(jobs: Jobs, skills: list[str]) -> Jobs:
    known = skills_of(jobs)
    if unknown := set(skills).difference(known):
        raise InvalidInput(f"no function has the skill {min(unknown)!r}", f"the modules declare {', '.join(known)}")

    selected = {}
    for function, declaration in jobs.items():
        if wanted := [it for it in declaration.skills if it in skills]:
            selected[function] = dataclasses.replace(declaration, skills=wanted)
    return selected
