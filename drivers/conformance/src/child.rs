//! Spawns child processes for tests with default signal handling, regardless of how the tests were launched.
//!
//! A child inherits ignored and blocked signals. `nohup` ignores SIGHUP, and `&` in a script ignores SIGINT and SIGQUIT.

use std::ffi::OsStr;
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

pub use crate::own_process::{in_own_process, with_fork, with_thread_limit};

/// The environment variables that disable an agent's generated key and default data directory.
pub const OPT_OUTS: [&str; 2] = ["GOSSIP_INSECURE", "GOSSIP_IN_MEMORY"];

/// Whether this process has begun to start children.
pub(crate) static HAS_CHILDREN: AtomicBool = AtomicBool::new(false);

/// Like [`Command::new`], but the child neither ignores nor blocks signals.
///
/// Agents that the child starts run unencrypted and in memory unless they are given a key or a directory, so they write
/// neither to the user's home nor to the working directory. Tests of the defaults remove [`OPT_OUTS`].
///
/// Each thread has its own signal mask. So start the child in this thread, or in one that this thread starts later.
///
/// # Panics
/// Panics if the system refuses to change the signals.
pub fn child_command(program: impl AsRef<OsStr>) -> Command {
    HAS_CHILDREN.store(true, Relaxed);
    #[cfg(unix)]
    unix::prepare_signals();
    let mut command = Command::new(program);
    command.envs(OPT_OUTS.map(|variable| (variable, "1")));
    command
}

#[cfg(unix)]
mod unix {
    use std::process::Command;
    use std::sync::{Arc, Once};

    use nix::sys::signal::{SigSet, Signal};
    use signal_hook::consts::{FORBIDDEN, SIGHUP, SIGINT, SIGPIPE, SIGQUIT, SIGTERM};

    /// Catches the ignored signals, and unblocks all.
    ///
    /// This process still survives those signals, but exec resets a handler to the default. A reset in the child itself
    /// would need `unsafe`.
    pub(super) fn prepare_signals() {
        static HANDLERS: Once = Once::new();

        SigSet::empty().thread_set_mask().expect("signals can be unblocked");
        HANDLERS.call_once(|| {
            for signal in ignored_signals() {
                // Rust itself ignores SIGPIPE, and resets it in each child.
                if signal != SIGPIPE && !FORBIDDEN.contains(&signal) {
                    signal_hook::flag::register(signal, Arc::default()).expect("the signal can be caught");
                }
            }
        });
    }

    fn ignored_signals() -> Vec<i32> {
        let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
        let mask = status.lines().find_map(|line| u128::from_str_radix(line.strip_prefix("SigIgn:")?.trim(), 16).ok());
        let all = Signal::iterator().map(|signal| signal as i32);
        match mask {
            Some(mask) => all.filter(|signal| (mask >> (signal - 1)) & 1 == 1).collect(),
            // Without `/proc`, test the common signals by sending them to a shell.
            None => [SIGHUP, SIGINT, SIGQUIT, SIGTERM].into_iter().filter(|signal| shell_survives(*signal)).collect(),
        }
    }

    fn shell_survives(signal: i32) -> bool {
        // bash always ignores SIGQUIT, so `kill` replaces the shell and signals itself.
        let script = format!("ulimit -c 0; exec kill -{signal} $$");
        Command::new("sh").args(["-c", &script]).output().is_ok_and(|shell| shell.status.success())
    }
}
