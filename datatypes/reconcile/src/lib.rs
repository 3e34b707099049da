#![doc = include_str!("../README.md")]
//!
//! # Where to begin
//! Both sides keep an [`Index`]. The initiator runs a [`Session`], which reports each difference as a [`Found`]. A
//! [`Want`] requests the corresponding items from the peer.
#![no_std]
#![deny(missing_docs, unreachable_pub)]
#![forbid(unsafe_code)]
#![cfg_attr(docsrs, feature(doc_cfg))]

extern crate alloc;
#[cfg(test)]
extern crate std;

mod answer;
mod cell;
mod codec;
mod field;
mod found;
mod index;
mod item;
mod message;
mod pending;
mod range;
mod session;
#[cfg(feature = "fast")]
mod sketch;
mod slab;
mod strata;
mod sum;
#[cfg_attr(not(feature = "fast"), path = "tree_small.rs")]
mod tree;

pub use codec::DecodeError;
pub use found::{Found, Want};
pub use index::Index;
pub use item::{HashKey, KeyHash};
pub use range::KeyRange;
pub use session::{DiffStrategy, Session};
pub use slab::Slot;
