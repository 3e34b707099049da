//! The commands of the `gossip` binary that simulate a cluster or its network: `sim`, `tune` and `maelstrom`.
//!
//! This is not a public interface, so all of it is hidden. It may change in any version.

#[doc(hidden)]
pub mod args;
#[doc(hidden)]
pub mod maelstrom;
#[doc(hidden)]
pub mod sim;
#[doc(hidden)]
pub mod tune;

use gossip_api::digits;
use gossip_cli_common::{exit, input, lines, output, textfile};
