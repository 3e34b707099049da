#![doc = include_str!("../README.md")]
#![cfg_attr(docsrs, feature(doc_cfg))]

pub mod atomic;
#[cfg(all(any(unix, windows), feature = "data-dir"))]
mod data_dir;
mod error;
#[cfg(all(any(unix, windows), feature = "data-dir"))]
mod identity;
#[cfg(all(any(unix, windows), feature = "data-dir"))]
pub mod inbox;
#[cfg(all(any(unix, windows), feature = "data-dir"))]
mod journal;
mod log;
mod mark;
#[cfg(all(any(unix, windows), feature = "data-dir"))]
mod migration;
#[cfg(all(any(unix, windows), feature = "data-dir"))]
mod part;
#[cfg(all(any(unix, windows), feature = "data-dir"))]
mod presence;
#[cfg(all(any(unix, windows), feature = "data-dir"))]
pub mod report;
#[cfg(all(any(unix, windows), feature = "data-dir"))]
mod results;
#[cfg(all(any(unix, windows), feature = "data-dir"))]
mod seen;
#[cfg(all(any(unix, windows), feature = "data-dir"))]
#[cfg_attr(unix, path = "system_unix.rs")]
#[cfg_attr(windows, path = "system_windows.rs")]
mod system;

pub use error::{Error, ErrorKind};
pub use log::{Log, Logged};
#[cfg(all(any(unix, windows), feature = "data-dir"))]
pub use {
    data_dir::{DataDir, Start},
    journal::{Batch, Journal},
    part::{Part, Saved},
    results::Results,
    seen::Seen,
};

#[cfg(all(any(unix, windows), feature = "data-dir"))]
fn checksum(pieces: &[&[u8]]) -> [u8; 8] {
    let mut sum = gossip_core::SnapshotSum::default();
    pieces.iter().for_each(|piece| sum.add(piece));
    sum.finish()
}
