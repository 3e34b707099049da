"""Rows for a committee of one seat. The amount is the number of agreed keys."""

from functools import partial

from .keys import key
from .lab import PAYLOAD, Agent, Lab
from .rows import COMMANDS, PYTHON, Round, constant, linear, repeated

_KEYS = 500


def _set_key(agent: Agent, number: int) -> None:
    agent.http("PUT", "/v1/committee/key", key=key(number), value=PAYLOAD)


def _seat(lab: Lab, count: int) -> Agent:
    agent = Agent(lab)
    agent.run("--json", "committee", agent.name)
    for number in range(count):
        _set_key(agent, number)
    return agent


def _set(lab: Lab, count: int) -> Round:
    agent = lab.shared(_seat, count)
    return repeated([agent], partial(_set_key, agent, 1), 100)


def _get(lab: Lab, count: int) -> Round:
    agent = lab.shared(_seat, count)
    return repeated([agent], partial(agent.http, "GET", f"/v1/committee/key?key={key(1)}"), 100)


def _list(lab: Lab, count: int) -> Round:
    agent = lab.shared(_seat, count)
    return repeated([agent, COMMANDS], partial(agent.run, "list", "--agreed"))


def _lock(lab: Lab, count: int) -> Round:
    agent = lab.shared(_seat, count)
    mesh = agent.blocking_mesh()

    def acquire_and_release() -> None:
        with mesh.lock("one"):
            pass

    return repeated([agent, PYTHON], acquire_and_release, 20)


ROWS = [
    constant("HTTP: set an agreed key", _set, _KEYS),
    constant("HTTP: get an agreed key", _get, _KEYS),
    linear("CLI: list agreed keys", _list, _KEYS),
    constant("Python: acquire and release a lock", _lock, _KEYS),
]
