//! The option `--timeout` of commands that would otherwise wait for ever.

use std::time::Duration;

use tokio::time::{Instant, timeout_at};

use crate::exit::Failure;

#[derive(Clone, Copy)]
pub(super) struct Deadline(Option<Instant>);

impl Deadline {
    pub(super) fn after(time: Option<Duration>) -> Self {
        Self(time.and_then(|time| Instant::now().checked_add(time)))
    }

    /// Returns `None` if the deadline comes before the end of `work`.
    pub(super) async fn limit<T>(self, work: impl Future<Output = Result<T, Failure>>) -> Result<Option<T>, Failure> {
        match self.0 {
            Some(deadline) if deadline <= Instant::now() => Ok(None),
            Some(deadline) => timeout_at(deadline, work).await.ok().transpose(),
            None => work.await.map(Some),
        }
    }
}

/// The outcome of a command that has listened until its deadline. `missing` is the rest of `--count`.
pub(super) fn end_of_listening(missing: Option<u64>) -> Result<(), Failure> {
    let Some(missing) = missing else { return Ok(()) };
    Err(Failure::unacknowledged(format!("too few messages arrived in time: {missing} missing"))
        .hint("run the command again, or increase --timeout"))
}

/// The failure for an agent that has not even begun its answer by the deadline.
pub(super) fn no_answer() -> Failure {
    Failure::unacknowledged("the agent has not answered in time").hint("increase --timeout, or check the agent's log")
}
