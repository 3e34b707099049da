//! The HTTP server: listeners, access control, and request and response bodies.

pub(super) mod admission;
pub(super) mod answer;
mod cork;
mod exchange;
pub(super) mod guard;
pub(super) mod listener;
mod patient;
mod repoll;
pub(super) mod request;
mod rights;
pub(super) mod room;
mod route;
pub(super) mod server;
pub(super) mod stream;
pub(super) mod tcp;
pub(super) mod token;
