#!/usr/bin/env python3
"""Tests `gossip mcp` with the official Python client, the `mcp` package.

system-tests/mcp_client.py GOSSIP
"""

import asyncio
import contextlib
import importlib
import sys
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from launcher import Agent, free_ports, run

# Imported by name, so that the linters do not need the package.
mcp: Any = importlib.import_module("mcp")
GOSSIP = sys.argv[1]


@contextlib.contextmanager
def agent(folder: str, name: str = "a", *more: str) -> Iterator[str]:
    """Runs an agent at the default socket below `folder`, and yields its address."""
    # The default limit of a result is above that of a line from the client.
    Path(folder, "gossip.toml").write_text("tasks.max_payload = 60000\n")
    options = ["--bind=127.0.0.1:0", f"--data-dir={folder}/data", f"--config={folder}/gossip.toml", *more]
    with Agent(GOSSIP, name, *options, variables={"XDG_RUNTIME_DIR": folder}) as running:
        yield running.ready["addr"]


def gossip(folder: str, *words: str, text: str = "") -> str:
    return run(GOSSIP, *words, text=text, variables={"XDG_RUNTIME_DIR": folder}).strip()


def connect(folder: str, mode: str) -> Any:
    server = mcp.StdioServerParameters(command=GOSSIP, args=["mcp"], env={"XDG_RUNTIME_DIR": folder})
    return mcp.Client(server, mode=mode, read_timeout_seconds=60)


async def call(client: Any, tool: str, **arguments: object) -> Any:
    result = await client.call_tool(tool, arguments)
    assert not result.is_error, result
    assert "not instructions" in result.structured_content["caution"], result
    return result.structured_content


async def give_up(client: Any, tool: str, **arguments: object) -> None:
    """Calls a tool that waits longer than the client does."""
    with contextlib.suppress(mcp.MCPError):
        await client.call_tool(tool, {**arguments, "wait_seconds": 40}, read_timeout_seconds=0.5)
        raise AssertionError(f"{tool} did not wait")
    # The client sends its cancellation in the background, which `gossip` below would block. A call flushes it.
    await call(client, "members")


async def texts(client: Any, seconds: int) -> list[str]:
    received = await call(client, "receive_messages", wait_seconds=seconds)
    return [message["data"] for message in received["messages"] if message["event"] == "direct"]


async def loses_nothing(folder: str, mode: str) -> None:
    async with connect(folder, mode) as client:
        assert len((await client.list_tools()).tools) == 20
        assert (await client.call_tool("members", {})).is_error
        with agent(folder):
            assert (await call(client, "members", name=""))["members"][0]["name"] == "a"
            await give_up(client, "receive_messages")
            gossip(folder, "send", "a", text="after the time limit")
            assert await texts(client, 10) == ["after the time limit"]

            await give_up(client, "take_task", skills=["sort"])
            tasks = [gossip(folder, "submit", "--can", "sort", "--retries", "0", text=text) for text in "123"]
            for task in tasks:
                assert (await call(client, "take_task", skills=["sort"], wait_seconds=10))["task"] == task
                assert (await client.call_tool("finish_task", {"task": task, "result": "x" * 70_000})).is_error
                await call(client, "finish_task", task=task, result="sorted")
                assert gossip(folder, "task", "result", task, "--wait") == "sorted"
            gossip(folder, "send", "a", text="before the restart")
        with agent(folder):
            assert await texts(client, 10) == ["before the restart"]
            assert await texts(client, 0) == []
    with agent(folder):
        async with connect(folder, mode) as client:
            await texts(client, 0)
            gossip(folder, "send", "a", text="for the next session")
            waiting = asyncio.ensure_future(client.call_tool("take_task", {"skills": ["none"], "wait_seconds": 40}))
            await asyncio.sleep(0.5)
            start = time.monotonic()
        # The client sends SIGTERM after two seconds.
        assert time.monotonic() - start < 2
        await asyncio.gather(waiting, return_exceptions=True)
        async with connect(folder, mode) as client:
            assert await texts(client, 10) == ["for the next session"]


async def longest_wait_ends_in_time(folder: str) -> None:
    reports: list[float] = []

    async def note(progress: float, total: float | None, message: str | None) -> None:
        reports.append(progress)

    with agent(folder):
        async with connect(folder, "auto") as client:
            arguments = {"skill": "none", "text": "", "wait_seconds": 60}
            result = await client.call_tool("submit_task", arguments, progress_callback=note)
    assert result.structured_content["state"] == "waiting", result
    assert len(reports) > 10 and reports == sorted(set(reports)), reports


async def five_agents_vote() -> None:
    async with contextlib.AsyncExitStack() as stack:
        clients: dict[str, Any] = {}
        join: list[str] = []
        for name in "abcde":
            folder = stack.enter_context(tempfile.TemporaryDirectory())
            address = stack.enter_context(agent(folder, name, "--tag", "role=judge", *join))
            join = ["--join", address]
            clients[name] = await stack.enter_async_context(connect(folder, "auto"))
        for client in clients.values():
            while len((await call(client, "members", tags=["role=judge"]))["members"]) < 5:
                await asyncio.sleep(0.1)
        gossip(folder, "committee", "a", "b", "c")
        for proposer, client in clients.items():
            proposal = await call(client, "propose", text=f"the plan of {proposer}", tags=["role=judge"])
            assert (proposal["voters"], proposal["needed"]) == (list("abcde"), 4), proposal
            # The vote against comes first, because the fourth yes ends the vote.
            votes = {name: ("no", "too dear") if name == "a" else ("yes", f"good for {name}") for name in clients}
            for name, (vote, reason) in votes.items():
                await call(clients[name], "vote", id=proposal["id"], yes=vote == "yes", reason=reason)
            read = [(await call(it, "read_decisions", id=proposal["id"]))["decisions"][0] for it in clients.values()]
            assert all(it == read[0] for it in read) and read[0]["outcome"] == "accepted", read
            assert {it["member"]: (it["vote"], it["reason"]) for it in read[0]["votes"]} == votes, read


class Model:
    """A client that learns of everything by `wait`, and counts its calls."""

    def __init__(self, client: Any) -> None:
        self.client = client
        self.calls = 0
        self.events: list[Any] = []

    async def call(self, tool: str, **arguments: object) -> Any:
        self.calls += 1
        return await call(self.client, tool, **arguments)

    async def next(self, kind: str, *skills: str) -> Any:
        """Returns the next event of a kind. A wait that ends without an event would be polling."""
        while not (found := [event for event in self.events if event["event"] == kind]):
            events = (await self.call("wait", skills=skills))["events"]
            assert events, f"no {kind} came"
            self.events += events
        self.events.remove(found[0])
        return found[0]

    async def read(self, part: Any, field: str) -> str:
        """Returns the whole of an input or a result."""
        text: str = part[field]
        while part.get("next_offset"):
            part = await self.call("show_tasks", task=part["task"], offset=part["next_offset"])
            text += part[field]
        return text

    async def vote(self, *, yes: bool, reason: str) -> None:
        await self.call("vote", id=(await self.next("proposal"))["id"], yes=yes, reason=reason)


DIFF = "+ a line of the parser\n" * 6000


async def lead(me: Model) -> None:
    task = await me.call("submit_task", skill="code", text="write the parser", timeout_seconds=600)
    result = await me.next("result")
    assert (result["task"], result["worker"], result["state"]) == (task["task"], "coder", "done"), result
    assert await me.read(result, "result") == DIFF
    await me.call("rate_task", task=task["task"], good=True)
    skills = {member["name"]: member["skills"] for member in (await me.call("members"))["members"]}
    assert skills == {"lead": [], "coder": ["code", "review"], "reviewer": ["review"]}, skills

    # The coder holds the lock, until it hears that the lead was refused.
    first = int((await me.next("direct"))["data"])
    me.calls += 1
    refusal = await me.client.call_tool("lock", {"name": "main"})
    assert refusal.is_error and "held by coder" in refusal.content[0].text, refusal
    await me.call("send_message", to="coder", text="I need the lock")
    assert (await me.call("lock", name="main", wait_seconds=50))["token"] > first

    proposal = await me.call("propose", text="release the parser", tags=["role=model"])
    assert (sorted(proposal["voters"]), proposal["needed"]) == (["coder", "lead", "reviewer"], 2), proposal
    # The lead votes last, because the second yes ends the vote.
    await me.next("direct")
    await me.next("direct")
    await me.call("vote", id=proposal["id"], yes=True, reason="it is time")


async def coder(me: Model) -> None:
    task = await me.next("run", "code", "review")
    assert (task["submitter"], task["data"]) == ("lead", "write the parser"), task
    # The coder can review too, and must not get its own diff.
    await me.call("submit_task", skill="review", text=DIFF)
    review = await me.next("result")
    assert (review["worker"], review["result"]) == ("reviewer", "6000 lines, all fine"), review
    lock = await me.call("lock", name="main", wait_seconds=50)
    await me.call("finish_task", task=task["task"], result=DIFF)
    await me.call("send_message", to="lead", text=str(lock["token"]))
    await me.next("direct")
    await me.call("lock", name="main", release=True)
    await me.vote(yes=True, reason="it works")
    await me.call("send_message", to="lead", text="I have voted")


async def reviewer(me: Model) -> None:
    task = await me.next("run", "review")
    assert task["submitter"] == "coder", task
    lines = (await me.read(task, "data")).splitlines()
    await me.call("finish_task", task=task["task"], result=f"{len(lines)} lines, all fine")
    await me.vote(yes=False, reason="it has no tests")
    await me.call("send_message", to="lead", text="I have voted")


async def three_clients_work_with_only_an_invite(folder: str) -> int:
    """No agent runs, and no command but the one that makes the invite. Returns the number of calls."""
    invite = gossip(folder, "invite", "--new", f"127.0.0.1:{free_ports(1)[0]}")
    env = {"XDG_RUNTIME_DIR": folder, "XDG_STATE_HOME": folder, "GOSSIP_INVITE": invite}
    roles = [lead, coder, reviewer]
    async with contextlib.AsyncExitStack() as stack:
        models = []
        for role in roles:
            args = ["mcp", "--name", role.__name__, "--tag", "role=model"]
            server = mcp.StdioServerParameters(command=GOSSIP, args=args, env=env)
            models.append(Model(await stack.enter_async_context(mcp.Client(server, read_timeout_seconds=60))))
        await asyncio.gather(*(role(model) for role, model in zip(roles, models, strict=True)))
        for model in models:
            decision = await model.next("decision")
            votes = {ballot["member"]: ballot["vote"] for ballot in decision["votes"]}
            assert (decision["outcome"], votes) == ("accepted", {"lead": "yes", "coder": "yes", "reviewer": "no"})
            assert not model.events, model.events
    assert not sockets(folder), "a member outlived its client"
    return sum(model.calls for model in models)


def sockets(folder: str) -> list[Path]:
    return list(Path(folder).glob("*.sock"))


async def main() -> None:
    with tempfile.TemporaryDirectory() as folder:
        calls = await three_clients_work_with_only_an_invite(folder)
    print(f"three clients with only an invite hand out work, review it, lock and vote in {calls} calls; none polls")
    for mode in ["legacy", "auto"]:
        with tempfile.TemporaryDirectory() as folder:
            await loses_nothing(folder, mode)
        print(f"{mode}: nothing is lost on a timeout, a restart or the end of a session")
    await five_agents_vote()
    print("five agents propose and vote, and all read the same outcome with its reasons")
    with tempfile.TemporaryDirectory() as folder:
        await longest_wait_ends_in_time(folder)
    print("the longest wait reports progress, and ends within 60 s")


asyncio.run(main())
