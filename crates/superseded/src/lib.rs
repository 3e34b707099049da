//! Uses every superseded and renamed item as a released program would. The build fails if one of them is removed,
//! changes its signature or starts to cause a warning. `CONTRIBUTING.md` explains how to supersede an item.
//!
//! Nothing calls these functions. Most are generic, so that the compiler checks them without generating code.

#![deny(warnings)]
#![allow(dead_code, reason = "the functions only have to compile")]
#![allow(unused_qualifications, reason = "each released path of an item is named")]

#[cfg(feature = "std-crates")]
mod adapters;
#[cfg(test)]
mod debug_output;
#[cfg(feature = "std-crates")]
mod deprecated;
#[cfg(feature = "std-crates")]
mod mesh;
mod node;
