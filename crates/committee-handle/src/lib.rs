#![doc = include_str!("../README.md")]

mod calls;
mod claim;
mod claims;
mod error;
mod handle;
mod worker;

pub use claim::{Claim, Held};
pub use error::Error;
pub use handle::{Changes, CommitteeHandle};
