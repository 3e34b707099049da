//! Worker reputation: trust scores computed from a member's own observations (*experience*) and those that other
//! members publish (*opinions*).

mod experience;
mod opinions;
mod rating;

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use core::time::Duration;

use gossip_core::{Instant, NodeId};

pub use experience::{Experience, Verdict};
use experience::{Subject, TimedExperience, subject};
pub use opinions::Opinion;
use opinions::{Aggregate, Author};
pub use rating::RateError;

/// A worker is avoided if ratings bring its score below this.
const AVOID_BELOW: f64 = 0.45;
/// Maximum number of workers for which a member keeps its own observations.
const MAX_WORKERS: usize = 4096;
/// Maximum number of departed members whose ratings are retained.
const MAX_DEPARTED_AUTHORS: usize = 1024;
/// Opinions decay, so their aggregate is recomputed after this time.
const SUMMARY_TTL: Duration = Duration::from_secs(10);
/// A rating that changes the score by at least this much is published urgently.
const URGENT_CHANGE: f64 = 0.05;

/// A member's trust in another member, and its components.
#[derive(Clone, Copy, Debug, PartialEq)]
#[non_exhaustive]
pub struct Score {
    /// The score, from 0 to 1.
    pub value: f64,
    /// The score from this member's own observations alone, if it has any.
    pub own: Option<f64>,
    /// This member's own observations.
    pub experience: Experience,
    /// The trimmed median of the opinions, if there are any.
    pub others: Option<f64>,
    /// The weight of `others` in the score, at most 0.3.
    pub others_weight: f64,
    /// Number of opinions that count.
    pub opinions: usize,
    /// Whether there is proof that the member has equivocated, in which case the score is 0.
    pub has_lied: bool,
    /// Whether tasks go to other workers while any are available. Only ratings of results affect this.
    pub is_avoided: bool,
    /// Whether the member is avoided only because of other members' ratings.
    pub(crate) is_avoided_only_by_peer_ratings: bool,
    /// The score from ratings alone.
    pub(crate) by_verdicts: f64,
}

impl Score {
    /// The score of a member without any history.
    pub const NEUTRAL: f64 = 0.5;
}

/// One member's trust scores, from [`crate::Tasks::trust`]. The application exchanges opinions between members.
#[derive(Debug)]
pub struct Trust {
    me: NodeId,
    own: BTreeMap<Subject, TimedExperience>,
    authors: BTreeMap<NodeId, Author>,
    equivocators: BTreeSet<NodeId>,
    /// The aggregated opinions on each worker. `summarised_at` is when they were computed, or `None` after a change.
    summary: BTreeMap<Subject, Aggregate>,
    summarised_at: Option<Instant>,
    /// When the oldest unpublished change was made, and whether any such change is urgent.
    unpublished: Option<(Instant, bool)>,
    revision: u64,
}

fn seconds(at: Instant) -> f64 {
    at.as_micros() as f64 / 1e6
}

impl Trust {
    pub(crate) fn new(me: NodeId) -> Self {
        let (own, authors, equivocators, summary) = Default::default();
        Self { me, own, authors, equivocators, summary, summarised_at: None, unpublished: None, revision: 0 }
    }

    /// The score of a member.
    pub fn score(&mut self, now: Instant, member: NodeId) -> Score {
        self.refresh(now);
        self.cached_score(now, member)
    }

    /// Returns the opinions that contribute to a member's score, lowest first.
    pub fn opinions_on(&self, now: Instant, member: NodeId) -> Vec<Opinion> {
        let opinion = |(id, author): (&NodeId, &Author)| {
            Opinion::new(
                *id,
                author.is_gone,
                self.author_weight(now, *id, author),
                author.entries.get(&subject(member))?.decayed(seconds(now)),
            )
        };
        opinions::select(self.authors.iter().filter_map(opinion).collect())
    }

    /// Replaces another member's opinions with new ones, which were published `age` ago. `met` is when this member
    /// first saw the author, and `joined` when it first saw any member.
    pub fn hear(&mut self, now: Instant, author: NodeId, bytes: &[u8], age: Duration, met: Instant, joined: Instant) {
        let entries = experience::decode(bytes, seconds(now) - age.as_secs_f64());
        let entries = entries.filter(|(other, _)| *other != subject(author)).collect();
        self.authors.insert(author, Author { entries, met: seconds(met), joined: seconds(joined), is_gone: false });
        self.invalidate();
    }

    /// Marks an author as left or down until it is [heard](Self::hear) from again. Only its ratings are kept.
    pub fn note_gone(&mut self, now: Instant, id: NodeId) {
        let Some(author) = self.authors.get_mut(&id) else { return };
        author.is_gone = true;
        author.entries.retain(|_, timed| timed.decayed(seconds(now)).verdicts().mass() > 0.0);
        if author.entries.is_empty() {
            self.authors.remove(&id);
        }

        let gone = || self.authors.iter().filter(|(_, author)| author.is_gone);
        if gone().count() > MAX_DEPARTED_AUTHORS {
            let newest = |author: &Author| author.entries.values().map(|timed| timed.at).fold(f64::MIN, f64::max);
            let oldest = gone().min_by(|(_, one), (_, other)| newest(one).total_cmp(&newest(other)));
            oldest.map(|(id, _)| *id).map(|id| self.authors.remove(&id));
        }
        self.invalidate();
    }

    /// Drops the opinions of a member.
    pub fn forget(&mut self, author: NodeId) {
        if self.authors.remove(&author).is_some() {
            self.invalidate();
        }
    }

    /// Restores the opinions that this member published before its restart. Newer observations are kept.
    pub fn restore(&mut self, now: Instant, bytes: &[u8], age: Duration) {
        for (subject, timed) in experience::decode(bytes, seconds(now) - age.as_secs_f64()) {
            if self.own.len() < MAX_WORKERS {
                self.own.entry(subject).or_insert(timed);
            }
        }
        self.invalidate();
    }

    /// Records proof that a member has equivocated. Its score is 0 from now on, and its opinions are ignored. The worst
    /// possible opinion of it is published for members that do not have the proof.
    pub fn convict(&mut self, now: Instant, liar: NodeId) {
        if self.equivocators.insert(liar) {
            self.change(now, liar, |experience| *experience = Experience { bad: f64::MAX, ..Experience::default() });
            self.unpublished = Some((now, true));
            self.invalidate();
        }
    }

    /// Returns the time of the oldest observation that [`Trust::publish`] has not returned yet, and whether publishing
    /// is urgent.
    pub fn unpublished(&self) -> Option<(Instant, bool)> {
        self.unpublished
    }

    /// Encodes the experience of this member as its opinions, in at most `max_len` bytes.
    pub fn publish(&mut self, now: Instant, max_len: usize) -> Vec<u8> {
        self.unpublished = None;
        experience::encode(self.own.iter().map(|(subject, timed)| (*subject, *timed)).collect(), seconds(now), max_len)
    }

    /// Returns a counter that increases whenever a score may have changed.
    pub fn revision(&self) -> u64 {
        self.revision
    }

    /// Aggregates the opinions, unless the cached aggregate is still fresh.
    pub(crate) fn refresh(&mut self, now: Instant) {
        if self.summarised_at.is_some_and(|at| at + SUMMARY_TTL > now) {
            return;
        }
        let mut all: BTreeMap<Subject, Vec<Opinion>> = BTreeMap::new();
        for (id, author) in &self.authors {
            let author_weight = self.author_weight(now, *id, author);
            for (subject, timed) in &author.entries {
                all.entry(*subject).or_default().extend(Opinion::new(
                    *id,
                    author.is_gone,
                    author_weight,
                    timed.decayed(seconds(now)),
                ));
            }
        }
        self.summary = all.into_iter().filter_map(|(subject, all)| Some((subject, Aggregate::of(all)?))).collect();
        self.summarised_at = Some(now);
        self.revision += 1;
    }

    /// The score as of the last [`Self::refresh`].
    pub(crate) fn cached_score(&self, now: Instant, member: NodeId) -> Score {
        let (experience, has_lied) = (self.experience(now, member), self.equivocators.contains(&member));
        let others = self.summary.get(&subject(member));
        let rated = others.filter(|others| others.is_rated);
        let verdicts = experience.verdicts();
        let blend = |own: Experience, others: Option<&Aggregate>| match others {
            _ if has_lied => 0.0,
            Some(others) => own.mean() + others.weight * (others.median - own.mean()),
            None => own.mean(),
        };
        Score {
            value: blend(experience, others),
            own: (experience.mass() > 0.0).then(|| experience.mean()),
            experience,
            others: others.map(|others| others.median),
            others_weight: others.map_or(0.0, |others| others.weight),
            opinions: others.map_or(0, |others| others.count),
            has_lied,
            is_avoided: blend(verdicts, rated) < AVOID_BELOW,
            is_avoided_only_by_peer_ratings: blend(verdicts, None) >= AVOID_BELOW,
            by_verdicts: blend(verdicts, rated),
        }
    }

    /// Records a run's outcome.
    pub(crate) fn add_run(&mut self, now: Instant, worker: NodeId, is_done: bool) {
        self.change(now, worker, |experience| experience.add_run(is_done));
    }

    /// Records a rating of a result, replacing any `earlier` one.
    pub(crate) fn add_verdict(&mut self, now: Instant, worker: NodeId, verdict: Verdict, earlier: Option<Verdict>) {
        let before = self.experience(now, worker).verdicts().mean();
        self.change(now, worker, |experience| {
            earlier.into_iter().for_each(|earlier| experience.undo_verdict(earlier));
            experience.add_verdict(verdict);
        });
        let is_urgent = (self.experience(now, worker).verdicts().mean() - before).abs() >= URGENT_CHANGE;
        self.unpublished = self.unpublished.map(|(since, was_urgent)| (since, was_urgent || is_urgent));
    }

    fn change(&mut self, now: Instant, worker: NodeId, change: impl FnOnce(&mut Experience)) {
        let mut experience = self.experience(now, worker);
        change(&mut experience);
        self.own.insert(subject(worker), TimedExperience::new(experience, seconds(now)));
        if self.own.len() > MAX_WORKERS {
            let oldest = self.own.iter().min_by(|(_, one), (_, other)| one.at.total_cmp(&other.at));
            oldest.map(|(subject, _)| *subject).map(|subject| self.own.remove(&subject));
        }
        // Other members ignore a member's opinion of itself.
        if worker != self.me {
            self.unpublished.get_or_insert((now, false));
        }
        self.revision += 1;
    }

    fn experience(&self, now: Instant, worker: NodeId) -> Experience {
        self.own.get(&subject(worker)).map(|timed| timed.decayed(seconds(now))).unwrap_or_default()
    }

    /// Returns an author's weight, from 0 to 1. It is lower for a new member, and for a worker whose results were
    /// wrong.
    fn author_weight(&self, now: Instant, id: NodeId, author: &Author) -> f64 {
        let honesty = (self.experience(now, id).verdicts().mean() / Score::NEUTRAL).min(1.0);
        if self.equivocators.contains(&id) { 0.0 } else { honesty * author.seniority(seconds(now)) }
    }

    fn invalidate(&mut self) {
        self.summarised_at = None;
        self.revision += 1;
    }
}
