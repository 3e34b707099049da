"""Loads in which all clients send a large body at the same time."""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import replace

from .client import Request, get, post
from .downloads import VALUE, binary
from .harness import KIB, MIB, Rig

MAX_BODY = 80 * MIB
# A load ends after responses to this many bytes, because all bodies together have up to 170 GiB.
VOLUME = 320 * MIB


async def flood(rig: Rig, requests: Sequence[Request], statuses: set[int]) -> None:
    """Spreads the clients over the requests. Their responses must have the given statuses, and include the lowest."""

    async def upload(request: Request) -> int:
        client = rig.connect()
        await client.send(request)
        return await client.status()

    uploads = [asyncio.ensure_future(upload(requests[number % len(requests)])) for number in range(rig.calls)]
    count = min(rig.calls, max(2, rig.size(VOLUME) // len(requests[0].body)))
    responses = asyncio.as_completed(uploads)
    seen = {await next(responses) for _ in range(count)}
    assert min(statuses) in seen and seen <= statuses, f"unexpected statuses: {seen}"


def of(make: Callable[[Rig], Request], *statuses: int) -> Callable[[Rig], Awaitable[None]]:
    return lambda rig: flood(rig, [make(rig)], set(statuses))


def message(rig: Rig) -> Request:
    return post("/v1/publish", topic="t", payload_hex=binary(rig, 32 * MIB - KIB))


def medium_message(_: Rig) -> Request:
    return post("/v1/publish", topic="t", payload="x" * (MIB - KIB))


def chunked_message(rig: Rig) -> Request:
    return replace(message(rig), is_chunked=True)


def raw_message(rig: Rig) -> Request:
    return Request("POST", "/v1/publish/raw?topic=t", b"\xff" * rig.size(32 * MIB - KIB))


def messages(rig: Rig) -> Request:
    return post("/v1/messages", topic="t", payloads=["x" * rig.size(26 * MIB)] * 3, timeout_ms=100)


def keys(rig: Rig) -> Request:
    return post("/v1/keys", entries=[[f"k/{number}", VALUE] for number in range(rig.size(600))])


def task(rig: Rig) -> Request:
    return post("/v1/tasks", can="job", data_hex=binary(rig, 16 * MIB))


def batch(rig: Rig) -> Request:
    return replace(post("/v1/tasks/batch", tasks=[{"can": "job", "data_hex": binary(rig, 16 * MIB)}]), is_chunked=True)


def with_worker(make: Callable[[Rig], Request]) -> Callable[[Rig], Awaitable[None]]:
    """Returns a load in which a worker frees the memory of each input, with a result that is a large upload too."""

    async def work(rig: Rig) -> None:
        worker = await rig.open(post("/v1/tasks/work", can=["job"], slots=1))
        while True:
            order = await worker.line_with("task")
            await rig.call(post("/v1/tasks/end", task=order["task"], result="r" * 2 * MIB))

    async def load(rig: Rig) -> None:
        working = asyncio.ensure_future(work(rig))
        await flood(rig, [make(rig)], {200, 503})
        while not working.done() and (await rig.call(get("/v1/info")))["tasks"]["done"] < 2:
            await asyncio.sleep(0.1)
        assert not working.done(), f"the worker failed: {working.exception()!r}"

    return load


def padded(routes: Sequence[tuple[str, str]]) -> Callable[[Rig], Awaitable[None]]:
    """Returns a load that sends the largest body to each route. It is invalid at its end, so it has no effect."""

    async def load(rig: Rig) -> None:
        body = b'{"' + b"x" * (rig.size(MAX_BODY) - 2)
        await flood(rig, [Request(method, path, body) for method, path in routes], {400})

    return load
