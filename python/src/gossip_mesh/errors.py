"""The exceptions of this package. All derive from `Error`."""

import math
from collections.abc import Mapping, Sequence
from datetime import timedelta
from typing import Any


class Error(Exception):
    """An operation failed. `hint` suggests a fix, if one is known."""

    kind: str | None = None
    """The agent's name for the kind of the error, such as `task_not_safe`. None if no agent has named one."""

    answers: Sequence[Any] = ()
    """The responses that have arrived, if the error comes from `query`."""

    def __init__(self, message: str = "", hint: str | None = None) -> None:
        super().__init__(message)
        self.message, self.hint = message, hint

    def __str__(self) -> str:
        return f"{self.message}\n hint: {self.hint}" if self.hint else self.message


class InvalidInput(Error, ValueError):
    """The call is invalid and should not be retried, or a value has the wrong type."""


class NotFound(Error, LookupError):
    """There is no such member, task or proposal."""


class Conflict(Error):
    """An `if_absent` or `if_version` condition failed, or an idempotency key was reused with a different skill."""


class Busy(Error):
    """The agent is at capacity, or the lock is already held. Try again later."""


class Unconfirmed(Error):
    """The outcome is unknown: the operation may have taken effect, or may still do so."""

    task = ""
    """The id of the task, if the error comes from `submit` and the agent has accepted the task."""


class Incomplete(Error):
    """The member lacks the data to answer, for example because it has not joined yet. Nothing was changed."""


class WaitTimeout(Unconfirmed, TimeoutError):
    """The wait timed out. The task or feed is unaffected."""


class AgentUnreachable(Error, ConnectionError):
    """The agent is not responding, or the mesh is closed."""


class LockLost(Error):
    """A lock or leadership was lost while its block was running."""


class TaskFailed(Error):
    """A task ended without a result. The message contains the worker's exception and traceback."""

    reason = ""
    """The worker's own words, without the task's id and state."""

    def __init__(self, message: str, task: str = "", state: str = "failed", worker: str | None = None) -> None:
        super().__init__(message)
        self.task, self.state, self.worker = task, state, worker


class Retry(Error):
    """Raise this in a worker to retry the task after at least `after` seconds, if any retries remain."""

    def __init__(self, message: str = "", *, after: float | timedelta | None = None) -> None:
        if isinstance(after, timedelta):
            after = after.total_seconds()
        if after is not None and not 0 <= after < math.inf:
            raise InvalidInput(f"cannot retry after {after!r} seconds")
        super().__init__(message)
        self.after = after


class Fail(Error):
    """Raise this in a worker to fail the task without retrying."""


_BY_EXIT_CODE: dict[int, type[Error]] = {
    2: InvalidInput,
    3: AgentUnreachable,
    4: Unconfirmed,
    6: Busy,
    7: Conflict,
    9: Incomplete,
}


def from_agent(answer: Mapping[str, Any], status: int = 0) -> Error:
    """Converts an error of the agent, which has the exit code of the corresponding command."""
    is_missing = status == 404 or answer.get("kind") in ("not_found", "result_gone")
    error_type = NotFound if is_missing else _BY_EXIT_CODE.get(answer.get("exit", 1), Error)
    error = error_type(answer["error"], answer.get("hint"))
    error.kind = answer.get("kind")
    return error
