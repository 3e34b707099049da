#![doc = include_str!("../README.md")]

mod calls;
mod claim;
mod clock;
mod error;
mod handle;
mod shared;
mod worker;

pub use claim::Claim;
pub use clock::{LeaseClock, SystemClock, suspended};
pub use error::Error;
pub use gossip_committee::registry::Held;
pub use handle::{Changes, CommitteeHandle};
