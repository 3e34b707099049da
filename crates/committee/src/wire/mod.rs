//! The bytes that members exchange.

pub(crate) mod batch;
pub(crate) mod bytes;
pub(crate) mod context;
pub(crate) mod decision;
#[cfg(test)]
mod golden;
pub(crate) mod message;
pub(crate) mod note;
