//! Runs tests that affect their whole process, for example by forking it or by limiting its threads.

use std::io;
use std::process::{self, Command, Output};

use crate::child::child_command;
use crate::machine::skip;

const IS_CHILD: &str = "GOSSIP_TEST_CHILD";
/// Printed by a child whose test has passed. The exit status is no evidence, because a process that forks exits with 0.
const PASSED: &str = "the test has passed in its own process";

/// Runs the calling test again in a child process, where this function calls `test`.
///
/// # Panics
/// Panics if any thread of the child does.
pub fn in_own_process(test: impl FnOnce()) {
    run_if_child(test);
    let program = std::env::current_exe().expect("the test program exists");
    expect_pass(&rerun(&mut child_command(program)).expect("the test program starts"));
}

/// Like [`in_own_process`], but `test` gets a function that forks. As in a daemon, only the child continues.
pub fn with_fork(test: impl FnOnce(fn())) {
    cfg_select! {
        target_os = "linux" => {
            in_own_process(|| test(linux::fork));
        }
        _ => {
            drop(test);
            skip("Linux");
        }
    }
}

/// Like [`in_own_process`], but `test` gets a function after which the process cannot start any more threads.
pub fn with_thread_limit(test: impl FnOnce(fn())) {
    cfg_select! {
        target_os = "linux" => {
            run_if_child(|| test(linux::forbid_threads));
            match rerun(&mut linux::unprivileged_command()) {
                Ok(output) => expect_pass(&output),
                Err(_) => skip("a user other than root"),
            }
        }
        _ => {
            drop(test);
            skip("Linux");
        }
    }
}

/// In the child process, calls `test` and exits.
fn run_if_child(test: impl FnOnce()) {
    if std::env::var_os(IS_CHILD).is_some() {
        test();
        println!("{PASSED}");
        process::exit(0);
    }
}

fn rerun(program: &mut Command) -> io::Result<Output> {
    let thread = std::thread::current();
    let name = thread.name().expect("a test's thread has its name");
    program.args(["--exact", name, "--nocapture"]).env(IS_CHILD, "1").output()
}

fn expect_pass(output: &Output) {
    let stdout = String::from_utf8_lossy(&output.stdout);
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert!(stdout.contains(PASSED) && !stderr.contains("panicked"), "{stdout}{stderr}");
}

#[cfg(target_os = "linux")]
mod linux {
    use std::os::unix::process::CommandExt as _;
    use std::process::Command;

    use rustix::process::{Resource, Rlimit, geteuid, getrlimit, setrlimit};

    use crate::child::child_command;
    use crate::timeouts::LIMIT;

    const NOBODY: u32 = 65_534;

    pub(super) fn fork() {
        nix::unistd::daemon(true, true).expect("the process can fork");
        // The threads of other timers are gone, so a signal has to end a test that hangs.
        nix::unistd::alarm::set(LIMIT.as_secs() as u32);
    }

    /// Returns a command for this program that does not run as root, who is exempt from the thread limit.
    pub(super) fn unprivileged_command() -> Command {
        // This path also works for a user who cannot enter the build directory.
        let mut command = child_command("/proc/self/exe");
        if geteuid().is_root() {
            command.uid(NOBODY).env_remove("TMPDIR");
        }
        command
    }

    pub(super) fn forbid_threads() {
        let limit = Rlimit { current: Some(0), ..getrlimit(Resource::Nproc) };
        setrlimit(Resource::Nproc, limit).expect("a limit can be lowered");
        assert!(std::thread::Builder::new().spawn(|| ()).is_err(), "the system ignores the thread limit");
    }
}
