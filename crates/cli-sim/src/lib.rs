//! The commands of the `gossip` binary that simulate a cluster or its network: `sim`, `tune` and `maelstrom`.
//!
//! This is not a public interface, and may change in any version.

#![allow(missing_docs, reason = "only the programs of this workspace use this crate")]

pub mod args;
pub mod maelstrom;
pub mod sim;
pub mod tune;

use gossip_api::digits;
use gossip_cli_common::{exit, input, lines, output, textfile};
