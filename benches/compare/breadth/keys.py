"""Rows for plain keys. The amount is the number of keys in the store, unless the job is to write them."""

import itertools
import json
from collections.abc import Callable
from functools import partial

from .lab import PAYLOAD, Agent, Lab
from .rows import (
    COMMANDS,
    PYTHON,
    Round,
    Sized,
    blocking_versus_async,
    by_amount,
    constant,
    cost,
    linear,
    repeated,
    versus,
)

_KEYS = 10_000
_BATCH = 5000
# The number of keys on a page of the MCP server.
_PAGE = 100


def key(number: int, prefix: str = "key/") -> str:
    return f"{prefix}{number:08}"


def _fill(agent: Agent, count: int, prefix: str = "key/") -> None:
    for first in range(0, count, _BATCH):
        numbers = range(first, min(count, first + _BATCH))
        agent.http("POST", "/v1/keys", entries=[(key(number, prefix), PAYLOAD) for number in numbers])


def _store(lab: Lab, count: int) -> Agent:
    agent = Agent(lab)
    agent.http("PUT", "/v1/key", key="load", value="1", own=True)
    _fill(agent, count)
    return agent


def _request(operation: Callable[[Agent, int], object], times: int = 200) -> Sized:
    def prepare(lab: Lab, count: int) -> Round:
        agent = lab.shared(_store, count)
        return repeated([agent], partial(operation, agent, count), times)

    return prepare


def _get(target: str, times: int = 200) -> Sized:
    return _request(lambda agent, _: agent.http("GET", target), times)


def _set(agent: Agent, _: int) -> None:
    agent.http("PUT", "/v1/key", key=key(1), value=PAYLOAD)


def _last_page(agent: Agent, count: int) -> None:
    agent.http("GET", f"/v1/keys?prefix=key/&limit={_PAGE}&after={key(count - _PAGE)}")


def _list_own(agent: Agent, _: int) -> None:
    agent.http("GET", f"/v1/keys?prefix=@{agent.name}/")


def _watch_own(agent: Agent, _: int) -> None:
    agent.stream(f"/v1/watch?list=true&prefix=@{agent.name}/", until=b'"listed"').close()


def _command(*arguments: str, times: int = 1) -> Sized:
    def prepare(lab: Lab, count: int) -> Round:
        agent = lab.shared(_store, count)
        return repeated([agent, COMMANDS], partial(agent.run, *arguments), times)

    return prepare


def _list_and_watch(lab: Lab, count: int) -> Round:
    agent = lab.shared(_store, count)

    def read_all() -> None:
        with agent.start("list", "--watch", "key/") as command:
            for _ in range(count):
                command.read_line()

    return repeated([agent, COMMANDS], read_all)


def _import(lab: Lab, count: int) -> Round:
    file = lab.folder / f"{lab.new_name()}.json"
    file.write_text(json.dumps({key(number): PAYLOAD for number in range(count)}))

    def measure() -> float:
        with Agent(lab) as agent:
            return cost([agent, COMMANDS], partial(agent.run, "import", str(file)))

    return measure


def _delete_all(lab: Lab, count: int) -> Round:
    def measure() -> float:
        with _store(lab, count) as agent:
            return cost([agent, COMMANDS], partial(agent.run, "delete", "--prefix", "key/"))

    return measure


def _delete_few(lab: Lab, count: int) -> Round:
    agent = lab.shared(_store, count)

    def measure() -> float:
        prefixes = [f"{lab.new_name()}/" for _ in range(20)]
        for prefix in prefixes:
            _fill(agent, 10, prefix)
        return cost([agent], lambda: agent.http("DELETE", f"/v1/keys?prefix={prefixes.pop()}"), len(prefixes))

    return measure


def _tool(name: str, arguments: Callable[[int], dict[str, object]]) -> Sized:
    def prepare(lab: Lab, count: int) -> Round:
        agent = lab.shared(_store, count)
        session = agent.mcp()
        return repeated([agent, session], partial(session.tool, name, **arguments(count)), 20)

    return prepare


def _after_most_keys(count: int) -> dict[str, object]:
    return {"prefix": "key/", "after": key(count - _PAGE)}


def _blocking_get(lab: Lab, count: int) -> Round:
    agent = lab.shared(_store, count)
    return repeated([agent, PYTHON], partial(agent.blocking_mesh().get, key(1)), 500)


def _async_get(lab: Lab, count: int) -> Round:
    agent = lab.shared(_store, count)
    mesh = agent.async_mesh()
    times = 500

    async def read() -> None:
        for _ in range(times):
            await mesh.get(key(1))

    return lambda: cost([agent, PYTHON], lambda: lab.loop.run_until_complete(read())) / times


def _items(lab: Lab, count: int) -> Round:
    agent = lab.shared(_store, count)
    return repeated([agent, PYTHON], partial(agent.blocking_mesh().items, "key/"))


def _update(lab: Lab, count: int) -> Round:
    agent = Agent(lab)
    mesh = agent.blocking_mesh()
    return repeated([agent, PYTHON], lambda: mesh.update(dict.fromkeys(map(key, range(count)), lab.new_name())))


def _blocking_watch(lab: Lab, count: int) -> Round:
    agent = lab.shared(_store, count)
    mesh = agent.blocking_mesh()

    def read_all() -> None:
        with mesh.watch("key/") as changes:
            for _ in itertools.islice(changes, count):
                pass

    return repeated([agent, PYTHON], read_all)


def _async_watch(lab: Lab, count: int) -> Round:
    agent = lab.shared(_store, count)
    mesh = agent.async_mesh()

    async def read_all() -> None:
        async with mesh.watch("key/") as changes:
            for _ in range(count):
                await anext(changes)

    return repeated([agent, PYTHON], lambda: lab.loop.run_until_complete(read_all()))


ROWS = [
    constant("HTTP: get a key", _get(f"/v1/key?key={key(1)}"), _KEYS),
    constant("HTTP: set a key", _request(_set), _KEYS),
    constant("HTTP: list ten keys by prefix", _get(f"/v1/keys?prefix={key(10)[:-1]}"), _KEYS),
    constant("HTTP: last page of keys", _request(_last_page, 50), _KEYS),
    constant("HTTP: delete ten keys by prefix", _delete_few, _KEYS),
    constant("HTTP: status with many keys", _get("/v1/status"), _KEYS),
    constant("HTTP: metrics with many keys", _get("/metrics", 50), _KEYS),
    by_amount("HTTP: list one member's keys among shared keys", _request(_list_own), 10 * _KEYS, 0, 2),
    by_amount("HTTP: watch one member's keys among shared keys", _request(_watch_own, 50), 10 * _KEYS, 0, 2),
    linear("HTTP: list all keys", _get("/v1/keys", 1), _KEYS),
    constant("CLI: get a key", _command("get", key(1), times=5), _KEYS),
    linear("CLI: list all keys", _command("list", "key/"), _KEYS),
    linear("CLI: export all keys", _command("export"), _KEYS),
    linear("CLI: import keys", _import, _KEYS // 2),
    linear("CLI: delete all keys by prefix", _delete_all, _KEYS // 2),
    versus("CLI: list keys and watch", "--watch; list", _list_and_watch, _command("list", "key/"), 2 * _KEYS, 1.5),
    constant("MCP: write a key", _tool("write_key", lambda _: {"key": key(1), "value": PAYLOAD}), _KEYS),
    constant("MCP: first page of keys", _tool("read_keys", lambda _: {"prefix": "key/"}), _KEYS),
    constant("MCP: last page of keys", _tool("read_keys", _after_most_keys), _KEYS),
    constant("Python: get a key", _blocking_get, _KEYS),
    blocking_versus_async("Python: get a key, blocking", _blocking_get, _async_get, _KEYS),
    linear("Python: read all keys", _items, _KEYS // 5),
    linear("Python: update keys", _update, _KEYS // 5),
    linear("Python: watch all keys", _async_watch, _KEYS // 5),
    blocking_versus_async("Python: watch all keys, blocking", _blocking_watch, _async_watch, 2 * _KEYS),
]
