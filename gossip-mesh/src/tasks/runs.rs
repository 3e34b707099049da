//! The calls with which a worker reports on its [runs](super). Workers in this process and outside it use the same
//! calls.

use gossip_core::kv::KvError;
use gossip_core::{Instant, Node};
use gossip_tasks::{PoolError, Retry, Skill, TaskId, Tasks};

use super::Queue;
use crate::error::Error;
use crate::transport::Address;

/// A task that runs at this member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Run {
    /// The id of the task.
    pub id: TaskId,
    /// The number of the attempt. If it is given, a late call from an earlier attempt cannot affect the current one.
    pub attempt: Option<u32>,
}

/// The reason why a call about a [`Run`] is rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum RunError {
    /// The task does not run at this member, or its current attempt has a different number.
    NotRunning,
    /// The result is longer than this number of bytes, so the run has failed.
    TooLong(usize),
}

impl Run {
    /// Fails unless this run is the current one of its task at this member.
    fn check(self, tasks: &Tasks) -> Result<(), RunError> {
        let is_same_attempt = self.attempt.is_none() || self.attempt == tasks.attempt(self.id);
        if tasks.is_running(self.id) && is_same_attempt { Ok(()) } else { Err(RunError::NotRunning) }
    }

    /// Ends this run. Returns whether it has succeeded, with an output that is not too long.
    fn end<P: Address>(
        self,
        tasks: &mut Tasks,
        node: &mut Node<P>,
        now: Instant,
        result: Result<&[u8], &str>,
    ) -> Result<bool, RunError> {
        self.check(tasks)?;
        let is_done = result.is_ok_and(|output| tasks.streamed(self.id) + output.len() <= tasks.max_payload());
        tasks.end(node, now, self.id, result.map_err(str::as_bytes));
        Ok(is_done)
    }
}

impl<P: Address> Queue<P> {
    /// Accepts a reserved task. From now on the run counts as one of the task's attempts.
    ///
    /// # Errors
    /// Returns an error if the run has ended.
    pub fn accept(&self, run: Run) -> Result<(), RunError> {
        self.with(|tasks, _, _| run.check(tasks).map(|()| tasks.accept(run.id)))
    }

    /// Reports the progress of a run, in up to 200 bytes.
    ///
    /// # Errors
    /// Returns an error if the run has ended.
    pub fn progress(&self, run: Run, text: &str) -> Result<(), RunError> {
        self.with(|tasks, node, now| run.check(tasks).map(|()| tasks.progress(node, now, run.id, text)))
    }

    /// Chooses whether and when the task is retried if this run fails.
    ///
    /// # Errors
    /// Returns an error if the run has ended.
    pub fn set_retry(&self, run: Run, retry: Retry) -> Result<(), RunError> {
        self.with(|tasks, _, _| run.check(tasks).map(|()| tasks.set_retry(run.id, retry)))
    }

    /// Checks that the member can advertise another worker with these skills.
    ///
    /// # Errors
    /// Returns an error if its workers would have too many skills together.
    pub fn check_skills(&self, skills: &[Skill]) -> crate::Result<()> {
        if self.with(|tasks, _, _| tasks.has_room_for(skills)) {
            return Ok(());
        }
        Err(Error::invalid(PoolError::TooManySkills).hint("stop another worker, or start another member"))
    }

    /// Adds a part to the result of a run. Returns the length of all its parts.
    ///
    /// # Errors
    /// Returns an error if the run has ended, or its result gets too long.
    pub fn add_part(&self, run: Run, part: &[u8]) -> Result<usize, RunError> {
        self.add_part_at(run, None, part)
    }

    /// Like [`Self::add_part`]. With an `offset`, the part is added only if the earlier ones have that length.
    ///
    /// # Errors
    /// Returns the same errors as [`Self::add_part`].
    pub fn add_part_at(&self, run: Run, offset: Option<usize>, part: &[u8]) -> Result<usize, RunError> {
        self.with(|tasks, node, now| {
            run.check(tasks)?;
            let length = tasks.streamed(run.id);
            if offset.is_some_and(|offset| offset != length) {
                return Ok(length);
            }
            tasks.part(node, now, run.id, part).ok_or_else(|| RunError::TooLong(tasks.max_payload()))
        })
    }

    /// Completes runs, each with its output or failure reason, batching messages and disk writes. Returns whether each
    /// task succeeded. An oversized output counts as a failure.
    pub async fn end_all(&self, ends: &[(Run, Result<&[u8], &str>)]) -> Vec<Result<bool, RunError>> {
        let longest = ends.iter().filter_map(|(_, result)| result.ok()).map(<[u8]>::len).max();
        self.room_for_result(longest.unwrap_or_default()).await;
        self.with(|tasks, node, now| ends.iter().map(|(run, result)| run.end(tasks, node, now, *result)).collect())
    }

    /// Changes the number of slots of a worker. With zero slots, it receives no more tasks.
    ///
    /// # Errors
    /// Returns an error if the key with the member's skills cannot be written.
    pub fn set_slots(&self, seat: u64, slots: u16) -> Result<(), KvError> {
        self.with(|tasks, node, now| tasks.set_slots(node, now, seat, slots))
    }
}
