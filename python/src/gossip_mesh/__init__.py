"""Tasks, keys, messages, locks and votes across machines, without a server.

`Mesh` is for asyncio, and `gossip_mesh.blocking.Mesh` for other programs.
"""

from ._calls import Call, TaskOptions, call, worker
from ._committee import Decision
from ._feed import Feed
from ._handle import Task, TaskStatus
from ._hooks import around_job, on_start
from ._keys import Change
from ._messages import Message
from ._run import CurrentTask, current_task
from .errors import (
    AgentUnreachable,
    Busy,
    Conflict,
    Error,
    Fail,
    Incomplete,
    InvalidInput,
    LockLost,
    NotFound,
    Retry,
    TaskFailed,
    Unconfirmed,
    WaitTimeout,
)
from .executor import Executor
from .mesh import Member, Mesh

__all__ = [
    "AgentUnreachable", "Busy", "Call", "Change", "Conflict", "CurrentTask", "Decision", "Error", "Executor", "Fail",
    "Feed", "Incomplete", "InvalidInput", "LockLost", "Member", "Mesh", "Message", "NotFound", "Retry", "Task",
    "TaskFailed", "TaskOptions", "TaskStatus", "Unconfirmed", "WaitTimeout", "around_job", "call", "current_task",
    "on_start", "worker",
]  # fmt: skip
