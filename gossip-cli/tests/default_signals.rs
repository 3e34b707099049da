//! Child processes of tests do not inherit blocked or ignored signals.

use std::os::unix::process::ExitStatusExt as _;
use std::process::Stdio;

use gossip_conformance::child::child_command;
use nix::sys::signal::{SigSet, Signal, kill};
use nix::unistd::Pid;

#[test]
fn a_child_obeys_signals_that_the_test_has_blocked() {
    for signal in [Signal::SIGHUP, Signal::SIGINT, Signal::SIGTERM] {
        SigSet::from(signal).thread_block().unwrap();
        let mut child = child_command("cat").stdin(Stdio::piped()).spawn().unwrap();
        kill(Pid::from_raw(child.id().try_into().unwrap()), signal).unwrap();
        // The wait closes the input, which ends a child that has survived.
        assert_eq!(child.wait().unwrap().signal(), Some(signal as i32), "{signal}");
    }
}

#[test]
fn a_child_obeys_signals_that_were_ignored_when_the_tests_started() {
    let script = "trap '' HUP INT TERM; exec \"$0\" a_child_obeys_signals_that_the_test_has_blocked";
    // Under `.ci/as-mac` the path is a link to the program of whoever follows it.
    let program = std::env::current_exe().unwrap().canonicalize().unwrap();
    let output = child_command("sh").args(["-c", script]).arg(program).output().unwrap();
    let report = String::from_utf8_lossy(&output.stdout);
    assert!(report.contains(" 1 passed"), "{report}");
}
