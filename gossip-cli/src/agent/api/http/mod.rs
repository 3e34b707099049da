//! The HTTP server: listeners, access control, and request and response bodies.

pub(super) mod admission;
pub(super) mod answer;
pub(super) mod backlog;
pub(super) mod budget;
mod cork;
mod exchange;
pub(super) mod guard;
pub(super) mod in_memory;
pub(super) mod limiter;
pub(super) mod listener;
pub(super) mod pipe;
mod repoll;
pub(super) mod request;
mod rights;
mod route;
pub(super) mod server;
pub(super) mod stream;
pub(super) mod tcp;
mod timeout_stream;
pub(super) mod token;
