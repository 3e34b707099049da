"""Reports an evicted result as `NotFound`.

If the caller supplied an idempotency key, the agent responds with 409, because clients resubmit a task after a 404.
For the same reason, the error is converted only on its way to the caller.
"""

import contextlib
from collections.abc import Iterator

from ._phrases import RESULT_IS_GONE
from .errors import Error, NotFound, TaskFailed


class ResultEvicted(TaskFailed, NotFound):
    """Raised by the handle that `submit` returned, which reports any task that the cluster has forgotten as lost."""


def is_evicted(error: Error) -> bool:
    """Whether the error reports an evicted result, and has not been converted yet."""
    return type(error) is Error and error.message.endswith(RESULT_IS_GONE)


def for_caller(error: Error) -> Error:
    if not is_evicted(error):
        return error
    converted = NotFound(error.message, error.hint)
    converted.kind = error.kind
    return converted


def as_lost(error: Error, task: str) -> ResultEvicted:
    lost = ResultEvicted(error.message, task, "lost")
    lost.hint = error.hint
    lost.kind = error.kind
    lost.reason = "the cluster no longer has its result"
    return lost


@contextlib.contextmanager
def evicted_as_not_found() -> Iterator[None]:
    try:
        yield
    except Error as error:
        if is_evicted(error):
            raise for_caller(error) from None
        raise
