//! The agent's API: HTTP and JSON over its Unix socket and, if configured, a TCP port.
//!
//! `gossip-api` declares the routes and their types, and `dispatch` names the handler of each.

mod access;
mod committee;
mod dispatch;
mod error;
mod http;
mod keys;
mod lifecycle;
mod members;
mod messages;
mod names;
mod pools;
mod result_streams;
mod results;
mod runs;
mod state;
mod status;
mod task_batches;
mod task_list;
mod task_retries;
mod tasks;
mod trust;
mod uploads;

pub(super) use http::guard::Port;
pub(super) use http::listener::Listener;
pub(super) use http::server::Server;
pub(super) use http::tcp::{HttpListeners, HttpServers, HttpSettings};
pub(super) use http::token::Token;
pub(super) use state::State;
