//! Aggregates other members' opinions of a worker into a trimmed, weighted median.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use gossip_core::NodeId;

use super::Score;
use super::experience::{Experience, Subject, TimedExperience};

/// Maximum combined weight of all opinions in a score.
const MAX_SHARE: f64 = 0.3;
/// Weight of a member that has just joined.
const NEW_MEMBER_WEIGHT: f64 = 0.1;
/// Seconds after which a new member has full weight.
const FULL_WEIGHT_AGE_SECS: f64 = 600.0;
/// The evidence that gives an opinion without ratings its full weight: twelve successful tasks.
const FULL_MASS: f64 = 3.0;
/// Opinions based on ratings replace the others once their combined weight reaches this.
const RATED_WEIGHT: f64 = 0.25;

/// A member that has published opinions. Times are seconds on this member's clock.
#[derive(Debug)]
pub(super) struct Author {
    pub(super) entries: BTreeMap<Subject, TimedExperience>,
    /// When this member first saw the author.
    pub(super) met: f64,
    /// When this member joined the cluster.
    pub(super) joined: f64,
    /// Whether the author has left or is down.
    pub(super) is_gone: bool,
}

impl Author {
    /// Returns the author's weight by age. Members that joined before this one do not count as new, however briefly it
    /// has known them.
    pub(super) fn seniority(&self, now: f64) -> f64 {
        ((now - self.met + 1.0) / (now - self.joined + 1.0).clamp(1.0, FULL_WEIGHT_AGE_SECS))
            .clamp(NEW_MEMBER_WEIGHT, 1.0)
    }
}

/// One member's opinion of a worker.
#[derive(Clone, Copy, Debug, PartialEq)]
#[non_exhaustive]
pub struct Opinion {
    /// The member.
    pub author: NodeId,
    /// The worker's score according to that member's observations, from 0 to 1.
    pub score: f64,
    /// The weight of the opinion, up to 1.
    pub weight: f64,
    /// Whether it is based on ratings of results.
    pub is_rated: bool,
    /// Whether its author has left or is down.
    pub is_of_gone: bool,
}

impl Opinion {
    /// `None` if the opinion has no weight.
    pub(super) fn new(author: NodeId, is_of_gone: bool, author_weight: f64, experience: Experience) -> Option<Self> {
        let rated = experience.verdicts().mass();
        let is_rated = rated > 0.0;
        let (score, certainty) = if is_rated {
            (experience.verdicts().mean(), rated)
        } else {
            (experience.mean(), experience.mass() / FULL_MASS)
        };
        Some(Self { author, score, weight: author_weight * certainty.min(1.0), is_rated, is_of_gone })
            .filter(|it| it.weight > 0.0)
    }
}

/// Selects the opinions that count, lowest first. Members that never rate a result cannot outvote those that do.
///
/// Of all departed members, only the most negative opinion counts, and only while the live members with ratings have a
/// combined weight below 1. A machine therefore gains no influence by rejoining repeatedly.
pub(super) fn select(mut opinions: Vec<Opinion>) -> Vec<Opinion> {
    let bias = |opinion: &&Opinion| opinion.weight * (opinion.score - Score::NEUTRAL);
    let departed = opinions.iter().filter(|opinion| opinion.is_of_gone && opinion.is_rated);
    let worst_departed = departed.min_by(|one, other| bias(one).total_cmp(&bias(other))).copied();
    opinions.retain(|opinion| !opinion.is_of_gone);

    let spare_weight = 1.0 - weight(opinions.iter().filter(|opinion| opinion.is_rated));
    opinions.extend(
        worst_departed.filter(|_| spare_weight > 0.0).map(|it| Opinion { weight: it.weight.min(spare_weight), ..it }),
    );
    if weight(opinions.iter().filter(|opinion| opinion.is_rated)) >= RATED_WEIGHT {
        opinions.retain(|opinion| opinion.is_rated);
    }
    opinions.sort_by(|one, other| one.score.total_cmp(&other.score));
    opinions
}

fn weight<'a>(opinions: impl IntoIterator<Item = &'a Opinion>) -> f64 {
    opinions.into_iter().map(|opinion| opinion.weight).sum()
}

/// The aggregate of all opinions on a worker.
#[derive(Debug)]
pub(super) struct Aggregate {
    pub(super) median: f64,
    /// The median's weight in the score.
    pub(super) weight: f64,
    pub(super) count: usize,
    pub(super) is_rated: bool,
}

impl Aggregate {
    /// Drops the lowest and the highest fifth of the opinions, and takes the weighted median of the rest.
    pub(super) fn of(opinions: Vec<Opinion>) -> Option<Self> {
        let opinions = select(opinions);
        let count = opinions.len();
        let kept = &opinions[count / 5..count - count / 5];
        let total = weight(kept);
        // Average the lower and upper medians, so that an even split lands in the middle.
        let median = (middle(kept.iter(), total)? + middle(kept.iter().rev(), total)?) / 2.0;
        let is_rated = opinions.iter().all(|opinion| opinion.is_rated);
        Some(Self { median, weight: MAX_SHARE * total.min(1.0), count, is_rated })
    }
}

/// Returns the score of the opinion at which half of the total weight is reached.
fn middle<'a>(mut opinions: impl Iterator<Item = &'a Opinion>, total: f64) -> Option<f64> {
    let mut sum = 0.0;
    let found = opinions.find(|opinion| {
        sum += opinion.weight;
        sum >= total / 2.0
    });
    found.map(|opinion| opinion.score)
}
