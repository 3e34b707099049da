//! The committee's wire format.

pub(crate) mod batch;
pub(crate) mod bytes;
pub(crate) mod context;
pub(crate) mod decision;
#[cfg(test)]
mod golden;
pub(crate) mod message;
pub(crate) mod note;
