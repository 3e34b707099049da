//! Runs a command with an input, a time limit and a limit for its output.

use std::io::{self, IsTerminal as _};
use std::os::fd::AsFd;
use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWriteExt as _};
use tokio::process::{ChildStderr, ChildStdout};
use tokio::sync::mpsc;

use super::log::STDERR;
use super::process::{Command, Control, Pipes, Process};
use super::records::{self, CommandLog};
use crate::task;

/// Number of bytes that are kept of the end of standard error.
const TAIL: usize = 2048;
/// Maximum capacity of a pipe, unless root has raised it.
const PIPE: usize = 1 << 20;

/// The input and the limits of a run.
pub(crate) struct Capture {
    pub(crate) input: Vec<u8>,
    pub(crate) time: Option<Duration>,
    /// Maximum length of standard output. Without it, the output is discarded.
    pub(crate) max_output: Option<usize>,
    /// Whether the end of standard error is kept. It goes to this process's standard error in any case.
    pub(crate) keeps_errors: bool,
    /// Gets the start of standard output while the command runs.
    pub(crate) parts: Option<mpsc::UnboundedSender<Vec<u8>>>,
}

/// How a run has ended.
#[derive(Debug)]
pub(crate) enum End {
    Exited(ExitStatus),
    /// The command was stopped at its time limit.
    TimedOut,
    /// The command wrote too much, and was stopped.
    TooLong,
    /// The command's end could not be observed.
    Unknown(io::Error),
}

pub(crate) struct Ended {
    pub(crate) end: End,
    /// Standard output. With [`End::TooLong`] it is longer than its limit.
    pub(crate) output: Vec<u8>,
    /// The end of standard error.
    pub(crate) errors: Vec<u8>,
}

impl Capture {
    /// Starts a command. The future feeds it, and waits for its end.
    pub(crate) fn start(self, command: &Command) -> io::Result<(Control, impl Future<Output = Ended> + use<>)> {
        let stdout = if self.max_output.is_some() { Stdio::piped() } else { Stdio::null() };
        let stderr = match self.keeps_errors || records::is_json() || io::stderr().is_terminal() {
            true => Stdio::piped(),
            // The command would die of SIGPIPE.
            false if is_log_gone() => Stdio::null(),
            false => Stdio::inherit(),
        };
        let (process, pipes) = command.start(Some([Stdio::piped(), stdout, stderr]))?;
        Ok((process.control.clone(), self.run(process, pipes)))
    }

    /// Waits for the process, not for the end of its pipes: background processes may hold those open for ever.
    async fn run(self, mut process: Process, (stdin, mut stdout, mut stderr): Pipes) -> Ended {
        let (mut output, mut errors, mut is_late) = (Vec::new(), Vec::new(), false);
        let (max, control) = (self.max_output.unwrap_or_default(), process.control.clone());
        let feed = async {
            if let Some(mut stdin) = stdin {
                // A command may ignore its input.
                _ = stdin.write_all(&self.input).await;
            }
        };
        let read = async {
            let mut passed = 0;
            while read_more(&mut stdout, &mut output).await && output.len() <= max {
                self.parts.iter().for_each(|parts| _ = parts.send(output[passed..].to_vec()));
                passed = output.len();
            }
            if output.len() > max {
                control.stop();
                stdout = None;
            }
        };
        let mut logged = 0;
        let mut lines = CommandLog::default();
        let log = async {
            while read_more(&mut stderr, &mut errors).await {
                let new = lines.push(&errors[logged..]);
                errors.drain(..errors.len().saturating_sub(TAIL));
                logged = errors.len();
                STDERR.relay(&new).await;
            }
        };
        let time = async {
            tokio::time::sleep(self.time.unwrap_or(Duration::MAX)).await;
            is_late = true;
            control.stop();
        };
        let talk = async {
            tokio::join!(feed, read, log, time);
            std::future::pending().await
        };
        let status = tokio::select! { status = process.wait() => status, status = talk => status };
        stdout.iter().for_each(|pipe| read_rest(pipe, &mut output, max));
        stderr.iter().for_each(|pipe| read_rest(pipe, &mut errors, TAIL + PIPE));
        STDERR.relay(&[lines.push(&errors[logged..]), lines.end_line()].concat()).await;
        errors.drain(..errors.len().saturating_sub(TAIL));
        task::spawn(drain(stdout, stderr));
        let end = match status {
            _ if output.len() > max => End::TooLong,
            _ if is_late => End::TimedOut,
            status => status.map_or_else(End::Unknown, End::Exited),
        };
        Ended { end, output, errors }
    }
}

/// Appends the next bytes of a pipe. Returns false at its end. Cancel safe.
async fn read_more(pipe: &mut Option<impl AsyncRead + Unpin>, bytes: &mut Vec<u8>) -> bool {
    let Some(pipe) = pipe else { return false };
    bytes.reserve(8192);
    pipe.read_buf(bytes).await.is_ok_and(|count| count > 0)
}

/// Appends the bytes that a non-blocking pipe holds now, until there are more than `max`.
fn read_rest(pipe: impl AsFd, bytes: &mut Vec<u8>, max: usize) {
    let mut buffer = [0; 8192];
    while bytes.len() <= max
        && let Ok(count @ 1..) = rustix::io::read(&pipe, &mut buffer)
    {
        bytes.extend_from_slice(&buffer[..count]);
    }
}

/// Keeps reading for background processes, which would die of SIGPIPE otherwise.
async fn drain(mut stdout: Option<ChildStdout>, mut stderr: Option<ChildStderr>) {
    let (mut output, mut errors) = (Vec::new(), Vec::new());
    let discard = async {
        while read_more(&mut stdout, &mut output).await {
            output.clear();
        }
    };
    let log = async {
        let mut lines = CommandLog::default();
        while read_more(&mut stderr, &mut errors).await {
            STDERR.relay(&lines.push(&std::mem::take(&mut errors))).await;
        }
        STDERR.relay(&lines.end_line()).await;
    };
    tokio::join!(discard, log);
}

/// Whether standard error is a pipe or a socket that has lost its reader.
fn is_log_gone() -> bool {
    let stderr = io::stderr();
    let mut polled = [PollFd::new(&stderr, PollFlags::OUT)];
    poll(&mut polled, Some(&Timespec::default())).is_ok()
        && polled[0].revents().intersects(PollFlags::ERR | PollFlags::HUP)
}
