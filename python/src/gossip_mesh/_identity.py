"""Decides whether a worker runs the function that a caller has passed, although no code is sent."""

import functools
import inspect
import sys
from collections.abc import Callable
from typing import Any

from ._signature import definition

AnyFunction = Callable[..., Any]
# A module's name, and a qualified name in that module.
Path = tuple[str, str]


def path_of(function: object) -> Path:
    return getattr(function, "__module__", None) or "", getattr(function, "__qualname__", "")


def look_up(path: Path) -> Any:
    """Returns what the path currently names, or None, as for a local function."""
    module, name = path
    return functools.reduce(lambda owner, part: getattr(owner, part, None), name.split("."), sys.modules.get(module))


def describe(function: AnyFunction) -> str:
    return ".".join(path_of(function)) if inspect.isfunction(function) else repr(function)


def decorates(wrapper: AnyFunction, inner: object) -> bool:
    """Whether `wrapper` results from applying decorators that use `functools.wraps` to `inner`."""
    if isinstance(wrapper, functools.partial) or wrapper == inner or not hasattr(wrapper, "__wrapped__"):
        return False
    return bool(inspect.unwrap(wrapper, stop=lambda it: it == inner) == inner)


def is_redefinition(first: AnyFunction, second: AnyFunction) -> bool:
    """Whether both come from the same place in a module that was executed twice, as by a reload."""
    if path_of(first)[1] != path_of(second)[1]:
        return False
    old, new = (getattr(definition(it), "__code__", None) for it in (first, second))
    # Closures and methods from one `def` share their code, and differ in their state.
    if old is None or new is None or old is new:
        return False
    # A script that is also imported has two module names.
    return path_of(first) == path_of(second) or (old.co_filename == new.co_filename and old == new)


def is_stateless_copy(first: AnyFunction, second: AnyFunction) -> bool:
    """Whether both result from one `def` that captures nothing, so that they behave alike."""
    if not inspect.isfunction(first) or not inspect.isfunction(second) or first.__code__ is not second.__code__:
        return False
    return not any(it.__closure__ or it.__defaults__ or it.__kwdefaults__ for it in (first, second))


def stands_for(worker: AnyFunction, function: AnyFunction) -> bool:
    """Whether a worker that is not `function` itself comes from the same definition."""
    is_decorated_definition = look_up(path_of(function)) is function and decorates(function, worker)
    is_duplicate = is_redefinition(worker, function) or is_stateless_copy(worker, function)
    return is_decorated_definition or decorates(worker, function) or is_duplicate
