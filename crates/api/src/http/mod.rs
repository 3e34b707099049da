//! Requests and answers: their types, their routes, and the document that describes them.

#[macro_use]
mod declare;
mod codec;
#[cfg(feature = "routes")]
mod openapi;
mod routes;
mod types;

pub use codec::{Encoded, Invalid, Json, Lines, Text, millis};
#[cfg(feature = "routes")]
pub use openapi::openapi;
pub use routes::{LaterOperation, Operation, ROUTES, Request, Route};
pub use types::*;
