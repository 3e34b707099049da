//! The application's interface for reading trust scores and rating task results.

use core::fmt;

use gossip_core::{Instant, Node, NodeId, Peer};

use super::{Trust, Verdict};
use crate::task::{Outcome, State, TaskId};
use crate::tasks::Tasks;

/// Why a result cannot be rated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum RateError {
    /// This member does not have the task: see [`Tasks::fetch`].
    Unknown,
    /// The task has no result.
    NotDone,
}

impl fmt::Display for RateError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Unknown => "the task is not known",
            Self::NotDone => "the task is not done, so it has no result to rate",
        })
    }
}

impl core::error::Error for RateError {}

impl Tasks {
    /// Returns this member's trust scores.
    pub fn trust(&self) -> &Trust {
        &self.trust
    }

    /// Returns the trust scores mutably, for computing scores and exchanging opinions.
    pub fn trust_mut(&mut self) -> &mut Trust {
        &mut self.trust
    }

    /// Rates a task's result, and returns its worker. While this member has the task, repeating a rating has no effect,
    /// and a different one replaces it.
    ///
    /// # Errors
    /// See [`RateError`].
    pub fn rate<P: Peer>(
        &mut self,
        node: &mut Node<P>,
        now: Instant,
        id: TaskId,
        verdict: Verdict,
    ) -> Result<NodeId, RateError> {
        self.run_command(node, now, |tasks| {
            let record = tasks.get_or_receipt(id).ok_or(RateError::Unknown)?;
            let State::Ended { outcome: Outcome::Done, by, .. } = record.state else { return Err(RateError::NotDone) };
            let earlier = record.verdict;
            match tasks.store.get_mut_unindexed(id) {
                Some(record) => record.verdict = Some(verdict),
                None => tasks.store.change_receipt(id, |receipt| receipt.verdict = Some(verdict)),
            }
            if earlier != Some(verdict) {
                tasks.trust.add_verdict(now, by, verdict, earlier);
            }
            Ok(by)
        })
    }
}
