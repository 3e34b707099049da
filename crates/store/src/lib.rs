#![doc = include_str!("../README.md")]

pub mod atomic;
#[cfg(all(unix, feature = "data-dir"))]
mod data_dir;
mod error;
#[cfg(all(unix, feature = "data-dir"))]
mod identity;
#[cfg(all(unix, feature = "data-dir"))]
pub mod inbox;
#[cfg(all(unix, feature = "data-dir"))]
mod journal;
mod log;
mod mark;
#[cfg(all(unix, feature = "data-dir"))]
mod part;
#[cfg(all(unix, feature = "data-dir"))]
mod presence;
#[cfg(all(unix, feature = "data-dir"))]
pub mod report;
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

#[cfg(all(unix, feature = "data-dir"))]
fn checksum(pieces: &[&[u8]]) -> [u8; 8] {
    let mut sum = gossip_core::SnapshotSum::default();
    pieces.iter().for_each(|piece| sum.add(piece));
    sum.finish()
}
