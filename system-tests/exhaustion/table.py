"""The loads of each route, or the reason why it needs none. Routes are named by their OpenAPI operation id."""

from collections.abc import Awaitable, Callable
from dataclasses import dataclass

from . import downloads, uploads
from .client import get, post
from .harness import MAX_CALLS, MAX_WAITS, Rig


@dataclass(frozen=True)
class Row:
    route: str
    variant: str
    load: Callable[[Rig], Awaitable[None]]
    # How often each term of the sum in docs/production.md applies, besides that of the process itself.
    terms: dict[str, float]


PROCESS = "the process and its caches"
KEYS = "each MiB of keys or agreed keys"
TASKS = "tasks"
MESSAGES = "messages"
BODIES = "each of the four kinds of request bodies"
LISTS = "unread lists"
OUTPUT = "unread output in streams of results"
WAITING = "each waiting request"
READING = "each client that reads slowly"

_WATCHERS: dict[str, float] = {KEYS: 25, READING: MAX_WAITS}
_FOLLOWERS: dict[str, float] = {TASKS: 1, READING: MAX_WAITS}
_UPLOADS: dict[str, float] = {BODIES: 1, WAITING: MAX_CALLS}
_LISTERS: dict[str, float] = {LISTS: 1, WAITING: MAX_CALLS}

ROWS = [
    Row("watch", "changes", downloads.changes("/v1/watch?prefix=k/"), _WATCHERS),
    Row("watch", "list", downloads.watched_list, _WATCHERS),
    Row("events", "keys", downloads.changes("/v1/events?kind=key"), _WATCHERS),
    Row("events", "message", downloads.message, {MESSAGES: 1, READING: MAX_WAITS}),
    Row("listKeys", "", downloads.key_list, {KEYS: 25, READING: MAX_CALLS}),
    Row("getKey", "", downloads.one_key, {READING: MAX_CALLS}),
    Row("lock", "", downloads.lock_waiters, {READING: MAX_WAITS}),
    Row("locks", "", downloads.lock_list, _LISTERS),
    Row("listAgreed", "", downloads.agreed_list, {KEYS: 4, **_LISTERS}),
    Row("decisions", "", downloads.decisions, {LISTS: 1, WAITING: MAX_WAITS}),
    Row("listTasks", "", downloads.task_list, {TASKS: 1, **_LISTERS}),
    Row("showInput", "", downloads.task_input, {TASKS: 1, READING: MAX_CALLS}),
    Row("showTask", "", downloads.task_result, {TASKS: 1, READING: MAX_CALLS}),
    Row("work", "", downloads.workers, _FOLLOWERS),
    Row("watchTask", "", downloads.output(lambda task: get(f"/v1/tasks/watch?task={task}&parts=true")), _FOLLOWERS),
    Row(
        "watchResults",
        "",
        downloads.output(lambda task: post("/v1/tasks/results", tasks=[task])),
        {OUTPUT: 1, **_FOLLOWERS},
    ),
    Row(
        "submitTasks",
        "output",
        downloads.output(
            lambda _: post(
                "/v1/tasks/batch", tasks=[{"can": "job", "data": "input", "idempotency_key": "job"}], wait=True
            )
        ),
        _FOLLOWERS,
    ),
    Row("submitTasks", "chunked", uploads.with_worker(uploads.batch), {TASKS: 1, **_UPLOADS}),
    Row("submitTask", "", uploads.with_worker(uploads.task), {TASKS: 1, **_UPLOADS}),
    Row("publish", "large", uploads.of(uploads.message, 200, 503), {MESSAGES: 1, **_UPLOADS}),
    Row("publish", "medium", uploads.of(uploads.medium_message, 200, 503), {MESSAGES: 1, **_UPLOADS}),
    Row("publish", "chunked", uploads.of(uploads.chunked_message, 200, 503), {MESSAGES: 1, **_UPLOADS}),
    Row("publishRaw", "", uploads.of(uploads.raw_message, 200, 503), {MESSAGES: 1, **_UPLOADS}),
    Row("publishMany", "", uploads.of(uploads.messages, 200, 503), {MESSAGES: 1, **_UPLOADS}),
    Row("importKeys", "", uploads.of(uploads.keys, 200), {KEYS: 38, **_UPLOADS}),
]


def row_of_all_bodies(routes: list[tuple[str, str]]) -> Row:
    """Every route that takes JSON accepts the largest body, so they all share this row, besides any of their own."""
    return Row("all", "bodies", uploads.padded(routes), {BODIES: 4, WAITING: MAX_CALLS})


REASONS = {
    "its response is short, and it holds no data while it waits": """
        livez readyz status info config report committee keyring invite keyInvite access changeAccess join leave
        force_leave drain drainForGood reload setCommittee contribute withdraw cancel acknowledgeMessages deleteKey
        deleteAgreed vote cancelTask retryTask rateTask acceptTask reportProgress setSlots updatePool standBy setKey
        deleteKeys
    """,
    "its response is a fixed document": "page openapi",
    "its response depends only on the number of members": """
        metrics agentCard aggregates rtt reachability listWorkers trust owners
    """,
    "it renders its list as `locks` does, and would need thousands of members": "members",
    "it holds one value of at most 64 KiB, as `getKey` does": """
        changeKey getAgreed setAgreed propose send sendRaw answerQuestion serveQuery
    """,
    "it holds one answer of each member at most": "query",
    "it serves one client at a time": "inbox reserveMessages saveSnapshot restoreSnapshot diff showDiff",
    "it streams orders as `work` does": "reserveTask openPool",
    "it only adds tasks to a stream of `watchResults`": "updateResults",
    "its body is a result, which the rows of `submitTask` and of all bodies cover": "endTask endTasks addPart",
}
