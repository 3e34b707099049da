//! The agent's API: HTTP and JSON over its Unix socket and, if configured, a TCP port.
//!
//! `gossip-api` declares the routes and their types, and `dispatch` names the handler of each.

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
pub(super) use state::State;
pub(super) use tcp::{HttpListeners, HttpServers, HttpSettings};
pub(super) use token::Token;
