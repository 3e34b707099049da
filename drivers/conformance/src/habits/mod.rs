//! Habits of host programs that every adapter must tolerate. [`host_habits!`](crate::host_habits) creates the tests.

mod calls;
mod loops;
mod process;
mod stopping;

use std::time::Duration;

pub use calls::*;
pub use loops::*;
pub use process::*;
pub use stopping::*;

/// A port that is free for applications.
const PORT: u8 = 5;
/// The timeout of calls that can only time out.
const SHORT: Duration = Duration::from_millis(100);
