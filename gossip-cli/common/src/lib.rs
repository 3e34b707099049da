//! Code shared by the `gossip` binary and the demo: exit codes, output and input files.
//!
//! This is not a public interface, and may change in any version.

#![allow(missing_docs, reason = "only the programs of this workspace use this crate")]

pub mod catalogue;
pub mod duration;
pub mod entries;
pub mod exit;
pub mod input;
pub mod lines;
pub mod output;
pub mod redact;
pub mod size;
pub mod task;
pub mod terminal;
pub mod textfile;

use gossip_api::change;
