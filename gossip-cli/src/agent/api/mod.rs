//! The agent's API: HTTP and JSON over its Unix socket and, if configured, a TCP port.
//!
//! `gossip-api` declares the routes and their types, and `dispatch` names the handler of each.
//!
//! Three rules keep clients from exhausting the agent, and `system-tests/exhaustion` checks them for every route:
//!
//! - A response that is streamed holds a bounded number of bytes (`http::pipe`).
//! - Large request bodies wait for a memory budget (`uploads`).
//! - Handlers copy bounded pages under the node's lock, and render them outside it. A list that must be consistent is
//!   copied as a whole, once for all concurrent clients (`lists`).

mod access;
mod committee;
mod dispatch;
mod error;
mod gate;
mod http;
mod keys;
mod lifecycle;
mod lists;
mod members;
mod messages;
mod names;
mod parts;
mod pools;
mod result_streams;
mod results;
mod runs;
mod state;
mod status;
mod task_batches;
mod task_list;
mod task_responses;
mod task_retries;
mod tasks;
mod trust;
mod uploads;

pub(super) use http::guard::Port;
pub use http::in_memory::serve_in_memory;
pub(super) use http::listener::Listener;
pub(super) use http::server::Server;
pub(super) use http::tcp::{HttpListeners, HttpServers, HttpSettings};
pub(super) use http::token::Token;
pub(super) use state::State;
