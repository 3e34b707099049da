//! Topics, requests and tasks whose values are serde types. They are encoded as JSON, so agents and Python can
//! interoperate.
//!
//! Both ends create the same handle, ideally through a shared function. For keys, use [`Mesh::map`](crate::Mesh::map)
//! and `AgreedKeys::map`.
//!
//! A `String` is encoded with its quotes, so on the command line you write `'"text"'`. An empty payload is read as
//! `null`, which matches `()` and `Option`. JSON has no NaN and no infinity: they are rejected, except inside an
//! `Option`, where they become `None`.

// Rustdoc lists the methods of `Mesh` in the order of these modules. The blank lines keep rustfmt from sorting them.
mod topic;

mod service;

#[cfg(feature = "tasks")]
mod skill;

pub use service::Service;
#[cfg(feature = "tasks")]
pub use skill::{Skill, Submitted};
pub use topic::Topic;

/// A type that can be written and read as JSON.
pub trait Value: serde::Serialize + serde::de::DeserializeOwned + Send + 'static {}

impl<T: serde::Serialize + serde::de::DeserializeOwned + Send + 'static> Value for T {}
