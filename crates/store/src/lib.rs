#![doc = include_str!("../README.md")]

pub mod atomic;
#[cfg(all(unix, feature = "data-dir"))]
mod data_dir;
mod error;
#[cfg(all(unix, feature = "data-dir"))]
mod identity;
#[cfg(all(unix, feature = "data-dir"))]
mod journal;
mod log;
mod mark;
#[cfg(all(unix, feature = "data-dir"))]
mod part;
#[cfg(all(unix, feature = "data-dir"))]
mod seen;

pub use error::{Error, ErrorKind};
pub use log::{Log, Logged};
#[cfg(all(unix, feature = "data-dir"))]
pub use {
    data_dir::{DataDir, Start},
    journal::{Batch, Journal},
    part::{Part, Saved},
    seen::Seen,
};
