//! The only place that starts processes: for handlers, queries, `work`, `lock` and `elect`. `docs/reference.md` has the
//! rules.

mod capture;
mod family;
mod group;
mod guard;
#[cfg(target_os = "linux")]
mod init;
mod log;
mod process;
mod program;
pub(crate) mod records;
mod signals;
mod terminal;

use std::process::ExitCode;

pub(crate) use capture::{Capture, End, Ended};
pub(crate) use guard::{all_ended, hold};
pub(crate) use log::{STDERR, STDOUT};
pub(crate) use nix::sys::signal::Signal;
pub(crate) use process::{Command, Control, GRACE, exit};
pub(crate) use program::{check_program, is_unusable};
pub(crate) use signals::Signals;

/// Runs this process as a guard or as process 1, if it is one of them. Call it before any thread starts.
pub(crate) fn take_role() -> Option<ExitCode> {
    #[cfg(target_os = "linux")]
    if let Some(code) = init::take_role() {
        return Some(code);
    }
    guard::take_role()
}
