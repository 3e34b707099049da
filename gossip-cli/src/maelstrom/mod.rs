//! `gossip maelstrom`: a node of Jepsen's Maelstrom, which tests distributed systems over standard input and output.
//!
//! The node is a member of `gossip-core`. Its packets travel as messages between the nodes of the test.

#[cfg(test)]
mod exercise;
mod member;
mod message;
mod refusal;
mod session;
mod workload;

use std::path::Path;
use std::sync::mpsc::{Receiver, RecvTimeoutError, sync_channel};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use gossip_core::Clock;

use crate::args::MaelstromArgs;
use crate::exit::Failure;
use crate::input::Input;
use crate::lines::Lines;
use crate::output;
use session::Session;

/// Maximum number of lines that wait between the reader and the node, and that the node handles in one turn.
const WAITING: usize = 1024;
/// Maximum length of a line in bytes.
const MAX_LINE: u64 = 1 << 20;

/// Runs a node until standard input ends.
pub(crate) fn run(args: &MaelstromArgs) -> Result<(), Failure> {
    let (to, lines) = sync_channel(WAITING);
    let input = Lines::new(Input::file_or_stdin(Path::new("-"))?, MAX_LINE, "a message")?;
    gossip_cli_common::task::spawn_thread(move || input.map(|line| text(line?)).try_for_each(|line| to.send(line)))?;
    let mut seed = [0; 32];
    getrandom::fill(&mut seed).map_err(|error| Failure::failed(format!("cannot generate random bytes: {error}")))?;
    let (mut session, clock) = (Session::new(args, seed), Clock::new());
    while let Some(lines) = next(&lines, session.due().map(|due| due.since(clock.now())))? {
        let unix = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let text = session.turn(clock.now(), u64::try_from(unix.as_millis()).unwrap_or(u64::MAX), &lines)?;
        if !text.is_empty() {
            output::bytes(text.as_bytes())?;
        }
    }
    Ok(())
}

fn text((number, line): (u64, Vec<u8>)) -> Result<String, Failure> {
    String::from_utf8(line).map_err(|_| Failure::input(format!("line {number} of standard input is not UTF-8 text")))
}

/// Waits for lines, or until the node has something to do. `None` means that the input has ended.
fn next(lines: &Receiver<Result<String, Failure>>, wait: Option<Duration>) -> Result<Option<Vec<String>>, Failure> {
    let first = match wait {
        Some(wait) => lines.recv_timeout(wait),
        None => lines.recv().map_err(|_| RecvTimeoutError::Disconnected),
    };
    let first = match first {
        Ok(line) => line,
        Err(RecvTimeoutError::Timeout) => return Ok(Some(Vec::new())),
        Err(RecvTimeoutError::Disconnected) => return Ok(None),
    };
    std::iter::once(first).chain(lines.try_iter().take(WAITING)).collect::<Result<_, _>>().map(Some)
}
