"""Runs the simple calls of the blocking API in the calling thread, which saves two switches of threads."""

from collections.abc import Callable, Coroutine
from typing import Any, Concatenate, ParamSpec, TypeVar

from ._direct import Direct
from ._http import Client
from ._threadsafe import check_thread, like, wait

P = ParamSpec("P")
T = TypeVar("T")


class InlineSession:
    """Stands in for a mesh in methods that only await `self.api.call`. Here that blocks, so they need no loop."""

    def __init__(self, client: Client) -> None:
        self._client = client
        self._direct = Direct(client)

    @property
    def api(self) -> "InlineSession":
        return self

    async def call(self, route: str, payload: bytes | None = None, /, **fields: object) -> Any:
        if (response := self._direct.call(route, payload, fields)) is not None:
            return response
        return wait(lambda: self._client.call(route, payload, **fields))

    def close(self) -> None:
        self._direct.close()


def inline(method: Callable[Concatenate[Any, P], Coroutine[Any, Any, T]]) -> Callable[Concatenate[Any, P], T]:
    """Makes a blocking method of a mesh that has an `InlineSession` as `_session`."""

    def run(self: Any, /, *args: Any, **kwargs: Any) -> Any:
        check_thread()
        try:
            method(self._session, *args, **kwargs).send(None)
        except StopIteration as end:
            return end.value
        raise RuntimeError(f"{method.__name__} needs an event loop")

    return like(method, run)
