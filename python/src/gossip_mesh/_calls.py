"""Functions that are declared as workers at import, and calls of them that type checkers understand."""

# The overloads for generators overlap on purpose: the first match applies.
# mypy: disable-error-code="overload-overlap"

import inspect
from collections.abc import AsyncIterable, Awaitable, Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import timedelta
from types import ModuleType
from typing import TYPE_CHECKING, Any, Generic, ParamSpec, TypedDict, TypeVar, cast, overload
from uuid import UUID

from ._identity import Path, look_up, path_of
from ._signature import Signature, encode_arguments
from ._values import Json, millis
from .errors import InvalidInput

if TYPE_CHECKING:
    from typing_extensions import Unpack

P = ParamSpec("P")
T = TypeVar("T")
T_co = TypeVar("T_co", covariant=True)
F = TypeVar("F", bound=Callable[..., Any])
Skills = str | Sequence[str]
# What a job returns if it streams its result. Strings and bytes are concatenated, and other parts form a list.
Parts = Iterator[T] | AsyncIterable[T] | Awaitable[Iterator[T] | AsyncIterable[T]]

_DECLARATION = "__gossip_worker__"
# The default if the caller waits for the result, and so sees a failure. Other tasks get the agent's default of ten.
_RETRIES_IF_AWAITED = 2
# Where each skill was declared. Unlike references, paths follow a reload and keep no function alive.
_declared_at: dict[str, set[Path]] = {}


class TaskOptions(TypedDict, total=False):
    """Task options, as for `gossip submit`. Durations are seconds or timedeltas."""

    retries: int
    timeout: float | timedelta
    expires: float | timedelta
    delay: float | timedelta
    priority: int
    once: bool
    best: bool
    key: str
    tags: Mapping[str, str]
    share: int
    min_trust: float
    idempotency_key: str | UUID


def check_options(options: TaskOptions, *, are_shared: bool = False) -> None:
    if unknown := options.keys() - TaskOptions.__optional_keys__:
        raise TypeError(f"unknown task option {unknown.pop()!r}")
    if are_shared and "idempotency_key" in options:
        raise InvalidInput("an idempotency key stands for one task only", "pass it to `submit` or `run`")


def skill_names(skills: Skills) -> list[str]:
    return [skills] if isinstance(skills, str) else list(skills)


@dataclass(frozen=True, slots=True)
class Declaration:
    skills: list[str]
    slots: int
    max_load: int | None
    options: TaskOptions


@overload
def worker(skill: F, /) -> F: ...
@overload
def worker(
    skill: Skills | None = None, /, *, slots: int = 1, max_load: int | None = None, **options: "Unpack[TaskOptions]"
) -> Callable[[F], F]: ...
def worker(skill: Any = None, /, *, slots: int = 1, max_load: int | None = None, **options: Any) -> Any:
    """Declares a function as a worker, without a mesh. `python -m gossip_mesh MODULE` and `Mesh.offer` run it.

    The skill (task type) defaults to the function's name. The options are defaults for tasks submitted with this
    function.
    """
    if callable(skill):
        return worker()(skill)
    defaults = cast(TaskOptions, options)
    check_options(defaults, are_shared=True)

    def declare(function: F) -> F:
        skills = skill_names(skill or _name(function))
        setattr(function, _DECLARATION, Declaration(skills, slots, max_load, defaults))
        for name in skills:
            _declared_at.setdefault(name, set()).add(path_of(function))
        return function

    return declare


def declaration_of(function: object) -> Declaration | None:
    # A plain `getattr` would trigger evaluation of a module's lazy objects.
    found = inspect.getattr_static(function, _DECLARATION, None)
    return found if isinstance(found, Declaration) else None


def declared_with(skills: list[str]) -> list[tuple[Callable[..., Any], Declaration]]:
    """The functions of all imported modules that were declared with any of these skills."""
    paths = sorted({path for skill in skills for path in _declared_at.get(skill, set()).copy()})
    return [(it, declaration) for it in map(look_up, paths) if (declaration := declaration_of(it))]


def declared_in(source: ModuleType | Callable[..., Any]) -> list[tuple[Callable[..., Any], Declaration]]:
    values = vars(source).values() if isinstance(source, ModuleType) else [source]
    found = {id(it): (it, declaration) for it in values if (declaration := declaration_of(it))}
    if not found:
        name = getattr(source, "__name__", source)
        raise InvalidInput(f"{name} declares no worker", "decorate functions with @gossip_mesh.worker")
    return list(found.values())


def _name(function: Callable[..., Any]) -> str:
    name: str = getattr(function, "__name__", "<")
    if name.startswith("<"):
        raise InvalidInput(
            f"{function!r} has no name", "pass a named function or a skill name: code is never sent to workers"
        )
    return name


def has_state(function: Callable[..., Any]) -> bool:
    """Whether another function of the same name and code may give other results."""
    if declaration_of(function):
        return False
    owner = getattr(function, "__self__", None)
    is_closure = "<locals>" in getattr(function, "__qualname__", "") and getattr(function, "__closure__", None)
    return bool(is_closure) or not (owner is None or isinstance(owner, ModuleType))


@dataclass(slots=True)
class Target:
    """The skills of a task, and what its function tells about it."""

    skills: list[str]
    function: Callable[..., Any] | None = None
    signature: Signature | None = None
    options: TaskOptions = field(default_factory=lambda: TaskOptions())

    @classmethod
    def of(cls, skill: Skills | Callable[..., Any]) -> "Target":
        if not callable(skill):
            return cls(skill_names(skill))
        if declaration := declaration_of(skill):
            return cls(declaration.skills, skill, Signature(skill), declaration.options)
        return cls([_name(skill)], skill, Signature(skill))

    @property
    def result_kind(self) -> Any:
        return self.signature.result_kind if self.signature else None

    def fields(self, options: TaskOptions, *, is_awaited: bool = False) -> Json:
        """The fields of a submission, without its input."""
        check_options(options)
        first, *others = self.skills or [""]
        fields: Json = {"can": first, **self.options, **options}
        if others:
            fields["skills"] = others
        if is_awaited and fields.get("retries") is None and not fields.get("once"):
            fields["retries"] = _RETRIES_IF_AWAITED
        # `millis` would round a delay of zero up.
        if not fields.get("delay"):
            fields.pop("delay", None)
        for name in fields.keys() & {"timeout", "expires", "delay"}:
            fields[f"{name}_ms"] = millis(fields.pop(name))
        if isinstance(key := fields.get("idempotency_key"), UUID):
            fields["idempotency_key"] = str(key)
        return fields


@dataclass(frozen=True, slots=True)
class Call(Generic[T_co]):
    """A skill with its arguments, for `run`, `submit` and `stream`. Created by `call`."""

    target: Target
    data: bytes


@overload
def call(function: Callable[P, Parts[str]], /, *args: P.args, **kwargs: P.kwargs) -> Call[str]: ...
@overload
def call(function: Callable[P, Parts[bytes]], /, *args: P.args, **kwargs: P.kwargs) -> Call[bytes]: ...
@overload
def call(function: Callable[P, Parts[T]], /, *args: P.args, **kwargs: P.kwargs) -> Call[list[T]]: ...
@overload
def call(function: Callable[P, Awaitable[T]], /, *args: P.args, **kwargs: P.kwargs) -> Call[T]: ...
@overload
def call(function: Callable[P, T], /, *args: P.args, **kwargs: P.kwargs) -> Call[T]: ...
@overload
def call(function: Skills, /, *args: object, **kwargs: object) -> Call[Any]: ...
def call(function: Any, /, *args: Any, **kwargs: Any) -> Call[Any]:
    """Describes a task with arbitrary arguments. The function's return annotation determines the result type."""
    target = Target.of(function)
    if target.signature:
        target.signature.check_call(args, kwargs)
    return Call(target, encode_arguments(args, kwargs))
