//! The rules that decide who may start or end a task, and which copy of it counts. They send and store nothing.

pub(crate) mod authority;
pub(crate) mod claims;
pub(crate) mod holders;
pub(crate) mod merge;
#[cfg(test)]
mod model;
#[cfg(test)]
mod tests;
