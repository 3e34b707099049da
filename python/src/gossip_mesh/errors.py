"""The exceptions of this package. All derive from `Error`."""

import math
from collections.abc import Mapping
from datetime import timedelta
from typing import Any


class Error(Exception):
    """An operation failed. `hint` has the next step, if one is known."""

    kind: str | None = None
    """The agent's name for the kind of the error, such as `task_not_safe`. None if no agent has named one."""

    def __init__(self, message: str = "", hint: str | None = None) -> None:
        super().__init__(message)
        self.message, self.hint = message, hint

    def __str__(self) -> str:
        return f"{self.message}\n hint: {self.hint}" if self.hint else self.message


class InvalidInput(Error, ValueError):
    """The same call will never work, or a value is not of the expected type."""


class NotFound(Error, LookupError):
    """There is no such member, task or proposal."""


class Conflict(Error):
    """The key is not as `if_absent` or `if_version` requires, or an idempotency key names a task of another skill."""


class Busy(Error):
    """The agent has no room, or another holder has the lock. Try again later."""


class Unconfirmed(Error):
    """The cluster has not answered in time. The operation may still take effect."""


class WaitTimeout(Unconfirmed, TimeoutError):
    """The caller's time to wait is over. The task or the feed goes on."""


class AgentUnreachable(Error, ConnectionError):
    """The agent does not answer, or the mesh is closed."""


class LockLost(Error):
    """A lock or a role was lost while its block ran."""


class TaskFailed(Error):
    """A task has ended without a result. The message has the worker's exception, with its traceback."""

    reason = ""
    """The worker's own words, without the task's id and state."""

    def __init__(self, message: str, task: str = "", state: str = "failed", worker: str | None = None) -> None:
        super().__init__(message)
        self.task, self.state, self.worker = task, state, worker


class Retry(Error):
    """A worker raises this to end a try. The next one starts `after` seconds later at the earliest, if one is left."""

    def __init__(self, message: str = "", *, after: float | timedelta | None = None) -> None:
        if isinstance(after, timedelta):
            after = after.total_seconds()
        if after is not None and not 0 <= after < math.inf:
            raise InvalidInput(f"cannot retry after {after!r} seconds")
        super().__init__(message)
        self.after = after


class Fail(Error):
    """A worker raises this to end its task as failed, without a further try."""


_BY_EXIT_CODE: dict[int, type[Error]] = {2: InvalidInput, 3: AgentUnreachable, 4: Unconfirmed, 6: Busy, 7: Conflict}


def from_agent(answer: Mapping[str, Any], status: int = 0) -> Error:
    """Converts an error of the agent, which has the exit code of the corresponding command."""
    error_type = NotFound if status == 404 else _BY_EXIT_CODE.get(answer.get("exit", 1), Error)
    error = error_type(answer["error"], answer.get("hint"))
    error.kind = answer.get("kind")
    return error
