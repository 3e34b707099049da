#![doc = include_str!("../README.md")]
#![allow(missing_docs, reason = "a comment on a field becomes its description, and most names need none")]
#![cfg_attr(docsrs, feature(doc_cfg))]

pub mod change;
pub mod digits;
#[cfg(feature = "requests")]
mod http;

#[cfg(feature = "requests")]
pub use http::*;
