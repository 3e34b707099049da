//! A member's own observations of a worker's runs and results, and their encoding for sharing with other members.

use alloc::vec::Vec;

use gossip_core::NodeId;
use siphasher::sip::SipHasher13;

/// Seconds over which good outcomes decay to zero.
const GOOD_DECAY_SECS: f64 = 24.0 * 3600.0;
/// Seconds over which bad outcomes decay to zero. It is shorter, so that a repaired worker gets tasks again.
const BAD_DECAY_SECS: f64 = 45.0 * 60.0;
/// Caps on the counts, so that a long good history cannot hide recent bad results.
const MAX: Experience = Experience { done: 12.0, failed: 12.0, good: 15.0, bad: 4.0 };
/// Each outcome multiplies the count of opposite outcomes by this factor.
const OPPOSITE_OUTCOME_DECAY: f64 = 7.0 / 8.0;

/// Format version in the first byte of encoded opinions.
const FORMAT: u8 = 1;
/// Maximum number of workers in the opinions of a member. With a signature they fit in one datagram.
const MAX_ENTRIES: usize = 64;
/// Size of an entry: the worker, four counts in sixteenths, and the age in units of two seconds.
const ENTRY: usize = 8 + 4 + 2;

/// An 8-byte hash of a worker's id.
pub(super) type Subject = [u8; 8];

pub(super) fn subject(id: NodeId) -> Subject {
    SipHasher13::new().hash(id.as_bytes()).to_be_bytes()
}

/// The application's rating of a result.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The result is correct.
    Good,
    /// The result is wrong.
    Bad,
}

/// Recent outcomes of a worker's tasks. The counts decay over time, and newer outcomes displace older ones.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
#[non_exhaustive]
pub struct Experience {
    /// Tasks that succeeded.
    pub done: f64,
    /// Tasks that failed, or disappeared with the worker.
    pub failed: f64,
    /// Results that were rated as correct.
    pub good: f64,
    /// Results that were rated as wrong.
    pub bad: f64,
}

impl Experience {
    pub(super) fn add_run(&mut self, is_done: bool) {
        let (same, other) =
            if is_done { (&mut self.done, &mut self.failed) } else { (&mut self.failed, &mut self.done) };
        (*same, *other) = (*same + 1.0, *other * OPPOSITE_OUTCOME_DECAY);
    }

    /// Adds a rating. Trust is lost faster than it is gained: a wrong result halves the count of good ones.
    pub(super) fn add_verdict(&mut self, verdict: Verdict) {
        match verdict {
            Verdict::Good => (self.good, self.bad) = (self.good + 1.0, self.bad * OPPOSITE_OUTCOME_DECAY),
            Verdict::Bad => (self.bad, self.good) = (self.bad + 1.0, self.good / 2.0),
        }
    }

    pub(super) fn undo_verdict(&mut self, verdict: Verdict) {
        let count = if verdict == Verdict::Good { &mut self.good } else { &mut self.bad };
        *count = (*count - 1.0).max(0.0);
    }

    /// Returns the evidence for and against the worker. A rating weighs more than a run's outcome.
    fn sides(&self) -> (f64, f64) {
        (self.done / 4.0 + self.good, self.failed / 2.0 + self.bad * 4.0)
    }

    pub(super) fn mass(&self) -> f64 {
        self.sides().0 + self.sides().1
    }

    /// The mean of a beta distribution with a uniform prior (Jøsang and Ismail, "The Beta Reputation System", 2002).
    pub(super) fn mean(&self) -> f64 {
        (self.sides().0 + 1.0) / (self.mass() + 2.0)
    }

    /// Returns only the ratings. Run outcomes are weaker evidence, because a failure may be the task's fault and an
    /// unrated result may be wrong.
    pub(super) fn verdicts(self) -> Self {
        Self { done: 0.0, failed: 0.0, ..self }
    }
}

/// Experience with the time at which it was recorded.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct TimedExperience {
    counts: Experience,
    /// Seconds on this member's clock. Negative for a time before the clock started.
    pub(super) at: f64,
}

impl TimedExperience {
    pub(super) fn new(Experience { done, failed, good, bad }: Experience, at: f64) -> Self {
        let (done, failed) = (done.min(MAX.done), failed.min(MAX.failed));
        Self { counts: Experience { done, failed, good: good.min(MAX.good), bad: bad.min(MAX.bad) }, at }
    }

    pub(super) fn decayed(&self, now: f64) -> Experience {
        let [good_left, bad_left] =
            [GOOD_DECAY_SECS, BAD_DECAY_SECS].map(|decay_secs| (1.0 - (now - self.at) / decay_secs).clamp(0.0, 1.0));
        let Experience { done, failed, good, bad } = self.counts;
        Experience { done: done * good_left, failed: failed * bad_left, good: good * good_left, bad: bad * bad_left }
    }
}

/// Encodes as many entries as fit in `max_len` bytes. Bad ratings come first, then the strongest evidence.
pub(super) fn encode(mut entries: Vec<(Subject, TimedExperience)>, now: f64, max_len: usize) -> Vec<u8> {
    let priority = |timed: &TimedExperience| timed.decayed(now).mass() + 100.0 * timed.decayed(now).bad;
    entries.retain(|(_, timed)| priority(timed) > 0.0);
    entries.sort_by(|(_, one), (_, other)| priority(other).total_cmp(&priority(one)));
    let mut bytes = alloc::vec![FORMAT];
    for (subject, TimedExperience { counts, at }) in
        entries.into_iter().take(MAX_ENTRIES.min(max_len.saturating_sub(1) / ENTRY))
    {
        bytes.extend(subject);
        bytes.extend([counts.done, counts.failed, counts.good, counts.bad].map(|count| (count * 16.0 + 0.5) as u8));
        bytes.extend((((now - at) / 2.0) as u16).to_be_bytes());
    }
    bytes
}

/// Decodes opinions published at the time `written`. Any input is accepted: counts are clamped to their limits, and an
/// unknown format has no entries.
pub(super) fn decode(bytes: &[u8], written: f64) -> impl Iterator<Item = (Subject, TimedExperience)> {
    let entries = bytes.strip_prefix(&[FORMAT]).unwrap_or_default().as_chunks::<ENTRY>().0.iter().take(MAX_ENTRIES);
    entries.map(move |entry| {
        let [done, failed, good, bad] = core::array::from_fn(|at| f64::from(entry[8 + at]) / 16.0);
        let age = 2.0 * f64::from(u16::from_be_bytes([entry[12], entry[13]]));
        (
            core::array::from_fn(|at| entry[at]),
            TimedExperience::new(Experience { done, failed, good, bad }, written - age),
        )
    })
}
