#![doc = include_str!("../README.md")]

pub mod atomic;
#[cfg(any(unix, windows))]
mod data_dir;
mod error;
#[cfg(any(unix, windows))]
mod identity;
#[cfg(any(unix, windows))]
pub mod inbox;
#[cfg(any(unix, windows))]
mod journal;
mod log;
mod mark;
#[cfg(any(unix, windows))]
mod migration;
#[cfg(any(unix, windows))]
mod part;
#[cfg(any(unix, windows))]
mod presence;
#[cfg(any(unix, windows))]
pub mod report;
#[cfg(any(unix, windows))]
mod results;
#[cfg(any(unix, windows))]
mod seen;
#[cfg(any(unix, windows))]
#[cfg_attr(unix, path = "system_unix.rs")]
#[cfg_attr(windows, path = "system_windows.rs")]
mod system;

pub use error::{Error, ErrorKind};
pub use log::{Log, Logged};
#[cfg(any(unix, windows))]
pub use {
    data_dir::{DataDir, Start},
    journal::{Batch, Journal},
    part::{Part, Saved},
    results::Results,
    seen::Seen,
};

#[cfg(any(unix, windows))]
fn checksum(pieces: &[&[u8]]) -> [u8; 8] {
    let mut sum = gossip_core::SnapshotSum::default();
    pieces.iter().for_each(|piece| sum.add(piece));
    sum.finish()
}
