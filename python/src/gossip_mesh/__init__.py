"""Tasks, keys, messages, locks and votes across machines, without a server.

`Mesh` is for asyncio, and `gossip_mesh.blocking.Mesh` for other programs.
"""

from ._committee import Decision
from ._feed import Feed
from ._keys import Change
from ._messages import Message
from ._tasks import Task, TaskOptions
from .errors import AgentUnreachable, Busy, Conflict, Error, InvalidInput, LockLost, NotFound, TaskFailed, Unconfirmed
from .executor import Executor
from .mesh import Member, Mesh

__all__ = [
    "AgentUnreachable", "Busy", "Change", "Conflict", "Decision", "Error", "Executor", "Feed", "InvalidInput",
    "LockLost", "Member", "Mesh", "Message", "NotFound", "Task", "TaskFailed", "TaskOptions", "Unconfirmed",
]  # fmt: skip
