//! Tasks, and the records that members keep of them.

use alloc::string::{String, ToString as _};
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::borrow::Borrow;
use core::cmp::Reverse;
use core::fmt;
use core::ops::Deref;
use core::str::FromStr;
use core::time::Duration;

use gossip_core::{Identity, Instant, NodeId};

use crate::cluster::MAX_SKILLS;
use crate::extras::Extras;
use crate::replica::copies::Missing;
use crate::replica::holders::Holders;
use crate::store::memory::{LARGE, charge};
use crate::trust::Verdict;

/// Maximum length of the text about a task's progress, in bytes.
pub(crate) const MAX_PROGRESS: usize = 200;
/// Memory that a record takes beside its payload and result, roughly.
const OVERHEAD: usize = 400;
/// Number of bytes of the origin's id in the text of a task's id.
const SHOWN: usize = 4;
/// Takes the place of the other bytes in a partial id.
const NOT_SHOWN: [u8; 12] = *b"????????????";

/// Id of a task: the generation of the member where it was submitted, and a number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TaskId {
    /// The member where the task was submitted.
    pub origin: Identity,
    /// Number of the task among those of the origin.
    pub number: u64,
}

impl TaskId {
    /// Reads the text of an id, which has only the start of the origin. The result is displayed as that text, but equals
    /// the id of no task. [`Tasks::fetch`](crate::Tasks::fetch) asks other members for the rest.
    pub fn partial(text: &str) -> Option<Self> {
        let (start, rest) = text.split_once('.')?;
        let (generation, number) = rest.split_once(".t")?;
        let mut bytes = [0; 16];
        bytes[..SHOWN].copy_from_slice(&u32::from_str_radix(start, 16).ok()?.to_be_bytes());
        bytes[SHOWN..].copy_from_slice(&NOT_SHOWN);
        let origin = Identity::new(NodeId::from_bytes(bytes), generation.parse().ok()?);
        Some(Self { origin, number: number.parse().ok()? }).filter(|id| id.to_string() == text)
    }

    /// Whether the id is from [`TaskId::partial`].
    pub fn is_partial(&self) -> bool {
        self.origin.id.as_bytes()[SHOWN..] == NOT_SHOWN
    }

    /// Whether the text of the id may name this origin.
    pub(crate) fn fits(&self, origin: NodeId) -> bool {
        self.origin.id.as_bytes()[..SHOWN] == origin.as_bytes()[..SHOWN]
    }
}

/// The first eight digits of the origin's id, its generation, and the number: `6e87284d.1763700000000.t42`.
impl fmt::Display for TaskId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.origin.id.as_bytes()[..SHOWN].iter().try_for_each(|byte| write!(f, "{byte:02x}"))?;
        write!(f, ".{}.t{}", self.origin.generation, self.number)
    }
}

/// A kind of work, such as `ocr`: up to 32 letters, digits, dots, hyphens and underscores.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Skill(Arc<str>);

/// The error for a text that is no [`Skill`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct InvalidSkill;

impl fmt::Display for InvalidSkill {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a skill is a word of up to 32 letters, digits, dots, hyphens and underscores")
    }
}

impl core::error::Error for InvalidSkill {}

impl FromStr for Skill {
    type Err = InvalidSkill;

    fn from_str(text: &str) -> Result<Self, InvalidSkill> {
        if is_skill(text) { Ok(Self(text.into())) } else { Err(InvalidSkill) }
    }
}

impl Skill {
    /// Several skills of one seat as one, joined by commas. A task that needs several is offered and run under this name.
    pub(crate) fn all_of(skills: &[&Self]) -> Self {
        Self(skills.iter().map(|skill| &***skill).collect::<Vec<_>>().join(",").into())
    }

    /// Reads a skill, or the name of [`Self::all_of`].
    pub(crate) fn parse_all(text: &str) -> Option<Self> {
        let is_valid = text.split(',').enumerate().all(|(at, part)| at < MAX_SKILLS && is_skill(part));
        is_valid.then(|| Self(text.into()))
    }

    pub(crate) fn parts(&self) -> impl Iterator<Item = &str> {
        self.0.split(',')
    }
}

fn is_skill(text: &str) -> bool {
    (1..=32).contains(&text.len()) && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b".-_".contains(&byte))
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

/// Work to be done.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Task {
    /// The skill that a worker needs. In a run of a task that [needs](crate::Needs) several, these are the ones that the seat
    /// has, joined by commas.
    pub skill: Skill,
    /// The worker's input.
    pub payload: Arc<[u8]>,
    /// Tasks of a higher priority start first. Default 0.
    pub priority: u8,
    /// How often the task may start again after its worker failed, or it failed there. Default 2.
    pub retries: u8,
    /// The task ends as [`Outcome::Expired`] if it has to wait longer than this.
    pub expires: Option<Duration>,
    /// Whether the owner compares some free workers, which takes about 0.15 s. Otherwise the first one gets the task.
    pub choose_best: bool,
    /// A run that takes longer has failed. The application that runs the task ends it.
    pub timeout: Option<Duration>,
    /// Whether each start needs a permission from outside, such as from a consensus protocol: see
    /// [`crate::News::MayStart`]. With [`Self::retries`] 0 the task then starts once in all, even in a partition.
    pub needs_permit: bool,
}

impl Task {
    /// A task with the default settings.
    pub fn new(skill: Skill, payload: &[u8]) -> Self {
        Self {
            skill,
            payload: payload.into(),
            priority: 0,
            retries: 2,
            expires: None,
            choose_best: false,
            timeout: None,
            needs_permit: false,
        }
    }
}

/// How a task ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// A worker did it.
    Done,
    /// It failed each time that it was tried.
    Failed,
    /// Its last worker disappeared with it. A late result still counts.
    Lost,
    /// Somebody cancelled it.
    Cancelled,
    /// It waited for longer than [`Task::expires`].
    Expired,
}

/// The state of a task.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum State {
    /// It waits at its owner.
    Waiting,
    /// A worker has it.
    Running(Identity),
    /// It is over.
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
    /// The task. Its payload is empty once it is done.
    pub task: Task,
    /// Its further settings.
    pub extras: Extras,
    /// Number of times that it has started, as far as this member knows.
    pub starts: u32,
    /// Its state.
    pub state: State,
    /// When it was submitted.
    pub submitted: Instant,
    /// When it ends if it still waits: see [`Task::expires`].
    pub expiry: Option<Instant>,
    /// When it came into this state.
    pub since: Instant,
    /// Number of copies on other members, once a task from this member is safe.
    pub copies: Option<usize>,
    /// The last words of its worker about its progress. Only the owner knows them.
    pub progress: Option<String>,
    /// This member's verdict on the result: see [`crate::Tasks::rate`].
    pub verdict: Option<Verdict>,
    /// Whether the origin itself decided how it ended. Then that end counts, should there be another one.
    pub(crate) is_final: bool,
    /// Where it failed last. It starts there again only if nobody else can do it.
    pub(crate) avoid: Option<NodeId>,
    /// The permission for its next start. Only the owner that asked for it may use it.
    pub(crate) permit: Permit,
    /// Whether the record was restored, and has neither changed nor come from another member since.
    pub(crate) is_from_disk: bool,
    /// Keepers that hold no copy, as far as the owner knows.
    pub(crate) missing: Vec<Missing>,
    /// Keepers that have sent or acknowledged the record since its last change.
    pub(crate) holders: Holders,
    /// Whether this member is sure that the task has not started. Set only for a task that [`Self::is_lost_in_doubt`].
    pub(crate) is_unstarted: bool,
    /// The time by which the submission and the end lie before the beginning of this member's clock.
    pub(crate) submitted_before: Duration,
    pub(crate) ended_before: Duration,
    /// Whether it is a copy that lay on the disk for longer than earlier versions remember that its task has ended.
    pub(crate) is_old_copy: bool,
}

/// A moment that may lie before the beginning of this member's clock, which an [`Instant`] cannot.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Moment {
    pub(crate) at: Instant,
    /// The rest of its age, if `at` is zero.
    pub(crate) before: Duration,
}

impl Moment {
    pub(crate) fn new(at: Instant) -> Self {
        Self { at, before: Duration::ZERO }
    }

    pub(crate) fn earlier(self, time: Duration) -> Self {
        let clock = self.at.since(Instant::ZERO);
        Self {
            at: Instant::ZERO + clock.saturating_sub(time),
            before: self.before.saturating_add(time.saturating_sub(clock)),
        }
    }
}

/// The state of the permission that [`Task::needs_permit`] demands.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Permit {
    /// Nobody has asked for it yet.
    Missing,
    /// The application was asked.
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
            is_final: false,
            avoid: None,
            permit: Permit::Missing,
            is_from_disk: false,
            missing: Vec::new(),
            holders: Holders::NONE,
            is_unstarted: false,
            submitted_before: Duration::ZERO,
            ended_before: Duration::ZERO,
            is_old_copy: false,
        }
    }

    /// When it came into its state.
    pub(crate) fn changed(&self) -> Moment {
        Moment { at: self.since, before: if self.has_ended() { self.ended_before } else { Duration::ZERO } }
    }

    pub(crate) fn set_changed(&mut self, moment: Moment) {
        self.since = moment.at;
        self.ended_before = moment.before;
    }

    pub(crate) fn set_submitted(&mut self, moment: Moment) {
        self.submitted = moment.at;
        self.submitted_before = moment.before;
    }

    /// The time since the submission. It includes the time for which the task's members were off.
    pub(crate) fn age(&self, now: Instant) -> Duration {
        now.since(self.submitted).saturating_add(self.submitted_before)
    }

    /// The time until the task may start: see [`Extras::set_delay`].
    pub fn delay_left(&self, now: Instant) -> Duration {
        self.extras.delay().saturating_sub(self.age(now))
    }

    /// Whether the task is over.
    pub fn has_ended(&self) -> bool {
        matches!(self.state, State::Ended { .. })
    }

    /// The worker that has the task.
    pub fn worker(&self) -> Option<Identity> {
        if let State::Running(worker) = self.state { Some(worker) } else { None }
    }

    /// How the task ended.
    pub fn outcome(&self) -> Option<Outcome> {
        if let State::Ended { outcome, .. } = self.state { Some(outcome) } else { None }
    }

    /// The last worker, or the member that ended the task.
    pub(crate) fn ended_by(&self) -> Option<NodeId> {
        if let State::Ended { by, .. } = self.state { Some(by) } else { None }
    }

    /// Whether the task may start once more.
    pub(crate) fn has_tries(&self) -> bool {
        self.starts <= u32::from(self.task.retries)
    }

    /// Whether a new owner has to end the task as lost, if an earlier one may have started it.
    pub(crate) fn is_lost_in_doubt(&self) -> bool {
        self.task.retries == 0 && !self.task.needs_permit
    }

    /// Whether somebody has to permit the next start first.
    pub(crate) fn lacks_permit(&self) -> bool {
        self.task.needs_permit && self.permit != Permit::Granted(self.starts.saturating_add(1))
    }

    /// The greater one of two ends counts, at each member alike. `None` if the task has not ended.
    pub(crate) fn end_rank(&self) -> Option<impl Ord + use<>> {
        let State::Ended { outcome, by, result } = &self.state else { return None };
        Some((*outcome != Outcome::Lost, self.is_final, Reverse(*by), Reverse(*outcome as u8), Arc::clone(result)))
    }

    fn result_len(&self) -> usize {
        if let State::Ended { result, .. } = &self.state { result.len() } else { 0 }
    }

    /// Memory that the record takes, in bytes.
    pub(crate) fn size(&self) -> usize {
        OVERHEAD + self.extras.as_bytes().len() + charge(self.task.payload.len()) + charge(self.result_len())
    }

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
        for invalid in ["", "two words", "a,b", "\u{1b}[2J", "é", &"x".repeat(33)] {
            assert_eq!(invalid.parse::<Skill>(), Err(InvalidSkill), "{invalid:?}");
        }
    }

    #[test]
    fn an_id_shows_the_start_of_its_origin() {
        let origin = Identity::new(NodeId::from_bytes([0xab; 16]), 7);
        assert_eq!(TaskId { origin, number: 42 }.to_string(), "abababab.7.t42");
    }
}
