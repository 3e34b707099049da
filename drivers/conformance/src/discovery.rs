//! Runs the adapters' `discovery` example as real processes, through cluster startup, a rolling restart and crashes.

use std::collections::BTreeMap;
use std::env;
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::SocketAddr;
use std::process::{Child, Stdio};
use std::sync::mpsc::{self, Receiver};
use std::thread;
use std::time::Instant;

use crate::child::child_command;
use crate::ports::{await_release_within, unused_addr};
use crate::timeouts::LIMIT;

const MEMBERS: usize = 4;
/// Number of members, counted from the first, that serve as contacts (seed nodes) for all.
const CONTACTS: usize = 2;

/// Starts the members, contacts last, then restarts each one and kills all but one.
///
/// The members alternate between the `examples`, which `cargo test` has built. `place` formats an address in the syntax
/// that they expect.
pub fn run(examples: &[&str], place: impl Fn(SocketAddr) -> String) {
    run_with(MEMBERS, examples, place);
}

/// Like [`run`], with the given number of members. At least one must not be a contact.
pub fn run_with(members: usize, examples: &[&str], place: impl Fn(SocketAddr) -> String) {
    assert!(members > CONTACTS);
    let addrs: Vec<SocketAddr> = (0..members).map(|_| unused_addr()).collect();
    let places: Vec<String> = addrs.iter().copied().map(place).collect();
    let start = |at: usize, version: usize| {
        await_release_within(addrs[at], LIMIT);
        Process::start(examples[(at + version) % examples.len()], at, version, &places)
    };

    let mut running: BTreeMap<usize, Process> = (0..members).rev().map(|at| (at, start(at, 1))).collect();
    await_lists(&mut running, "the start");

    for at in 0..members {
        running.remove(&at).expect("all members run").quit();
        await_lists(&mut running, "a stop");
        running.insert(at, start(at, 2));
        await_lists(&mut running, "a restart");
    }

    running.retain(|at, _| *at == members - 1);
    await_lists(&mut running, "a kill of all but one");
    running.insert(0, start(0, 3));
    await_lists(&mut running, "the return of a contact");
}

/// Waits until each process lists exactly the endpoints of the running processes.
fn await_lists(running: &mut BTreeMap<usize, Process>, after: &str) {
    let entries: Vec<&str> = running.values().map(|process| process.entry.as_str()).collect();
    let expected = format!("endpoints: {}", entries.join(" "));
    let deadline = Instant::now() + LIMIT;
    for Process { entry, lines, last_line, .. } in running.values_mut() {
        while *last_line != expected {
            match lines.recv_timeout(deadline.saturating_duration_since(Instant::now())) {
                Ok(line) => *last_line = line,
                Err(error) => panic!("after {after}, {entry} shows `{last_line}` and not `{expected}`: {error}"),
            }
        }
    }
}

/// A running example. Dropping it kills it.
struct Process {
    child: Child,
    /// Its name and endpoint, as the example prints them.
    entry: String,
    lines: Receiver<String>,
    last_line: String,
}

impl Process {
    fn start(example: &str, at: usize, version: usize, places: &[String]) -> Self {
        let test = env::current_exe().and_then(|path| path.canonicalize()).expect("the path of the test");
        let mut candidates = test
            .ancestors()
            .map(|folder| folder.join("examples").join(example).with_extension(env::consts::EXE_EXTENSION));
        let Some(program) = candidates.find(|program| program.is_file()) else {
            panic!("the example {example} is missing; `cargo test --workspace --no-run` builds it")
        };
        let name = format!("web-{at}");
        let endpoint = format!("v{version}");

        let mut command = child_command(&program);
        command.args([&name, &endpoint, &places[at]]).args(&places[..CONTACTS]);
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("the example starts");

        let output = BufReader::new(child.stdout.take().expect("it is piped"));
        let (sender, lines) = mpsc::channel();
        thread::spawn(move || output.lines().map_while(Result::ok).try_for_each(|line| sender.send(line)));
        Self { child, entry: format!("{name}={endpoint}"), lines, last_line: String::new() }
    }

    fn quit(mut self) {
        self.child.stdin.as_mut().expect("it is piped").write_all(b"quit\n").expect("the process runs");
        let end = std::iter::repeat_with(|| self.lines.recv_timeout(LIMIT)).find_map(Result::err);
        assert_eq!(end, Some(mpsc::RecvTimeoutError::Disconnected), "{} does not end", self.entry);
        assert!(self.child.wait().is_ok_and(|status| status.success()), "{} has failed", self.entry);
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        _ = self.child.kill();
        _ = self.child.wait();
    }
}
