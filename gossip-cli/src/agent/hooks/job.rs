//! Runs one handler once, in a shell.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use super::counts::Outcome;
use crate::supervisor::{Capture, Command, End, Ended};

/// Environment variables of every handler.
pub(in crate::agent) struct Context {
    /// `GOSSIP_NAME`: this member's name.
    pub(in crate::agent) name: String,
    /// `GOSSIP_SOCKET`: makes `gossip` commands in a handler find this agent.
    pub(in crate::agent) socket: PathBuf,
}

/// A handler to run, and its input.
pub(in crate::agent) struct Job {
    pub(in crate::agent) command: String,
    /// `GOSSIP_EVENT`: the kind of event.
    pub(in crate::agent) kind: &'static str,
    /// Bytes for standard input.
    pub(in crate::agent) input: Vec<u8>,
    pub(in crate::agent) context: Arc<Context>,
}

impl Job {
    /// Runs the handler until it ends, or stops it at the limit. With `max_output` it returns the standard output,
    /// which is longer than that if the handler wrote too much. Standard error goes to the agent's log.
    pub(in crate::agent) async fn run(
        self,
        limit: Duration,
        grace: Duration,
        max_output: Option<usize>,
    ) -> (Outcome, Vec<u8>) {
        let Self { command, kind, input, context } = self;
        let words = ["/bin/sh", "-c", &command].map(Into::into).into();
        let variables = vec![
            ("GOSSIP_EVENT", kind.into()),
            ("GOSSIP_NAME", context.name.clone().into()),
            ("GOSSIP_SOCKET", context.socket.clone().into()),
        ];
        let capture = Capture { input, time: Some(limit), max_output, keeps_errors: false, parts: None };
        let Ended { end, output, .. } = match capture.start(&Command { words, variables, grace }) {
            Ok((_, run)) => run.await,
            Err(error) => {
                tracing::warn!("cannot start the handler `{command}`: {error}");
                return (Outcome::NotStarted, Vec::new());
            }
        };
        let (outcome, problem) = match end {
            End::Exited(status) if status.success() => return (Outcome::Succeeded, output),
            End::Exited(status) => (Outcome::Failed, format!("failed on a {kind} event: {status}")),
            End::TimedOut => (Outcome::TimedOut, format!("was killed: it took longer than {limit:?}")),
            End::TooLong => (Outcome::Failed, "was killed: its output is too long".into()),
            End::Unknown(error) => (Outcome::Failed, format!("could not be waited for: {error}")),
        };
        tracing::warn!("the handler `{command}` {problem}");
        (outcome, output)
    }
}
