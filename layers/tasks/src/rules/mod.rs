//! The rules for who may start or end a task, and how conflicting copies of it are merged. They neither send nor store
//! anything.

pub(crate) mod authority;
pub(crate) mod claims;
pub(crate) mod holders;
pub(crate) mod merge;
#[cfg(test)]
mod model;
#[cfg(test)]
mod tests;
