//! The agent's API: HTTP and JSON over its Unix socket and, if configured, a TCP port.
//!
//! ```text
//! GET    /                        the page that shows the cluster
//! GET    /v1/info
//! GET    /v1/status
//! GET    /v1/members?status=&name=&tag=&skill=&all=&why=
//! GET    /v1/rtt?from=&to=
//! GET    /v1/aggregates?name=&by=&quantile=&top=
//! PUT    /v1/aggregates           {"name", "value"}, a number or a text      DELETE /v1/aggregates?name=
//! POST   /v1/join                 {"contacts": [..]}
//! POST   /v1/leave
//! POST   /v1/force-leave          {"member"}
//! GET    /v1/key?key=&own=
//! PUT    /v1/key                  {"key", "value", "value_hex" or "pick", "own", "expires_ms", "if_absent", "if_version", "wait", ..}
//! POST   /v1/key                  {"key", "change": {"type", "value"}, "own", and as above}
//! DELETE /v1/key?key=&own=&if_version=&wait=&timeout_ms=
//! GET    /v1/keys?prefix=&own=    POST /v1/keys {"entries": [[key, value]..], "own", "check"}
//! GET    /v1/diff?member=&limit=&timeout_ms=    POST /v1/diff {"member", "limit", "timeout_ms"}
//! POST   /v1/publish              {"topic", "payload"}
//! POST   /v1/cancel               {"version"}
//! GET    /v1/watch?prefix=&own=&from=&list=    changes of keys, one JSON object a line
//! POST   /v1/send                 {"to", "data"}
//! GET    /v1/inbox?count=         one JSON object a line, for one reader at a time
//! POST   /v1/query                {"name", "data", "tags", "timeout_ms"}: one JSON object a line
//! POST   /v1/reachability         {"timeout_ms"}
//! GET    /v1/committee            PUT /v1/committee {"members": [..], "timeout_ms"}
//! GET    /v1/committee/locks      POST /v1/committee/lock {"name", "role", "note", "timeout_ms"}: one JSON object a line
//! POST   /v1/committee/propose    {"text", "percent", "open_ms"}    POST /v1/committee/vote {"id", "yes", "reason"}
//! GET    /v1/committee/decisions?id=&wait_ms=
//! GET    /v1/committee/key?key=&local=    PUT /v1/committee/key {"key", "value", "if_version"}    DELETE as GET
//! GET    /v1/committee/keys?prefix=
//! GET    /v1/events               one JSON object a line, until the reader goes away
//! GET    /v1/tasks?all=&can=&limit=
//! POST   /v1/tasks                {"can", "data", "priority", "retries", "expires_ms", "timeout_ms"}
//! GET    /v1/tasks/show?task=     GET /v1/tasks/watch?task= one JSON object a line, until the task has ended
//! POST   /v1/tasks/cancel         {"task"}    POST /v1/tasks/retry {"task"}
//! POST   /v1/tasks/work           {"can": [..], "slots"}: tasks to run, one JSON object a line
//! PUT    /v1/tasks/work           {"seat", "slots"}
//! POST   /v1/tasks/progress       {"task", "text"}
//! POST   /v1/tasks/end            {"task", "result" or "error"}
//! GET    /v1/tasks/workers
//! GET    /.well-known/agent-card.json
//! ```
//! Errors are `{"error", "hint", "exit"}`, the last being the exit code that a command should end with.

mod aggregates;
mod agreed;
mod answer;
mod card;
mod committee;
mod diff;
mod direct;
mod dispatch;
mod error;
mod exchange;
mod guard;
mod import;
mod inbox;
mod info;
mod join;
mod keyring;
mod keys;
mod listener;
mod listing;
mod members;
mod messages;
mod metrics;
mod names;
mod openapi;
mod page;
mod patient;
mod reachability;
mod request;
mod route;
mod rtt;
mod selection;
mod server;
mod state;
mod status;
mod stream;
mod tasks;
mod tcp;
mod terms;
mod token;
mod typed;
mod wait;
mod watch;
mod writes;

pub(super) use guard::Port;
pub(super) use listener::Listener;
pub(super) use server::Server;
pub(super) use state::{Paths, State};
pub(super) use tcp::{HttpListeners, HttpServers, HttpSettings};
pub(super) use token::Token;
