//! Code shared by the `gossip` binary and the demo: exit codes, output and input files.
//!
//! This is not a public interface, so all of it is hidden. It may change in any version.

#[doc(hidden)]
pub mod catalogue;
#[doc(hidden)]
pub mod duration;
#[doc(hidden)]
pub mod entries;
#[doc(hidden)]
pub mod exit;
#[doc(hidden)]
pub mod input;
#[doc(hidden)]
pub mod lines;
#[doc(hidden)]
pub mod output;
#[doc(hidden)]
pub mod redact;
#[doc(hidden)]
pub mod size;
#[doc(hidden)]
pub mod task;
#[doc(hidden)]
pub mod terminal;
#[doc(hidden)]
pub mod textfile;

use gossip_api::change;
