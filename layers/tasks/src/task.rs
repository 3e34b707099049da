//! A task, its id, and the record that a member stores about it.
//!
//! - The *origin* of a task is the member where it was submitted.
//! - Its *owner* queues it, assigns it to workers and decides how it ends. That is the origin while it is alive.
//! - A *replica* is another member that stores a *copy* of its record. It becomes the owner if the owner fails.
//! - Its *keepers* are the members that should store its record: first the owner, then the replicas.
//! - A *skill* is a kind of work, such as `ocr`.
//! - A task's *input* is its payload. An input or result is *large* if it is longer than [`LARGE`]
//!   bytes.
//! - A *start* begins one execution of the task, a *run*. Its *start number*, `start` in the code, counts from 1.
//! - A *report* tells the owner about the progress or the end of a run.
//! - An *outcome* is how a task has ended, such as done, failed or lost. A task is *lost* if its worker or owner
//!   disappears and it may not be retried.

use alloc::string::{String, ToString as _};
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::borrow::Borrow;
use core::fmt;
use core::ops::Deref;
use core::str::FromStr;
use core::time::Duration;

use gossip_core::{Identity, Instant, NodeId};

use crate::extras::Extras;
use crate::replica::synced::{Missing, Synced};
use crate::rules::claims::{Claim, Claims};
use crate::rules::holders::Holders;
use crate::size::{LARGE, accounted_bytes};
use crate::trust::Verdict;

/// Maximum number of skills that a task needs.
pub(crate) const MAX_SKILLS: usize = 16;
/// Maximum length of the text about a task's progress, in bytes.
pub(crate) const MAX_PROGRESS_LEN: usize = 200;
/// The approximate memory used by a record, excluding its input and result.
const RECORD_OVERHEAD_BYTES: usize = 400;
/// How many leading bytes of the origin's node id appear in the text form of a task id.
const ID_PREFIX_LEN: usize = 4;
/// Fills the rest of the origin's node id in a task id that was parsed from text.
const PARTIAL_ID_PADDING: [u8; 12] = *b"????????????";

/// The id of a task: the member where it was submitted, with its generation, and a sequence number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TaskId {
    /// The member where the task was submitted.
    pub origin: Identity,
    /// The sequence number of the task among those from this generation of the origin.
    pub number: u64,
}

impl TaskId {
    /// Parses the text form of an id, which has only a prefix of the origin's node id.
    ///
    /// The result is a *partial* id. It is displayed as the same text, but does not equal the full id of any task.
    /// [`Tasks::fetch`](crate::Tasks::fetch) asks other members for the full id.
    pub fn partial(text: &str) -> Option<Self> {
        let (prefix, rest) = text.split_once('.')?;
        let (generation, number) = rest.split_once(".t")?;

        let mut node_id = [0; 16];
        node_id[..ID_PREFIX_LEN].copy_from_slice(&u32::from_str_radix(prefix, 16).ok()?.to_be_bytes());
        node_id[ID_PREFIX_LEN..].copy_from_slice(&PARTIAL_ID_PADDING);
        let origin = Identity::new(NodeId::from_bytes(node_id), generation.parse().ok()?);
        let id = Self { origin, number: number.parse().ok()? };

        // Only the canonical spelling is valid, so an extra leading zero or an upper-case digit is refused.
        (id.to_string() == text).then_some(id)
    }

    /// Whether the id has only a prefix of its origin's node id, because it comes from [`TaskId::partial`].
    pub fn is_partial(&self) -> bool {
        self.origin.id.as_bytes()[ID_PREFIX_LEN..] == PARTIAL_ID_PADDING
    }

    /// Returns the lowest node id that begins with the prefix that the text form of this id shows.
    pub(crate) fn lowest_origin(&self) -> NodeId {
        let mut node_id = *self.origin.id.as_bytes();
        node_id[ID_PREFIX_LEN..].fill(0);
        NodeId::from_bytes(node_id)
    }

    /// Whether `origin` begins with the node id prefix that the text form of this id shows.
    pub(crate) fn may_have_origin(&self, origin: NodeId) -> bool {
        self.origin.id.as_bytes()[..ID_PREFIX_LEN] == origin.as_bytes()[..ID_PREFIX_LEN]
    }
}

/// The first eight digits of the origin's id, its generation, and the number: `6e87284d.1763700000000.t42`.
impl fmt::Display for TaskId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.origin.id.as_bytes()[..ID_PREFIX_LEN].iter().try_for_each(|byte| write!(f, "{byte:02x}"))?;
        write!(f, ".{}.t{}", self.origin.generation, self.number)
    }
}

/// A kind of work, such as `ocr`: up to 32 letters, digits, dots, hyphens and underscores.
///
/// Parsing shortens a name of 33 to 255 characters to its first 23, a hyphen, and its 32-bit FNV-1a hash in
/// hexadecimal.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Skill(Arc<str>);

/// The error for a text that is not a valid [`Skill`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct InvalidSkill;

impl fmt::Display for InvalidSkill {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a skill must be a name of up to 255 letters, digits, dots, hyphens and underscores")
    }
}

impl core::error::Error for InvalidSkill {}

impl FromStr for Skill {
    type Err = InvalidSkill;

    fn from_str(text: &str) -> Result<Self, InvalidSkill> {
        if is_valid_skill_name(text) {
            return Ok(Self(text.into()));
        }
        if !(33..=255).contains(&text.len()) || !text.bytes().all(is_skill_letter) {
            return Err(InvalidSkill);
        }
        // The protocol limits a skill to 32 characters, and all members must shorten a name in the same way.
        let hash = text.bytes().fold(0x811c_9dc5_u32, |hash, byte| (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193));
        Ok(Self(alloc::format!("{}-{hash:08x}", &text[..23]).into()))
    }
}

impl Skill {
    /// Joins several skills with commas. A task that needs several skills is offered and run under such a joined name.
    pub(crate) fn all_of(skills: &[&Self]) -> Self {
        Self(skills.iter().map(|skill| &***skill).collect::<Vec<_>>().join(",").into())
    }

    /// Parses one skill, or a comma-separated list of skills.
    pub(crate) fn parse_all(text: &str) -> Option<Self> {
        let is_valid = text.split(',').enumerate().all(|(index, part)| index < MAX_SKILLS && is_valid_skill_name(part));
        is_valid.then(|| Self(text.into()))
    }

    /// Returns the single skills in a comma-separated list.
    pub(crate) fn parts(&self) -> impl Iterator<Item = &str> {
        self.0.split(',')
    }
}

fn is_valid_skill_name(text: &str) -> bool {
    (1..=32).contains(&text.len()) && text.bytes().all(is_skill_letter)
}

fn is_skill_letter(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || b".-_".contains(&byte)
}

impl Deref for Skill {
    type Target = str;

    fn deref(&self) -> &str {
        &self.0
    }
}

impl Borrow<str> for Skill {
    fn borrow(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for Skill {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// A unit of work and its options.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Task {
    /// The skill that a worker must have. If the task [needs](crate::Needs) several, its worker sees here those of them
    /// that it has, joined by commas.
    pub skill: Skill,
    /// The worker's input.
    pub payload: Arc<[u8]>,
    /// Tasks of a higher priority start first. Default 0.
    pub priority: u8,
    /// How often the task may start again after a run has failed or its worker has disappeared. Default 10, which
    /// outlasts an outage of about four minutes.
    ///
    /// The first two crashes of the worker's process do not count, unless the task has no retries or needs a permit.
    /// Whatever its retries, a task is [lost](Outcome::Lost) once three members have failed while running it.
    pub retries: u8,
    /// The task ends as [`Outcome::Expired`] if it has to wait longer than this.
    pub expires: Option<Duration>,
    /// Whether the owner collects requests from free workers for about 0.15 s, and picks the best one. Otherwise the
    /// first worker that asks gets the task.
    pub choose_best: bool,
    /// The time limit of one run. The application that runs the task enforces it, and reports a failure.
    pub timeout: Option<Duration>,
    /// Whether each start needs a permit from the application, which may ask a consensus protocol: see
    /// [`crate::News::MayStart`]. With [`Self::retries`] 0 the task then starts at most once, even in a partition.
    pub needs_permit: bool,
}

impl Task {
    /// A task with the default settings.
    pub fn new(skill: Skill, payload: &[u8]) -> Self {
        Self {
            skill,
            payload: payload.into(),
            priority: 0,
            retries: 10,
            expires: None,
            choose_best: false,
            timeout: None,
            needs_permit: false,
        }
    }

    /// Returns whether any owner may restart the task without coordination.
    pub(crate) fn is_repeatable(&self) -> bool {
        self.retries > 0 && !self.needs_permit
    }
}

/// How a task ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// A worker completed it.
    Done,
    /// Its last run failed, and it is not retried. The result of another run replaces this outcome.
    Failed,
    /// Its worker or its owner disappeared, and it may not start again. A result that arrives later replaces this
    /// outcome.
    Lost,
    /// It was cancelled.
    Cancelled,
    /// It waited for longer than [`Task::expires`].
    Expired,
}

/// The state of a task.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum State {
    /// It waits at its owner to be assigned to a worker.
    Waiting,
    /// It is assigned to this worker.
    Running(Identity),
    /// It has ended.
    Ended {
        /// How it ended.
        outcome: Outcome,
        /// The last worker, or the member that ended it.
        by: NodeId,
        /// Output of the worker, or the reason why there is none.
        result: Arc<[u8]>,
    },
}

/// Everything that a member knows about a task.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    /// The task. Its input is dropped once it has completed successfully.
    pub task: Task,
    /// Its optional settings, such as a start delay or an idempotency key.
    pub extras: Extras,
    /// Number of times that it has started, as far as this member knows.
    pub starts: u32,
    /// Whether it is waiting, running or has ended.
    pub state: State,
    /// When it was submitted.
    pub submitted: Instant,
    /// When it expires if it is still waiting: see [`Task::expires`].
    pub expiry: Option<Instant>,
    /// When it entered its current state.
    pub since: Instant,
    /// How many replicas held a copy when the submission completed. Set only at the member where it was submitted.
    pub copies: Option<usize>,
    /// The latest progress text from its worker. Only the owner has it.
    pub progress: Option<String>,
    /// This member's rating of the result: see [`crate::Tasks::rate`].
    pub verdict: Option<Verdict>,
    /// Whether the origin itself decided the outcome. Its result wins over one with the same outcome.
    pub(crate) is_decided_by_origin: bool,
    /// The worker at which the task last failed, or that it did not reach. The next start prefers any other worker.
    pub(crate) last_failed_worker: Option<NodeId>,
    /// The state of the permit for the next start. It is not replicated: only the owner that asked for it may use it.
    pub(crate) permit: Permit,
    /// Whether the record was restored from disk, and has neither changed nor been received from a peer since.
    pub(crate) is_from_disk: bool,
    /// The replicas that have not acknowledged their copy, or have refused it. The owner maintains this list.
    pub(crate) missing_copies: Vec<Missing>,
    /// The keepers that have sent or acknowledged the record since its last change, and so need no copy.
    pub(crate) synced: Synced,
    /// The claims on a task without retries. `None` if an owner may have started it without a claim.
    pub(crate) claims: Option<Claims>,
    /// This member's latest claim. It is neither saved nor replicated.
    pub(crate) own_claim: Option<Claim>,
    /// Number of assignments that were undone, and so did not count as attempts.
    pub(crate) returned_starts: u32,
    /// Whether the latest run may outlive its worker's generation.
    pub(crate) adoption: Adoption,
    /// Whether the record was restored from some member's disk, and has not been merged with a copy from a member that
    /// stayed up.
    pub(crate) is_unconfirmed: bool,
    /// The size of a minority in which this member has forgotten others that may own the task, or 0. It is saved, but
    /// not replicated.
    pub(crate) disputed_among: u16,
    /// The members that may have a copy. It is empty once the task has ended.
    pub(crate) holders: Holders,
    /// Whether the task is a [suspect](crate::worker::isolation) after crashes. Only the owner knows this.
    pub(crate) has_crashed: bool,
    /// How long before this member's clock started the task was submitted. Zero unless `submitted` is zero.
    pub(crate) submitted_before: Duration,
    /// How long before this member's clock started the task ended. Zero unless `since` is zero.
    pub(crate) ended_before: Duration,
}

/// A point in time that may be earlier than the start of this member's clock. An [`Instant`] cannot express that.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Moment {
    /// The point in time, or zero if it is earlier than the start of the clock.
    pub(crate) at: Instant,
    /// How long before the start of the clock it is. Zero unless `at` is zero.
    pub(crate) before_zero: Duration,
}

impl Moment {
    pub(crate) fn new(at: Instant) -> Self {
        Self { at, before_zero: Duration::ZERO }
    }

    /// Returns the moment that is `duration` before this one.
    pub(crate) fn earlier(self, duration: Duration) -> Self {
        let since_zero = self.at.since(Instant::ZERO);
        Self {
            at: Instant::ZERO + since_zero.saturating_sub(duration),
            before_zero: self.before_zero.saturating_add(duration.saturating_sub(since_zero)),
        }
    }
}

/// Whether the next generation of a worker may adopt a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Adoption {
    Impossible,
    Possible,
    /// Adoption is possible and the worker stopped gracefully, so the run does not count as an attempt if it is not
    /// adopted.
    AfterDrain,
}

/// The state of the permit that a task with [`Task::needs_permit`] must get before each start. For a task
/// that [records its start](Record::records_its_start), the keepers and the disk give the permit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Permit {
    /// The owner has not asked for a permit yet.
    Missing,
    /// The owner has asked the application, and awaits its decision.
    Asked,
    /// The start with this number may begin.
    Granted(u32),
}

impl Record {
    pub(crate) fn new(task: Task, now: Instant) -> Self {
        Self {
            expiry: task.expires.map(|time| now + time),
            task,
            extras: Extras::default(),
            starts: 0,
            state: State::Waiting,
            copies: None,
            submitted: now,
            since: now,
            progress: None,
            verdict: None,
            is_decided_by_origin: false,
            last_failed_worker: None,
            permit: Permit::Missing,
            is_from_disk: false,
            missing_copies: Vec::new(),
            synced: Synced::NONE,
            claims: None,
            own_claim: None,
            returned_starts: 0,
            adoption: Adoption::Impossible,
            is_unconfirmed: false,
            disputed_among: 0,
            holders: Holders::default(),
            has_crashed: false,
            submitted_before: Duration::ZERO,
            ended_before: Duration::ZERO,
        }
    }

    /// Returns when the task entered its current state.
    pub(crate) fn state_changed_at(&self) -> Moment {
        Moment { at: self.since, before_zero: if self.has_ended() { self.ended_before } else { Duration::ZERO } }
    }

    pub(crate) fn set_state_changed_at(&mut self, moment: Moment) {
        self.since = moment.at;
        self.ended_before = moment.before_zero;
    }

    pub(crate) fn set_submitted(&mut self, moment: Moment) {
        self.submitted = moment.at;
        self.submitted_before = moment.before_zero;
    }

    /// Returns the time since the submission. It includes the time for which the task's keepers were shut down.
    pub(crate) fn age(&self, now: Instant) -> Duration {
        now.since(self.submitted).saturating_add(self.submitted_before)
    }

    /// Returns what remains of the task's start delay: see [`Extras::set_delay`].
    pub fn delay_left(&self, now: Instant) -> Duration {
        self.extras.delay().saturating_sub(self.age(now))
    }

    /// Returns whether the task has ended.
    pub fn has_ended(&self) -> bool {
        matches!(self.state, State::Ended { .. })
    }

    /// Returns the worker that runs the task. `None` if the task is waiting or has ended.
    pub fn worker(&self) -> Option<Identity> {
        if let State::Running(worker) = self.state { Some(worker) } else { None }
    }

    /// How the task ended.
    pub fn outcome(&self) -> Option<Outcome> {
        if let State::Ended { outcome, .. } = self.state { Some(outcome) } else { None }
    }

    /// Returns whether the task has an attempt left.
    pub(crate) fn has_attempts_left(&self) -> bool {
        self.starts <= u32::from(self.task.retries)
    }

    /// Returns whether the next attempt of a waiting task is its last.
    pub(crate) fn awaits_last_attempt(&self) -> bool {
        self.starts >= u32::from(self.task.retries)
    }

    /// Returns whether the replicas must record a claim before the task starts, because nothing else would prevent a
    /// second start.
    pub(crate) fn records_its_start(&self) -> bool {
        self.task.retries == 0 && !self.task.needs_permit
    }

    /// Returns whether a task that records its start has certainly not started.
    pub(crate) fn is_unstarted(&self) -> bool {
        let is_unclaimed = |claims: &Claims| claims.open().next().is_none();
        self.records_its_start() && self.state == State::Waiting && self.claims.as_ref().is_some_and(is_unclaimed)
    }

    /// This member's claim, while it is open.
    pub(crate) fn open_own_claim(&self) -> Option<Claim> {
        self.claims.as_ref()?.open().find(|claim| Some(*claim) == self.own_claim)
    }

    /// Undoes the last start, so that it does not count as an attempt.
    pub(crate) fn return_start(&mut self) {
        self.starts = self.starts.saturating_sub(1);
        self.returned_starts = self.returned_starts.saturating_add(1);
        if let Some(claim) = self.open_own_claim().or_else(|| self.claims.as_ref()?.sole_open()) {
            self.claims.get_or_insert_default().withdraw(claim);
            self.permit = Permit::Missing;
        }
    }

    /// Whether the next start needs a permit that has not been granted yet.
    pub(crate) fn lacks_permit(&self) -> bool {
        !self.task.is_repeatable() && self.permit != Permit::Granted(self.starts.saturating_add(1))
    }

    fn result_len(&self) -> usize {
        if let State::Ended { result, .. } = &self.state { result.len() } else { 0 }
    }

    /// The length of the input and the result together.
    pub(crate) fn body_len(&self) -> usize {
        self.task.payload.len() + self.result_len()
    }

    /// Memory that the record takes, in bytes.
    pub(crate) fn size(&self) -> usize {
        RECORD_OVERHEAD_BYTES
            + self.extras.as_bytes().len()
            + accounted_bytes(self.task.payload.len())
            + accounted_bytes(self.result_len())
    }

    /// Whether the input or the result is longer than [`LARGE`], and so needs a transfer of its own.
    pub(crate) fn is_large(&self) -> bool {
        self.task.payload.len().max(self.result_len()) > LARGE
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_skill_is_one_short_word() {
        for valid in ["ocr", "gpu-2.1_x"] {
            assert_eq!(valid.parse::<Skill>().as_deref(), Ok(valid));
        }
        assert_eq!(
            "send_subscription_renewal_reminder".parse::<Skill>().as_deref(),
            Ok("send_subscription_renew-ecec217d")
        );
        for invalid in ["", "two words", "a,b", "\u{1b}[2J", "é", &"x".repeat(256)] {
            assert_eq!(invalid.parse::<Skill>(), Err(InvalidSkill), "{invalid:?}");
        }
    }

    #[test]
    fn an_id_shows_the_start_of_its_origin() {
        let origin = Identity::new(NodeId::from_bytes([0xab; 16]), 7);
        assert_eq!(TaskId { origin, number: 42 }.to_string(), "abababab.7.t42");
    }
}
