//! The HTTP API: request and response types, routes and the OpenAPI document.

#![allow(deprecated, reason = "the released names are declared here")]

#[macro_use]
mod declare;
mod aliases;
mod body;
mod codec;
mod extended;
mod latest;
mod lifetime;
#[cfg(feature = "routes")]
mod openapi;
mod routes;
mod types;

pub use aliases::{ErrorAnswer, NewTask, NewTasks, RunEnd, RunEnds};
pub use codec::{Encoded, Invalid, Json, Lines, Text, millis};
#[cfg(feature = "routes")]
pub use openapi::openapi;
pub use routes::released::{LaterOperation, Operation, Request};
pub use routes::{ROUTES, Route};
pub use types::*;

/// The whole API, with every field that the agent serves. Import from here.
///
/// A type that has grown is `#[non_exhaustive]` here. Create it by `Default`, and then set its fields.
pub mod current {
    pub use super::codec::{Encoded, Invalid, Json, Lines, Text, millis};
    pub use super::extended::{ImportKeysWith, SaveSnapshotWith, WatchEventsWith};
    pub use super::latest::*;
    pub use super::lifetime::THIS_RUN_MS;
    #[cfg(feature = "routes")]
    pub use super::openapi::openapi;
    pub use super::routes::{Operation, ROUTES, Request, Route};
}
