//! Lets tests declare requirements on the host, such as IPv6, and skip themselves if these are not met.

use std::io::Write as _;
use std::net::UdpSocket;
use std::path::Path;

use crate::child::child_command;

/// The limit of open files that is enough for all tests of a program together. The default of macOS is 256.
#[cfg(unix)]
const OPEN_FILES: u64 = 4096;

/// A host capability that a test requires.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub enum Need {
    /// The address `::1`, which many containers lack.
    Ipv6,
    /// All of 127.0.0.0/8. macOS has only 127.0.0.1.
    LoopbackRange,
    /// The `/proc` of Linux.
    Proc,
    /// A private mount namespace.
    MountNamespace,
    /// A network namespace, and `ip` to set it up.
    NetworkNamespace,
    /// Thousands of open files. Checking this requirement also raises the limit.
    OpenFiles,
    /// A program on the `PATH` of a Unix shell.
    Program(&'static str),
}

/// Returns true, and reports the running test as skipped, if the machine does not meet the need.
#[must_use]
pub fn lacks(need: Need) -> bool {
    let (is_met, name) = match need {
        Need::Ipv6 => (UdpSocket::bind("[::1]:0").is_ok(), "IPv6"),
        Need::LoopbackRange => (UdpSocket::bind("127.0.42.42:0").is_ok(), "all of 127.0.0.0/8"),
        Need::Proc => (Path::new("/proc/self/stat").exists(), "/proc"),
        Need::MountNamespace => (succeeds("unshare -rm mount -t tmpfs probe /tmp"), "a mount namespace"),
        Need::NetworkNamespace => (succeeds("unshare -rn ip link set lo up"), "a network namespace and ip"),
        Need::OpenFiles => (allow_open_files(), "a higher hard limit of open files"),
        Need::Program(program) => (succeeds(&format!("command -v {program}")), program),
    };
    if !is_met {
        skip(name);
    }
    !is_met
}

/// Reports that the running test, or a part of it, is skipped. `.ci/full busy` looks for this line.
pub fn skip(need: &str) {
    let line = format!("skipped: {} needs {need}\n", std::thread::current().name().unwrap_or("a test"));
    // The test harness would hide the output of `eprintln!`, because the test passes.
    _ = std::io::stderr().write_all(line.as_bytes());
}

fn succeeds(script: &str) -> bool {
    child_command("sh").args(["-c", script]).output().is_ok_and(|output| output.status.success())
}

/// Raises the limit of open files, which all tests of a program share. Returns false if it stays too low for some.
#[cfg(unix)]
pub fn allow_open_files() -> bool {
    use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

    let limit = getrlimit(Resource::Nofile);
    if limit.current.is_none_or(|current| current >= OPEN_FILES) {
        return true;
    }

    let allowed = limit.maximum.map_or(OPEN_FILES, |maximum| maximum.min(OPEN_FILES));
    setrlimit(Resource::Nofile, Rlimit { current: Some(allowed), ..limit }).is_ok() && allowed == OPEN_FILES
}

/// Returns true: only Unix has a low limit of open files.
#[cfg(not(unix))]
pub fn allow_open_files() -> bool {
    true
}
