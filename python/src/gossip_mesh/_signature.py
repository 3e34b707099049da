"""Reads the arguments of a function from the input of a task, as its annotations say."""

import contextlib
import functools
import inspect
import sys
import typing
from collections import abc
from collections.abc import Callable, Mapping
from inspect import Parameter
from types import SimpleNamespace
from typing import Any

from ._annotations import warn_once, written_signature
from ._kinds import Reader, read_named, reader
from ._tolerance import Tolerance
from ._values import Json, encode, parse, read_data
from .errors import InvalidInput

_ARGUMENTS = b'{"$args":'
_ANYTHING = inspect.Signature(
    [Parameter("args", Parameter.VAR_POSITIONAL), Parameter("kwargs", Parameter.VAR_KEYWORD)],
)
_VARIADIC = (Parameter.VAR_POSITIONAL, Parameter.VAR_KEYWORD)
_STREAMS = (abc.Iterator, abc.Generator, abc.AsyncIterator, abc.AsyncGenerator, abc.AsyncIterable)


def encode_arguments(args: tuple[object, ...], kwargs: Mapping[str, object]) -> bytes:
    """A single argument travels as it is, unless it would pass for several."""
    if len(args) == 1 and not kwargs:
        data = encode(args[0])
        if not (data.startswith(_ARGUMENTS) and isinstance(args[0], dict)):
            return data
    return encode({"$args": list(args), "$kwargs": dict(kwargs)})


def _is_call(node: object) -> bool:
    return isinstance(node, dict) and isinstance(node.get("$args"), list) and isinstance(node.get("$kwargs"), dict)


def definition(function: Callable[..., Any]) -> Any:
    """The function that the programmer wrote, without decorators, partials and objects around it."""
    inner: Any = inspect.unwrap(function)
    if isinstance(inner, functools.partial):
        return definition(inner.func)
    if inspect.ismethod(inner):
        return definition(inner.__func__)
    if not inspect.isroutine(inner) and not isinstance(inner, type):
        return type(inner).__call__
    return inner


class Signature:
    def __init__(self, function: Callable[..., Any], *, is_strict: bool = True) -> None:
        self._function = function
        self.name: str = getattr(function, "__name__", type(function).__name__)
        try:
            self._signature = written_signature(function)
        except (TypeError, ValueError):
            self._signature = _ANYTHING
        self.tolerance = None if is_strict else Tolerance(self.name)
        self._kinds: dict[str, object] = {}
        self._readers: dict[str, Reader] = {}

    @functools.cached_property
    def _forms(self) -> list[inspect.Signature]:
        """The ways to call the function, the likeliest first.

        A decorator shows the parameters of the inner function, but may fill some itself. These are taken to be the
        ones that cannot be sent, or else the first one.
        """
        whole = self._signature
        if not hasattr(self._function, "__wrapped__"):
            return [whole]

        parameters = whole.parameters.values()
        required = [it.name for it in parameters if it.default is Parameter.empty and it.kind not in _VARIADIC]
        unsendable = [name for name in required if not self._can_be_sent(name)]
        filled = unsendable or required[:1]
        rest = whole.replace(parameters=[it for it in parameters if it.name not in filled])
        return [rest, whole] if unsendable and not self.tolerance else [whole, rest]

    def _can_be_sent(self, name: str) -> bool:
        try:
            reader(self._resolve(self._signature.parameters[name].annotation))
        except InvalidInput:
            return False
        return True

    @functools.cached_property
    def _single(self) -> str | None:
        """The parameter that gets a single argument, if the function can be called with one."""
        try:
            return next(iter(self.check_call([None], {}).arguments))
        except InvalidInput:
            return None

    def _likely_takes_one(self) -> bool:
        """Whether the likeliest form of the function takes a single argument."""
        try:
            self._forms[0].bind(None)
        except TypeError:
            return False
        return True

    def check(self) -> None:
        """Raises InvalidInput, or warns, if a parameter without a default has a type that cannot be sent."""
        for name, parameter in self._forms[0].parameters.items():
            if parameter.default is Parameter.empty:
                self._reader(name)

    def check_call(self, args: abc.Sequence[object], kwargs: Mapping[str, object]) -> inspect.BoundArguments:
        reasons = []
        for form in self._forms:
            try:
                return form.bind(*args, **kwargs)
            except TypeError as error:
                reasons.append(str(error))
        raise InvalidInput(f"cannot call {self.name}: {reasons[0]}")

    @functools.cached_property
    def _returned(self) -> Any:
        return self._resolve(self._signature.return_annotation)

    @functools.cached_property
    def part_kind(self) -> Any:
        """The type of the values that a generator yields, or None."""
        origin = typing.get_origin(self._returned)
        is_generator = inspect.isgeneratorfunction(definition(self._function))
        if origin in _STREAMS or (origin is abc.Iterable and is_generator):
            return next(iter(typing.get_args(self._returned)), None)
        return None

    @property
    def yields_records(self) -> bool:
        return self.part_kind not in (None, Any, object, str, bytes, str | bytes)

    @functools.cached_property
    def result_kind(self) -> Any:
        if self.yields_records:
            return list[self.part_kind]  # type: ignore[name-defined]
        if self.part_kind or self._returned in _STREAMS:
            return self.part_kind
        if typing.get_origin(self._returned) in (abc.Awaitable, abc.Coroutine):
            return typing.get_args(self._returned)[-1]
        return self._returned

    def read(self, data: bytes) -> tuple[tuple[Any, ...], Json]:
        """Returns the arguments in the input of a task."""
        if data.startswith(_ARGUMENTS) and _is_call(node := parse(data)):
            # A caller may write this form by hand and pass it to `run`, which wraps it as one argument.
            if len(node["$args"]) == 1 and _is_call(node["$args"][0]) and not self._likely_takes_one():
                node = node["$args"][0]
            return self._read_several(node["$args"], node["$kwargs"])
        try:
            return (self._read_fitting(data),), {}
        except InvalidInput as misfit:
            # A task that was given no value has an empty input.
            with contextlib.suppress(InvalidInput):
                if not data:
                    return self._read_several([], {})
            return (self._read_misfit(data, misfit),), {}

    def read_single(self, data: bytes) -> Any:
        try:
            return self._read_fitting(data)
        except InvalidInput as misfit:
            return self._read_misfit(data, misfit)

    def _read_misfit(self, data: bytes, misfit: InvalidInput) -> Any:
        if not (self.tolerance and self._single):
            raise misfit
        return self.tolerance.read_whole(data, self._kind(self._single), misfit)

    def _read_fitting(self, data: bytes) -> Any:
        if not self._single:
            self.check_call([None], {})
        name = self._single or ""
        return read_named(f"the argument {name} of {self.name}", lambda it: read_data(it, self._reader(name)), data)

    def _read_several(self, args: list[Any], kwargs: Json) -> tuple[tuple[Any, ...], Json]:
        bound = self.check_call(args, kwargs)
        for name, node in bound.arguments.items():
            read = functools.partial(self._read_argument, name)
            match self._signature.parameters[name].kind:
                case Parameter.VAR_POSITIONAL:
                    bound.arguments[name] = tuple(map(read, node))
                case Parameter.VAR_KEYWORD:
                    bound.arguments[name] = {key: read(it) for key, it in node.items()}
                case _:
                    bound.arguments[name] = read(node)
        return bound.args, bound.kwargs

    def _read_argument(self, name: str, node: Any) -> Any:
        try:
            return read_named(f"the argument {name} of {self.name}", self._reader(name), node)
        except InvalidInput as misfit:
            if not self.tolerance:
                raise
            return self.tolerance.read_node(node, self._kind(name), misfit)

    def _reader(self, name: str) -> Reader:
        if name not in self._readers:
            kind = self._kind(name)
            if kind is not None and self._signature.parameters[name].default is None:
                kind = typing.Optional[kind]  # noqa: UP045
            self._readers[name] = read_named(f"the parameter {name} of {self.name}", reader, kind)
        return self._readers[name]

    def _kind(self, name: str) -> object:
        if name not in self._kinds:
            kind = self._resolve(self._signature.parameters[name].annotation)
            if isinstance(kind, typing.ParamSpecArgs | typing.ParamSpecKwargs):
                kind = None
            self._kinds[name] = self.tolerance.usable_kind(kind) if self.tolerance else kind
        return self._kinds[name]

    def _resolve(self, annotation: object) -> Any:
        """Returns None if there is no annotation, or if its names exist only for type checkers."""
        if annotation is Parameter.empty:
            return None
        written = definition(self._function)
        module = sys.modules.get(getattr(written, "__module__", None) or "")
        names = getattr(written, "__globals__", None) or getattr(module, "__dict__", {})
        names = names | {it.__name__: it for it in getattr(written, "__type_params__", ())}
        with contextlib.suppress(TypeError, ValueError):
            names = names | dict(inspect.getclosurevars(written).nonlocals)
        try:
            return typing.get_type_hints(SimpleNamespace(__annotations__={"it": annotation}), names)["it"]
        except (NameError, AttributeError, SyntaxError, TypeError) as error:
            warn_once(f"the annotation {annotation!r} of {self.name} is not checked: {error}")
            return None
