//! The HTTP API: request and response types, routes and the OpenAPI document.

#[macro_use]
mod declare;
mod body;
mod codec;
mod lifetime;
#[cfg(feature = "routes")]
mod openapi;
mod routes;
mod types;

pub use codec::{Encoded, Invalid, Json, Lines, Text, millis};
pub use lifetime::{NEVER_MS, THIS_RUN_MS};
#[cfg(feature = "routes")]
pub use openapi::openapi;
pub use routes::{Operation, ROUTES, Request, Route};
pub use types::*;

/// The same items as at the root of the crate.
pub mod current {
    pub use super::*;
}
