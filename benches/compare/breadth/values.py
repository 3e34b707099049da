"""Rows for sets and maps. The amount is the number of their elements or fields."""

from collections.abc import Callable, Iterable
from functools import partial

from .keys import key
from .lab import Agent, Lab, wait_until
from .rows import (
    COMMANDS,
    Round,
    Sized,
    by_amount,
    constant,
    cost,
    linear,
    paced,
    repeated,
)

_ELEMENTS = 1000
_BATCH = 500
_CHANGES = 30
# The agents whose CPU time counts.
_WRITER = slice(1)
_RECEIVERS = slice(1, None)


def _of_set(names: Iterable[str]) -> object:
    return {"type": "set", "value": list(names)}


def _of_map(names: Iterable[str]) -> object:
    return {"type": "map", "value": {name: {"type": "counter", "value": 1} for name in names}}


# For each key, the change that adds elements or increments fields.
_CHANGE_BY_KEY = {"set": _of_set, "map": _of_map}


def _write(agent: Agent, name: str, change: object, **options: object) -> None:
    agent.http("POST", "/v1/key", key=name, change=change, changed_only=True, **options)


def _converge(agents: list[Agent]) -> None:
    wait_until("the replication", lambda: len({agent.info()["kv"]["fingerprint"] for agent in agents}) == 1)


def _fill(agents: list[Agent], count: int) -> list[Agent]:
    for name, change in _CHANGE_BY_KEY.items():
        for first in range(0, count, _BATCH):
            _write(agents[0], name, change(map(key, range(first, min(count, first + _BATCH)))))
    _converge(agents)
    return agents


def _in_memory(lab: Lab, count: int) -> list[Agent]:
    return _fill(lab.cluster(3), count)


def _on_disks(lab: Lab, count: int) -> list[Agent]:
    return _fill(lab.cluster(2, has_disks=True), count)


def _change_one(name: str, measured: slice, cluster: Callable[[Lab, int], list[Agent]] = _in_memory) -> Sized:
    def prepare(lab: Lab, count: int) -> Round:
        agents = lab.shared(cluster, count)

        def change(**options: object) -> None:
            element = lab.new_name() if name == "set" else key(1)
            _write(agents[0], name, _CHANGE_BY_KEY[name]([element]), **options)

        def change_many() -> None:
            for _ in range(_CHANGES - 1):
                paced(change)()
            # The receivers must finish their work within the round.
            change(wait="all", timeout_ms=60_000)

        return lambda: cost(agents[measured], change_many) / _CHANGES

    return prepare


def _read(name: str) -> Sized:
    def prepare(lab: Lab, count: int) -> Round:
        agent = lab.shared(_in_memory, count)[0]
        return repeated([agent], partial(agent.http, "GET", f"/v1/key?key={name}"), 5)

    return prepare


def _command(arguments: Callable[[Lab], list[str]]) -> Sized:
    def prepare(lab: Lab, count: int) -> Round:
        agent = lab.shared(_in_memory, count)[0]
        return repeated([agent, COMMANDS], lambda: agent.run(*arguments(lab)), 5)

    return prepare


def _write_whole_set(lab: Lab, count: int) -> Round:
    agents = lab.cluster(2)

    def write() -> None:
        _write(agents[0], lab.new_name(), _of_set(map(key, range(count))))
        _converge(agents)

    return repeated([*agents], write)


def _join(total: int, *options: str) -> Sized:
    """The amount is the size of each set. Their total size stays the same."""

    def measure(lab: Lab, size: int) -> float:
        with Agent(lab, *options) as sender:
            for number in range(total // size):
                _write(sender, key(number), _of_set(map(str, range(size))))
            before = sender.processor_seconds()
            with Agent(lab, f"--join={sender.ready['addr']}", *options) as joiner:
                _converge([sender, joiner])
                return sender.processor_seconds() - before + joiner.processor_seconds()

    return lambda lab, size: partial(measure, lab, size)


def _add_with_commas(lab: Lab, count: int) -> Round:
    agent = Agent(lab)
    names = [f"{number}, J" for number in range(count)]
    return repeated([agent, COMMANDS], lambda: agent.run("add", lab.new_name(), *names))


ROWS = [
    constant("HTTP: add to a set, at the writer", _change_one("set", _WRITER), _ELEMENTS),
    constant("HTTP: add to a set, at two receivers", _change_one("set", _RECEIVERS), _ELEMENTS),
    constant("HTTP: increment a map's field, at the writer", _change_one("map", _WRITER), _ELEMENTS),
    constant("HTTP: increment a map's field, at two receivers", _change_one("map", _RECEIVERS), _ELEMENTS),
    # The journal stores the whole map.
    by_amount("HTTP: increment a map's field, with disks", _change_one("map", _WRITER, _on_disks), 1000, 10, 3),
    linear("HTTP: read a set", _read("set"), _ELEMENTS),
    linear("HTTP: read a map", _read("map"), _ELEMENTS),
    linear("HTTP: write a whole set to two members", _write_whole_set, _ELEMENTS // 2),
    constant("CLI: add to a set", _command(lambda lab: ["add", "set", lab.new_name()]), _ELEMENTS),
    constant("CLI: increment a map's field", _command(lambda _: ["incr", "map", "--field", key(1)]), _ELEMENTS),
    linear("CLI: add elements with commas to a set", _add_with_commas, 150),
    constant("CLI: join with 60 000 elements, by size of set", _join(60_000), 150),
    constant("CLI: join with 6 000 elements without TCP, by size of set", _join(6000, "--no-stream"), 150),
]
