//! A minimal init for containers. PID 1 receives only the signals that it handles, and must reap orphans. As PID 1,
//! this process therefore reruns its command line as a child, and only forwards signals and reaps processes.

use std::io;
use std::os::unix::process::{CommandExt as _, ExitStatusExt as _};
use std::process::{Command, ExitCode, ExitStatus};

use nix::libc::SI_KERNEL;
use nix::sys::signal::{SigSet, Signal, kill};
use nix::sys::signalfd::{SfdFlags, SignalFd};
use nix::unistd::{Pid, getppid};
use rustix::process::{WaitOptions, wait};

use super::process::exit_code;
use crate::exit::Failure;

/// Runs this process as process 1, if it is.
pub(super) fn take_role() -> Option<ExitCode> {
    if getppid().as_raw() == 1 {
        // The child inherits the blocked signals of process 1.
        _ = SigSet::empty().thread_set_mask();
    }
    let failed = |error| Failure::failed(format!("cannot run gossip as a child of PID 1: {error}")).report(false);
    (std::process::id() == 1).then(|| run().map_or_else(failed, ExitCode::from))
}

/// Passes signals on to the child, reaps every process that ends, and returns the child's exit code.
fn run() -> io::Result<u8> {
    SigSet::all().thread_block()?;
    let signals = SignalFd::with_flags(&SigSet::all(), SfdFlags::SFD_CLOEXEC)?;
    let mut arguments = std::env::args_os();
    let name = arguments.next().unwrap_or_default();
    let program = std::env::current_exe().unwrap_or_else(|_| name.clone().into());
    let child = Command::new(program).arg0(name).args(arguments).spawn()?;
    let child = i32::try_from(child.id()).map_err(io::Error::other)?;
    loop {
        while let Ok(Some((pid, status))) = wait(WaitOptions::NOHANG) {
            if pid.as_raw_nonzero().get() == child {
                return Ok(exit_code(ExitStatus::from_raw(status.as_raw())));
            }
        }
        let Ok(Some(info)) = signals.read_signal() else { continue };
        match i32::try_from(info.ssi_signo).ok().and_then(|number| Signal::try_from(number).ok()) {
            None | Some(Signal::SIGCHLD) => {}
            // The child has signalled its own process group.
            Some(_) if i32::try_from(info.ssi_pid) == Ok(child) => {}
            // The terminal has signalled the whole process group, except when it hangs up.
            Some(signal) if info.ssi_code == SI_KERNEL && signal != Signal::SIGHUP => {}
            // The child may have ended meanwhile.
            Some(signal) => _ = kill(Pid::from_raw(child), signal),
        }
    }
}
