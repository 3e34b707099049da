//! Topics, requests and tasks whose values are serde types. They travel as JSON, so agents and Python can take part.
//!
//! Both ends create the same handle, best by a function that they share. For keys there are [`Mesh::map`](crate::Mesh::map)
//! and `AgreedKeys::map`.
//!
//! A `String` travels with its quotes, so the command line writes `'"text"'`. An empty payload is read as `null`, which fits
//! `()` and `Option`. JSON has no NaN and no infinity: they are refused, except inside an `Option`, where they become `None`.

mod service;
#[cfg(feature = "tasks")]
mod skill;
mod topic;

pub use service::Service;
#[cfg(feature = "tasks")]
pub use skill::{Skill, Submitted};
pub use topic::Topic;

/// A type that can be written and read as JSON.
pub trait Value: serde::Serialize + serde::de::DeserializeOwned + Send + 'static {}

impl<T: serde::Serialize + serde::de::DeserializeOwned + Send + 'static> Value for T {}
