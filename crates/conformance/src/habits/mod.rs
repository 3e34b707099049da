//! Habits of host programs that every adapter must tolerate. [`host_habits!`](crate::host_habits) creates the tests.

mod calls;
mod loops;
mod stopping;

pub use calls::*;
pub use loops::*;
pub use stopping::*;

/// A port that is free for applications.
const PORT: u8 = 5;
