"""Locks, elections, votes and agreed keys, which the committee decides."""

import asyncio
import contextlib
import os
import sys
import time
from collections.abc import AsyncIterator, Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from ._connection import Interrupted
from ._http import log
from ._messages import tag_list
from ._session import Session
from ._system import IS_WINDOWS
from ._values import Json, Kind, decode, encode, from_field, millis, to_field
from .errors import Busy, LockLost, NotFound, Unconfirmed

# The time that the committee has to answer a claim that does not wait.
_ANSWER_SECONDS = 10
_SILENT = "the committee has not answered the claim for %r in %d s: run `gossip committee` to check for a majority"


@dataclass(frozen=True, slots=True)
class Decision:
    """A proposal. The outcome is open, accepted, rejected or expired. `votes` and `reasons` are keyed by member."""

    id: int
    text: str
    by: str
    outcome: str
    votes: dict[str, bool]
    reasons: dict[str, str]


def _decision(it: Json) -> Decision:
    votes = {ballot["member"]: ballot["vote"] == "yes" for ballot in it["votes"] if ballot["vote"]}
    reasons = {ballot["member"]: ballot["reason"] for ballot in it["votes"] if ballot["reason"]}
    return Decision(it["id"], it["text"], it["by"], it["outcome"], votes, reasons)


def _now() -> float:
    """A lease also runs while the machine is suspended."""
    if IS_WINDOWS:
        return time.monotonic()
    return time.clock_gettime(getattr(time, "CLOCK_BOOTTIME", time.CLOCK_MONOTONIC))


class _Lease:
    """Follows the lines of a claim. A line may be old when it is read, so it counts from the time of its writing."""

    def __init__(self, lines: AsyncIterator[Json]) -> None:
        self._lines, self._written, self._until = lines, _now(), 0.0

    async def next(self) -> Json:
        line: Json = await anext(self._lines, {}) or {"event": "lost", "stopping": True}
        # The agent rounds down to milliseconds.
        self._written = min(_now(), self._written + (line.get("since_ms", 1e9) + 2) / 1000)
        if line["event"] == "granted":
            self._until = self._written + line["valid_ms"] / 1000
        return line

    async def lost(self) -> str:
        """Waits until the lease is over, and returns the reason."""
        try:
            while (line := await asyncio.wait_for(self.next(), self._until - _now()))["event"] != "lost":
                pass
        except asyncio.TimeoutError:
            line = {}
        except (OSError, EOFError):
            line = {"stopping": True}
        return "the agent has stopped" if line.get("stopping") else "the lease was not renewed in time"


class Committee(Session):
    async def set_committee(self, *members: str, size: int | None = None) -> None:
        """Creates or changes the committee (consensus group).

        Pass its members, or `size` to have them selected automatically.
        """
        await self.api.call("PUT /v1/committee", members=members, size=size)
        info = await self.api.call("GET /v1/info")
        if not info.get("data_dir") and (size or info["name"] in members) and (size or len(members)) > 1:
            log.warning(
                "%s has no data_dir, so it loses its seat on restart; "
                "if a majority restarts together, locks stop working permanently",
                info["name"],
            )

    def lock(self, name: str, *, timeout: float | None = None) -> contextlib.AbstractAsyncContextManager[int]:
        """Acquires a distributed lock for the duration of a block, and yields its fencing token.

        If the lock is lost, the block is cancelled and `LockLost` is raised. Cancelling the acquisition never leaves
        the lock held, but gives up the caller's place in the queue.
        """
        return self._hold(name, False, timeout)

    def elect(self, role: str, *, timeout: float | None = None) -> contextlib.AbstractAsyncContextManager[int]:
        """Waits to be elected leader of a role, and holds leadership for the block. Otherwise like `lock`."""
        return self._hold(role, True, timeout)

    @contextlib.asynccontextmanager
    async def _hold(
        self, name: str, role: bool, timeout: float | None, interrupt: Callable[[], object] | None = None
    ) -> AsyncIterator[int]:
        holder = asyncio.current_task()
        assert holder
        is_inside, reason, failure = True, "", None

        async def guard(lease: _Lease) -> None:
            nonlocal reason
            why = await lease.lost()
            # Before Python 3.12, `wait_for` may swallow the cancellation at the end of the block.
            if is_inside:
                reason = why
                (interrupt or holder.cancel)()

        async with contextlib.AsyncExitStack() as stack:
            token, lease = await self._claim(stack, name, role, timeout)
            stack.callback(asyncio.create_task(guard(lease)).cancel)
            try:
                yield token
            except BaseException as error:  # noqa: BLE001
                # An OSError raised by the caller's block must not be mistaken for a connection error.
                failure = error
            is_inside = False
        # From Python 3.11 on, a task knows whether somebody else has cancelled it too.
        if reason and (interrupt or not getattr(holder, "uncancel", int)()):
            raise LockLost(f"lost {name!r}: {reason}", "another member may hold it now") from failure
        if failure:
            raise failure

    async def _claim(
        self, stack: contextlib.AsyncExitStack, name: str, role: bool, timeout: float | None
    ) -> tuple[int, _Lease]:
        deadline, note = _now() + (timeout or _ANSWER_SECONDS), os.path.basename(sys.argv[0])[:60]
        while True:
            fields = {"role": role, "note": note, "timeout_ms": None if timeout is None else millis(deadline - _now())}
            with contextlib.suppress(Interrupted):
                async with contextlib.AsyncExitStack() as attempt:
                    request = self.api.stream("POST /v1/committee/lock", name=name, brief=True, **fields)
                    silence = self._loop.call_later(_ANSWER_SECONDS, log.warning, _SILENT, name, _ANSWER_SECONDS)
                    attempt.callback(silence.cancel)
                    lease, other = _Lease(await attempt.enter_async_context(request)), None
                    while (line := await lease.next())["event"] != "lost":
                        if line["event"] == "granted" or line.get("holder"):
                            silence.cancel()
                        if line["event"] == "granted":
                            stack.push_async_exit(attempt.pop_all())
                            return line["token"], lease
                        other = line.get("holder", other)
                        if other and (timeout == 0 or line["event"] == "timeout"):
                            raise Busy(f"{other} holds {name!r}")
                        if line["event"] == "timeout":
                            raise Unconfirmed(f"the committee has not granted {name!r}", "see `gossip committee`")
            await self.api.pause("POST /v1/committee/lock")

    async def propose(
        self,
        text: str,
        *,
        voters: Sequence[str] | None = None,
        tags: Mapping[str, str] | None = None,
        percent: int | None = None,
        expires: float | None = None,
    ) -> int:
        """Submits a proposal and returns its id. Without `voters` or `tags`, the committee's members vote."""
        fields = {"voters": voters, "tags": tag_list(tags) or None, "percent": percent, "open_ms": millis(expires)}
        return int((await self.api.call("POST /v1/committee/propose", text=text, **fields))["id"])

    async def vote(self, proposal: int, yes: bool, reason: str = "") -> None:
        """Casts this member's vote on a proposal."""
        await self.api.call("POST /v1/committee/vote", id=proposal, yes=yes, reason=reason)

    async def decisions(self, *, local: bool = False) -> list[Decision]:
        """Lists the proposals, open ones included. Without a quorum, raises `Incomplete` unless `local` is set."""
        listed = await self.api.call("GET /v1/committee/decisions", local=local)
        return [_decision(it) for it in listed["decisions"]]

    async def decision(self, proposal: int) -> Decision:
        """Waits for the outcome of a proposal. Cancel safe."""
        while True:
            found = await self.api.call("GET /v1/committee/decisions", id=proposal, wait_ms=60_000, local=True)
            if (decision := _decision(found["decisions"][0])).outcome != "open":
                return decision

    async def get_agreed(self, key: str, kind: Kind = None) -> tuple[Any, int]:
        """Performs a linearizable read of an agreed key. Returns its value and version, or None and 0 if absent."""
        try:
            entry = await self.api.call("GET /v1/committee/key", key=key)
        except NotFound:
            return None, 0
        return decode(from_field("value", entry), kind), entry["version"]

    async def set_agreed(self, key: str, value: object, *, if_version: int | None = None) -> int:
        """Writes a linearizable key and returns its version. Raises `Conflict` if `if_version` does not match."""
        fields = to_field("value", encode(value))
        return int((await self.api.call("PUT /v1/committee/key", key=key, if_version=if_version, **fields))["version"])

    async def delete_agreed(self, key: str, *, if_version: int | None = None) -> None:
        """Deletes an agreed (linearizable) key."""
        await self.api.call("DELETE /v1/committee/key", key=key, if_version=if_version)
