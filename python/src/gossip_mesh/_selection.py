"""Selects the skills for a function, and rejects those that are known to belong to a different one."""

from collections.abc import Iterator
from dataclasses import replace

from ._calls import Target, declaration_of, declared_with, has_state
from ._identity import AnyFunction, decorates, describe, look_up, path_of, stands_for
from .errors import InvalidInput

# A function, and the skills that it offers.
Offer = tuple[AnyFunction, list[str]]

# By default, a worker must have more than this percentage of a task's skills.
_DEFAULT_SHARE = 70


def select_skills(target: Target, function: AnyFunction, registered: list[Offer]) -> Target:
    """Prefers the skills under which the target's function is registered, because its name may belong to another."""
    choices = [skills for worker, skills in registered if worker == function]
    others = [(worker, skills) for worker, skills in registered if worker != function]
    if not choices:
        _check_unregistered(function)
        others = [(worker, skills) for worker, skills in others if not stands_for(worker, function)]

    if not choices or any(set(target.skills).intersection(it) for it in choices):
        choices.insert(0, target.skills)

    rivals = []
    for skills in choices:
        offers = [*others, *_declared_by_others(function, skills)]
        rival = next((other for other, offered in offers if _can_run(offered, skills, target)), None)
        if rival is None:
            return replace(target, skills=skills)
        rivals.append(rival)
    raise _belongs_to(rivals[0], function, choices[0])


def _check_unregistered(function: AnyFunction) -> None:
    if has_state(function):
        hint = "a worker would use its own state: pass the skill name to allow that, or the state as an argument"
        raise InvalidInput(f"{function!r} has state of its own, which is not sent to workers", hint)

    # `functools.wraps` copies the name and the declaration of the function that it wraps.
    named = look_up(path_of(function))
    if decorates(function, named) and declaration_of(function) is declaration_of(named):
        hint = "register the wrapper under a skill of its own, or pass the skill name to use any worker"
        raise InvalidInput(f"this function only wraps {describe(named)}, which a worker would run instead", hint)


def _declared_by_others(function: AnyFunction, skills: list[str]) -> Iterator[Offer]:
    for other, declaration in declared_with(skills):
        if other != function and not stands_for(other, function) and not decorates(function, other):
            yield other, declaration.skills


def _can_run(offered: list[str], skills: list[str], target: Target) -> bool:
    wanted = set(skills)
    shared = wanted.intersection(offered)
    return shared == wanted or 100 * len(shared) > target.options.get("share", _DEFAULT_SHARE) * len(wanted)


def _belongs_to(rival: AnyFunction, function: AnyFunction, skills: list[str]) -> InvalidInput:
    name = ",".join(skills)
    return InvalidInput(
        f"the skill {name} belongs to {describe(rival)}, which might run instead of {describe(function)}",
        f"give each function a skill of its own, or pass the skill name {name!r} to use any worker",
    )
