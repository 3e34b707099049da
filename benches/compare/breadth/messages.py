"""Rows for published and direct messages."""

import contextlib
import itertools
import os
from collections.abc import Callable
from functools import partial

import redis
from launcher import Process, free_ports

from .lab import PAYLOAD, TIMEOUT, Agent, Lab, wait_until
from .rows import (
    COMMANDS,
    PYTHON,
    Consumer,
    Round,
    Sized,
    blocking_versus_async,
    by_amount,
    cost,
    linear,
    paced,
    repeated,
    versus,
)

_MESSAGES = 2000
_LETTERS = 100
_MEGABYTE = 1_000_000

# The process that reads an inbox, and a function that reads a number of messages.
InboxReader = tuple[Consumer, Callable[[int], object]]


def _publish_to_other_topic(members: int) -> Sized:
    def prepare(lab: Lab, subscribers: int) -> Round:
        agent = lab.cluster(members)[0]
        for number in range(subscribers):
            lab.callback(agent.stream(f"/v1/events?kind=message&topic=room/{number}", until=b'"start"').close)
        return repeated([agent], paced(partial(agent.http, "POST", "/v1/publish", topic="other", payload=PAYLOAD)), 50)

    return prepare


def _publish_batch(lab: Lab, count: int) -> Round:
    agent = Agent(lab)
    return repeated([agent], partial(agent.http, "POST", "/v1/messages", topic="t", payloads=[PAYLOAD] * count), 5)


def _pipe_lines(lab: Lab, count: int) -> Round:
    agent = Agent(lab)
    file = lab.folder / lab.new_name()
    file.write_text(f"{PAYLOAD}\n" * count)

    def publish_and_read() -> None:
        with agent.start("--json", "subscribe", "t") as subscriber:
            subscriber.read_line()
            with agent.start("publish", "t", "--each-line", str(file)):
                for _ in range(count):
                    subscriber.read_line()

    return repeated([agent, COMMANDS], publish_and_read)


def _message_among_topics(lab: Lab, topics: int) -> Round:
    mesh = Agent(lab).async_mesh()
    feeds = [lab.enter_async(mesh.subscribe(f"room/{number}")) for number in range(topics)]

    async def round_trip() -> None:
        await mesh.publish("room/0", PAYLOAD)
        await feeds[0].get(TIMEOUT)

    return repeated([PYTHON], paced(lambda: lab.loop.run_until_complete(round_trip())), 50)


def _blocking_subscription(lab: Lab, count: int) -> Round:
    agent = Agent(lab)
    mesh = agent.blocking_mesh()
    messages = lab.enter_context(mesh.subscribe("t"))

    def publish_and_read() -> None:
        mesh.publish_many("t", [PAYLOAD] * count)
        for _ in itertools.islice(messages, count):
            pass

    return repeated([agent, PYTHON], publish_and_read)


def _async_subscription(lab: Lab, count: int) -> Round:
    agent = Agent(lab)
    mesh = agent.async_mesh()
    messages = lab.enter_async(mesh.subscribe("t"))

    async def publish_and_read() -> None:
        await mesh.publish_many("t", [PAYLOAD] * count)
        for _ in range(count):
            await anext(messages)

    return repeated([agent, PYTHON], lambda: lab.loop.run_until_complete(publish_and_read()))


def _binary_round_trip(server: Consumer, size: int, publish_and_read: Callable[[bytes], bytes]) -> Round:
    data = os.urandom(size)

    def round_trip() -> None:
        if len(publish_and_read(data)) != size:
            raise RuntimeError("the message has changed")

    return repeated([server, PYTHON], round_trip)


def _binary_message(lab: Lab, size: int) -> Round:
    agent = Agent(lab)
    mesh = agent.blocking_mesh()
    messages = lab.enter_context(mesh.subscribe("t"))

    def publish_and_read(data: bytes) -> bytes:
        mesh.publish("t", data)
        return messages.get(TIMEOUT).data

    return _binary_round_trip(agent, size, publish_and_read)


def _redis_message(lab: Lab, size: int) -> Round:
    [port] = free_ports(1)
    command = ["redis-server", "--bind", "127.0.0.1", "--port", str(port), "--dir", str(lab.folder), "--save", ""]
    server = lab.enter_context(Process(command, log=lab.folder / "redis.log"))
    client = lab.enter_context(redis.Redis("127.0.0.1", port))

    def is_ready() -> object:
        with contextlib.suppress(redis.ConnectionError):
            return client.ping()
        return False

    wait_until("the start of redis", is_ready)
    messages = lab.enter_context(client.pubsub())
    messages.subscribe("t")
    messages.get_message(timeout=TIMEOUT)

    def publish_and_read(data: bytes) -> bytes:
        client.publish("t", data)
        return bytes(messages.get_message(timeout=TIMEOUT)["data"])

    return _binary_round_trip(server, size, publish_and_read)


def _inbox(prepare_reader: Callable[[Lab, Agent], InboxReader]) -> Sized:
    def prepare(lab: Lab, count: int) -> Round:
        agent = Agent(lab)
        reader, read = prepare_reader(lab, agent)

        def measure() -> float:
            for _ in range(count):
                agent.http("POST", "/v1/send", to=agent.name, data=PAYLOAD)
            return cost([agent, reader], partial(read, count))

        return measure

    return prepare


@_inbox
def _inbox_by_command(_: Lab, agent: Agent) -> InboxReader:
    return COMMANDS, lambda count: agent.run("inbox", "--count", str(count))


@_inbox
def _inbox_by_tool(_: Lab, agent: Agent) -> InboxReader:
    session = agent.mcp()

    def read(count: int) -> None:
        while count > 0:
            count -= len(session.tool("receive_messages", wait_seconds=5)["messages"])

    return session, read


@_inbox
def _blocking_inbox(_: Lab, agent: Agent) -> InboxReader:
    mesh = agent.blocking_mesh()

    def read(count: int) -> None:
        with mesh.inbox() as messages:
            for _ in itertools.islice(messages, count):
                pass

    return PYTHON, read


@_inbox
def _async_inbox(lab: Lab, agent: Agent) -> InboxReader:
    mesh = agent.async_mesh()

    async def read(count: int) -> None:
        async with mesh.inbox() as messages:
            for _ in range(count):
                await anext(messages)

    return PYTHON, lambda count: lab.loop.run_until_complete(read(count))


ROWS = [
    by_amount("HTTP: publish among subscribers of other topics", _publish_to_other_topic(2), 100, 0, 1.3),
    by_amount("HTTP: publish among such subscribers, without peers", _publish_to_other_topic(1), 100, 0, 1.3),
    linear("HTTP: publish a batch", _publish_batch, 500),
    linear("CLI: publish lines and subscribe", _pipe_lines, _MESSAGES),
    linear("CLI: read an inbox", _inbox_by_command, _LETTERS),
    linear("MCP: read an inbox", _inbox_by_tool, _LETTERS),
    by_amount("Python: one message among subscribed topics", _message_among_topics, 100, 1, 1.5),
    linear("Python: subscribe", _async_subscription, _MESSAGES),
    blocking_versus_async("Python: subscribe, blocking", _blocking_subscription, _async_subscription, 10 * _MESSAGES),
    linear("Python: read an inbox", _async_inbox, _LETTERS),
    blocking_versus_async("Python: read an inbox, blocking", _blocking_inbox, _async_inbox, 5 * _LETTERS),
    linear("Python: binary message, by bytes", _binary_message, _MEGABYTE),
    versus("Python: binary message of 10 MB", "gossip; redis-py", _binary_message, _redis_message, 10 * _MEGABYTE, 4),
]
