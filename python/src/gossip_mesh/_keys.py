"""The key-value store, of which every member has a copy."""

import asyncio
from collections.abc import AsyncGenerator, Mapping
from dataclasses import dataclass
from typing import Any, Literal

from ._feed import Feed
from ._http import log
from ._session import Session, batches
from ._values import Json, Kind, decode, encode, from_field, millis, to_field, to_seconds
from .errors import Incomplete, InvalidInput, NotFound

# The pause before a watch asks an agent that has not joined for its keys again.
_RETRY_SECONDS = 0.25
_DELETIONS_PER_CALL = 16_384


@dataclass(frozen=True, slots=True)
class Change:
    """A key was written or deleted."""

    key: str
    value: Any
    deleted: bool = False


def _value(entry: Json, kind: Kind) -> Any:
    """Counters, sets and the other types come as the agent shows them."""
    return decode(from_field("value", entry), kind) if entry.get("type") == "register" else entry.get("value")


def _lifetime(expires: float | Literal["run", "never"] | None) -> int | str | None:
    if expires == "run" or expires == "never":
        return expires
    # Other stores read such a TTL as "never", but here it would delete the key.
    if expires is not None and to_seconds(expires) <= 0:
        raise InvalidInput(f"expires must be greater than 0, not {expires!r}", 'for a key without a TTL, pass "never"')
    return millis(expires)


class Keys(Session):
    async def get(self, key: str, kind: Kind = None, *, default: Any = None, local: bool = False) -> Any:
        """Reads a key from the local replica. `@NAME/KEY` is the own key of member NAME.

        Raises `Incomplete` for a missing key if the member has not joined yet, unless `local` is set.
        """
        try:
            return _value(await self.api.call("GET /v1/key", key=key, local=local), kind)
        except NotFound:
            return default

    async def set(
        self,
        key: str,
        value: object,
        *,
        own: bool = False,
        expires: float | Literal["run", "never"] | None = None,
        wait: int | Literal["all", "majority"] | None = None,
    ) -> None:
        """Writes a key. With `wait`, raises `Unconfirmed` unless that many peers acknowledge it within 10 s.

        If too few members are alive for `wait`, raises `Error` and writes nothing.

        `expires` is a TTL in seconds. With `"run"`, an own key lasts as long as the agent's process.
        """
        expires_ms = _lifetime(expires)
        fields = to_field("value", encode(value)) | {"expires_ms": expires_ms, "wait": str(wait) if wait else None}
        await self.api.call("PUT /v1/key", key=key, own=own, **fields)

    async def update(self, values: Mapping[str, object]) -> None:
        """Writes multiple keys in batches.

        All keys are checked first. If one cannot be written, such as another member's own key, nothing is.
        """
        fields = ((key, to_field("value", encode(value))) for key, value in values.items())
        entries = (
            ((key, it.get("value", [{"type": "register", **it}])), len(key) + len(*it.values())) for key, it in fields
        )
        requests = list(batches(entries))
        if len(requests) > 1:
            new_keys = 0
            for batch in requests:
                new_keys = (await self.api.call("POST /v1/keys", entries=batch, strict=True, check=new_keys))["new"]
        for batch in requests:
            await self.api.call("POST /v1/keys", entries=batch, strict=True)

    async def increment(self, key: str, amount: int = 1, *, expires: float | Literal["never"] | None = None) -> int:
        """Increments a counter that members can update concurrently. Returns its value in the local replica.

        The counter expires `expires` seconds after its last update, and then restarts from zero. If it has a TTL,
        `expires` is required, and `"never"` removes the TTL. Otherwise the call raises `Error` and writes nothing.
        """
        change = {"type": "counter", "value": amount}
        written = await self.api.call("POST /v1/key", key=key, change=change, expires_ms=_lifetime(expires))
        return int(written["value"])

    async def delete(self, key: str, *, own: bool = False) -> bool:
        """Deletes a key. Returns whether it existed."""
        try:
            await self.api.call("DELETE /v1/key", key=key, own=own)
        except NotFound:
            return False
        return True

    async def delete_prefix(self, prefix: str, *, own: bool = False, force: bool = False) -> int:
        """Deletes all keys with a prefix, which must not be empty. Returns their number.

        It is not atomic, but safe to repeat after an error. Raises `Incomplete` if the member has not joined yet,
        or if it has refused keys because of its limits. In the latter case, `force` deletes the keys that it has.
        """
        deleted = 0
        after: str | None = None
        while True:
            page = await self.api.call(
                "DELETE /v1/keys", prefix=prefix, own=own, force=force, limit=_DELETIONS_PER_CALL, after=after
            )
            deleted += int(page["deleted"])
            if (after := page.get("next")) is None:
                return deleted

    async def items(self, prefix: str = "", kind: Kind = None, *, local: bool = False) -> dict[str, Any]:
        """Reads all keys with a prefix. If no prefix is given, members' own keys are excluded.

        Raises `Incomplete` if the member has not joined yet, unless `local` is set.
        """
        listed = await self.api.call("GET /v1/keys", prefix=prefix or None, local=local)
        return {entry["key"]: _value(entry, kind) for entry in listed["entries"] if prefix or entry["key"][:1] != "@"}

    def watch(self, prefix: str = "", kind: Kind = None) -> Feed[Change]:
        """Yields the keys with a prefix, then their changes. A slow reader may skip intermediate values of a key.

        It waits while the member has not joined. Reads are cancel safe.
        """
        return Feed(self._changes(prefix, kind))

    async def _changes(self, prefix: str, kind: Kind) -> AsyncGenerator[Change | None, None]:
        # After a restart or a gap, a new list is compared with the versions that were reported.
        versions: dict[str, str] = {}
        unlisted: dict[str, str] = {}
        has_warned = False
        while True:
            lines = self.api.follow("GET /v1/watch", prefix=prefix or None, list=True)
            try:
                async for line in lines:
                    match line:
                        case {"event": "start"}:
                            unlisted, has_warned = dict(versions), False
                            yield None
                        case {"event": "key", "key": key} if key[:1] == "@" and not prefix:
                            pass
                        case {"event": "key", "key": key, "deleted": True}:
                            if versions.pop(key, None):
                                yield Change(key, None, deleted=True)
                        case {"event": "key", "key": key, "version": version}:
                            if unlisted.pop(key, None) != version:
                                versions[key] = version
                                yield Change(key, _value(line, kind))
                        case {"event": "listed"}:
                            while unlisted:
                                del versions[key := unlisted.popitem()[0]]
                                yield Change(key, None, deleted=True)
                        case {"event": "lagged"}:
                            break
            except Incomplete as error:
                if not has_warned:
                    log.warning("the watch waits for the keys: %s", error)
                has_warned = True
                await asyncio.sleep(_RETRY_SECONDS)
            finally:
                await lines.aclose()
