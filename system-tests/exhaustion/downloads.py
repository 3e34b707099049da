"""Loads in which the clients stop reading large responses. A few then resume reading and check the content."""

import asyncio
from collections.abc import Awaitable, Callable
from typing import Any

from .client import Client, Request, get, post, put
from .harness import KIB, MIB, Rig

READERS = 3
# The largest value, in a form that takes twice its length in JSON.
VALUE = '"' * (64 * KIB)
NOTE = "n" * 256
KEY_COUNT = 400
AGREED_COUNT = 500
TASK_COUNT = 10_000


def binary(rig: Rig, length: int) -> str:
    """Returns the hexadecimal digits of bytes that are not text."""
    return "ff" * rig.size(length)


async def check_some(rig: Rig, clients: list[Client], check: Callable[[Client], Awaitable[None]]) -> None:
    """Lets the agent fill its buffers for all clients, and then reads the responses of a few."""
    await rig.settle()
    await asyncio.gather(*map(check, clients[:: max(1, len(clients) // READERS)]))


async def check_response(rig: Rig, request: Request, count: int, is_right: Callable[[Any], bool]) -> None:
    async def check(client: Client) -> None:
        assert is_right(await client.json()), f"wrong response to {request.target}"

    await check_some(rig, await rig.open_many(request, count), check)


async def import_keys(rig: Rig) -> list[str]:
    keys = [f"k/{number:04}" for number in range(rig.size(KEY_COUNT))]
    await rig.call(post("/v1/keys", entries=[[key, VALUE] for key in keys]))
    return keys


async def check_key_lines(rig: Rig, clients: list[Client], keys: list[str]) -> None:
    async def check(client: Client) -> None:
        for key in keys:
            while not (line := await client.line_with("value"))["key"].startswith("k/"):
                pass
            assert (line["key"], line["value"]) == (key, VALUE), f"expected {key}, got {line['key']}"

    await check_some(rig, clients, check)


def changes(target: str) -> Callable[[Rig], Awaitable[None]]:
    async def load(rig: Rig) -> None:
        clients = await rig.open_many(get(target), rig.waits)
        await check_key_lines(rig, clients, await import_keys(rig))

    return load


async def watched_list(rig: Rig) -> None:
    keys = await import_keys(rig)
    await check_key_lines(rig, await rig.open_many(get("/v1/watch?prefix=k/&list=true"), rig.waits), keys)


async def key_list(rig: Rig) -> None:
    expected = [(key, VALUE) for key in await import_keys(rig)]

    def is_right(response: Any) -> bool:
        return [(entry["key"], entry["value"]) for entry in response["entries"]] == expected

    await check_response(rig, get("/v1/keys?prefix=k/"), rig.calls, is_right)


async def one_key(rig: Rig) -> None:
    await rig.call(put("/v1/key", key="k", value=VALUE))
    await check_response(rig, get("/v1/key?key=k"), rig.calls, lambda entry: entry["value"] == VALUE)


async def message(rig: Rig) -> None:
    payload = binary(rig, 32 * MIB - KIB)
    clients = await rig.open_many(get("/v1/events?kind=message"), rig.waits)
    await rig.call(post("/v1/publish", topic="t", payload_hex=payload))

    async def check(client: Client) -> None:
        assert (await client.line_with("topic"))["payload_hex"] == payload, "wrong payload"

    await check_some(rig, clients, check)


async def lock_waiters(rig: Rig) -> None:
    request = post("/v1/committee/lock", name="hot", note=NOTE)
    first = [await rig.open(request) for _ in range(6)]
    others = await rig.open_many(request, rig.waits - len(first))
    for client in first[:-1]:
        await client.line_with("token")
        await asyncio.sleep(0.3)
        client.close()
    token = (await first[-1].line_with("token"))["token"]

    async def check(client: Client) -> None:
        while (lock := (await client.line())["lock"])["token"] != token:
            pass
        assert lock["waiting"] == [{"member": "a", "note": NOTE}] * len(others), "wrong queue"

    await check_some(rig, others, check)


async def lock_list(rig: Rig) -> None:
    await rig.open_many(post("/v1/committee/lock", name="hot", note=NOTE, brief=True), rig.waits)

    def is_right(response: Any) -> bool:
        return [len(lock["waiting"]) for lock in response["locks"]] == [rig.waits - 1, 0]

    await check_response(rig, get("/v1/committee/locks"), rig.calls - rig.waits, is_right)


async def agreed_list(rig: Rig) -> None:
    expected = [(f"k/{number:04}", "v" * 8 * KIB) for number in range(rig.size(AGREED_COUNT))]
    for start in range(0, len(expected), 20):
        writes = [put("/v1/committee/key", key=key, value=value) for key, value in expected[start : start + 20]]
        await asyncio.gather(*map(rig.call, writes))

    def is_right(response: Any) -> bool:
        return [(entry["key"], entry["value"]) for entry in response["entries"]] == expected

    await check_response(rig, get("/v1/committee/keys"), rig.calls, is_right)


async def decisions(rig: Rig) -> None:
    texts = ["t" * 8 * KIB] * 64
    for text in texts:
        await rig.call(post("/v1/committee/propose", text=text))

    def is_right(response: Any) -> bool:
        return [decision["text"] for decision in response["decisions"]] == texts

    await check_response(rig, get("/v1/committee/decisions?wait_ms=1000"), rig.waits, is_right)


async def task_list(rig: Rig) -> None:
    count = rig.size(TASK_COUNT) // 250 * 250
    for _ in range(count // 250):
        batch = await rig.open(post("/v1/tasks/batch", tasks=[{"can": "job"}] * 250))
        await batch.line()

    # Each rendering differs, so clients that do not read would make the others wait for their timeout.
    async def read(is_checked: bool) -> None:
        client = await rig.open(get(f"/v1/tasks?limit={count}"))
        if is_checked:
            assert len({task["task"] for task in (await client.json())["tasks"]}) == count, "wrong list"
        client.close()

    await asyncio.gather(*(read(number < READERS) for number in range(rig.calls)))


async def task_input(rig: Rig) -> None:
    data = binary(rig, 16 * MIB)
    task = (await rig.call(post("/v1/tasks", can="job", data_hex=data)))["task"]
    await check_response(rig, get(f"/v1/tasks/input?task={task}"), rig.calls, lambda shown: shown["data_hex"] == data)


async def workers(rig: Rig) -> None:
    data = binary(rig, 16 * MIB)
    clients = await rig.open_many(post("/v1/tasks/work", can=["job"], slots=1), rig.waits)
    await rig.call(post("/v1/tasks", can="job", data_hex=data))
    await rig.settle()
    orders = [asyncio.ensure_future(client.line_with("data_hex")) for client in clients]
    assert (await next(asyncio.as_completed(orders)))["data_hex"] == data, "wrong input"


async def start_task(rig: Rig) -> str:
    """Submits a task with the idempotency key `job`, and waits until it runs."""
    worker = await rig.open(post("/v1/tasks/work", can=["job"], slots=1))
    await rig.call(post("/v1/tasks", can="job", data="input", idempotency_key="job"))
    return str((await worker.line_with("task"))["task"])


async def task_result(rig: Rig) -> None:
    result = binary(rig, 16 * MIB)
    task = await start_task(rig)
    await rig.call(post("/v1/tasks/end", task=task, result_hex=result))
    request = get(f"/v1/tasks/show?task={task}")
    await check_response(rig, request, rig.calls, lambda shown: shown["result_hex"] == result)


def output(follow: Callable[[str], Request]) -> Callable[[Rig], Awaitable[None]]:
    """Returns a load in which the clients follow a task that streams the largest output, and then ends."""

    async def load(rig: Rig) -> None:
        data = binary(rig, 16 * MIB)
        task = await start_task(rig)
        clients = await rig.open_many(follow(task), rig.waits)
        await rig.call(post("/v1/tasks/part", task=task, data_hex=data))

        async def check_parts(client: Client) -> None:
            length = 0
            while length < len(data):
                line = await client.line()
                if digits := (part := line.get("part", line)).get("data_hex"):
                    assert 2 * part["offset"] == length and data.startswith(digits, length), "wrong part"
                    length += len(digits)

        async def check_result(client: Client) -> None:
            assert (await client.line_with("result_hex"))["result_hex"] == data, "wrong result"

        await check_some(rig, clients, check_parts)
        await rig.call(post("/v1/tasks/end", task=task))
        await check_some(rig, clients, check_result)

    return load
