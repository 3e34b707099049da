//! A task with all its options, and their checks. The library, typed skills and the agent all submit this type.

use std::time::Duration;

use gossip_tasks::{Extras, Needs, Skill, Task};

use crate::error::{Error, Result};
use crate::internal::tasks::SubmissionExt;
use crate::members::require_tag;

/// Maximum length of an idempotency key, in bytes.
const MAX_KEY_LEN: usize = 128;

/// A task and its options, for [`Mesh::enqueue`](crate::Mesh::enqueue). Options are validated by that call.
#[derive(Clone, Debug)]
#[must_use]
pub struct Submission {
    /// The task, or the error of the first invalid option.
    task: Result<Task>,
    extras: Extras,
    needs: Needs,
    /// The number of retries, if the caller has chosen one.
    retries: Option<u8>,
    is_once: bool,
    /// Whether an earlier generation of this member may have seen the idempotency key.
    pub(super) may_be_repeated: bool,
}

impl Submission {
    /// The maximum delay. A larger value is most likely a timestamp or in the wrong unit.
    pub const MAX_DELAY: Duration = Duration::from_secs(366 * 24 * 3600);

    /// Creates a task for a worker that has `skill`.
    pub fn new(skill: &str, input: impl AsRef<[u8]>) -> Self {
        Self::of(parse_skill(skill).map(|skill| Task::new(skill, input.as_ref())), Extras::default())
    }

    fn of(task: Result<Task>, extras: Extras) -> Self {
        Self { task, extras, needs: Needs::default(), retries: None, is_once: false, may_be_repeated: true }
    }

    /// Sets the priority. Higher-priority tasks start first. Defaults to 0.
    pub fn priority(self, priority: u8) -> Self {
        self.change(|task| task.priority = priority)
    }

    /// Sets the maximum number of retries after a failure. Defaults to 10, which takes about four minutes. Choose fewer
    /// if a caller is waiting for the result.
    pub fn retries(mut self, retries: u8) -> Self {
        self.retries = Some(retries);
        self.change(|task| task.retries = retries)
    }

    /// Guarantees that the task starts at most once, even during a partition. Requires a committee and disables
    /// retries.
    pub fn once(mut self) -> Self {
        self.is_once = true;
        self.change(|task| {
            task.needs_permit = true;
            task.retries = 0;
        })
    }

    /// Sets the timeout for each attempt.
    pub fn timeout(self, limit: Duration) -> Self {
        self.change(|task| task.timeout = Some(limit))
    }

    /// Expires the task if it waits longer than `limit`, measured from the end of its delay.
    pub fn expires(self, limit: Duration) -> Self {
        self.change(|task| task.expires = Some(limit))
    }

    /// Delays the start of the task by at least `delay`, which is limited to one year. The delay survives restarts and
    /// the loss of this member.
    pub fn delay(mut self, delay: Duration) -> Self {
        if delay > Self::MAX_DELAY {
            return self
                .fail(Error::invalid(format!("the delay must be a year at most, not {} ms", delay.as_millis())));
        }
        self.extras.set_delay(delay);
        self
    }

    /// Makes the submission safe to retry, using a key of 1 to 128 bytes. While this member remembers a task with that
    /// key, it returns that task: see [`Submitted::is_duplicate`](super::Submitted::is_duplicate). Reusing the key for
    /// another skill, input or needs is a [conflict](crate::ErrorKind::Conflict). With [`Self::once`] the key applies
    /// cluster-wide, among tasks with the same skill and needs.
    ///
    /// In a member's first six seconds, the submission waits until its earlier tasks have been recovered from their
    /// replicas.
    pub fn idempotency_key(mut self, key: impl AsRef<[u8]>) -> Self {
        if !(1..=MAX_KEY_LEN).contains(&key.as_ref().len()) {
            return self.fail(Error::invalid(format!("`idempotency_key` must be 1 to {MAX_KEY_LEN} bytes long")));
        }
        self.extras.set_idempotency_key(key.as_ref());
        self
    }

    /// Indicates that the idempotency key was just generated, so that a member that has just started need not wait.
    pub fn first_attempt(mut self) -> Self {
        self.may_be_repeated = false;
        self
    }

    /// Compares several available workers and assigns the task to the best one. By default, the first available worker
    /// gets it.
    pub fn choose_best(self) -> Self {
        self.change(|task| task.choose_best = true)
    }

    /// Adds one of up to 15 additional skills: see [`Self::share`].
    pub fn skill(mut self, skill: &str) -> Self {
        match parse_skill(skill) {
            Ok(skill) => self.needs.skills.push(skill),
            Err(error) => return self.fail(error),
        }
        self
    }

    /// Requires a worker with more than this percentage of the skills, or with all of them. Defaults to 70.
    pub fn share(mut self, percent: u8) -> Self {
        self.needs.share = percent;
        self
    }

    /// Requires a worker whose member has this tag. Requiring two values for one key is an error.
    pub fn tag(mut self, key: impl Into<String>, value: impl Into<String>) -> Self {
        match require_tag(&mut self.needs.tags, key.into(), value.into()) {
            Ok(()) => self,
            Err(error) => self.fail(error),
        }
    }

    /// Sends tasks with the same key, of 1 to 256 bytes, to the same worker for as long as that worker is alive.
    pub fn routing_key(mut self, key: impl Into<String>) -> Self {
        self.needs.key = Some(key.into());
        self
    }

    /// Sets the minimum trust score required of the worker, from 0 to 1. An unknown worker scores 0.5.
    pub fn min_trust(mut self, trust: f64) -> Self {
        self.needs.min_trust = trust;
        self
    }

    /// Validates the options without submitting the task.
    ///
    /// # Errors
    /// Returns [`Invalid`](crate::ErrorKind::Invalid) if an option is out of range, or two options are mutually
    /// exclusive.
    pub fn check(&self) -> Result<()> {
        self.task.as_ref().map_err(Error::clone)?;
        if self.is_once && self.retries.is_some_and(|retries| retries > 0) {
            return Err(Error::invalid("a task that starts at most once cannot have retries"));
        }
        self.needs.check().map_err(Error::invalid)
    }

    pub(super) fn needs_permit(&self) -> bool {
        self.task.as_ref().is_ok_and(|task| task.needs_permit)
    }

    pub(super) fn into_parts(mut self) -> Result<(Task, Extras)> {
        self.check()?;
        if self.needs != Needs::default() {
            self.extras.set_needs(&self.needs).map_err(Error::invalid)?;
        }
        Ok((self.task?, self.extras))
    }

    pub(crate) fn change(mut self, change: impl FnOnce(&mut Task)) -> Self {
        if let Ok(task) = &mut self.task {
            change(task);
        }
        self
    }

    fn fail(mut self, error: Error) -> Self {
        self.task = self.task.and(Err(error));
        self
    }
}

pub(crate) fn parse_skill(text: &str) -> Result<Skill> {
    text.parse().map_err(|error| Error::invalid(format!("{text:?}: {error}")))
}

impl SubmissionExt for Submission {
    fn from_parts(task: Task, extras: Extras) -> Self {
        Self::of(Ok(task), extras)
    }

    fn with_generated_key(mut self) -> Self {
        self.extras.mark_key_as_generated();
        self
    }
}
