//! Opinions of other members, and their trimmed median.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use gossip_core::NodeId;

use super::Score;
use super::experience::{Dated, Experience, Subject};

/// Maximum share of all opinions in a score.
const MAX_SHARE: f64 = 0.3;
/// Weight of a member that has just arrived.
const NEWCOMER: f64 = 0.1;
/// Seconds after which a newcomer has the full weight.
const SETTLED: f64 = 600.0;
/// Evidence that gives an opinion without verdicts its full weight: twelve tasks that were done.
const FULL_MASS: f64 = 3.0;
/// Opinions with verdicts replace the others once they have this weight together.
const RATED_WEIGHT: f64 = 0.25;

/// A member that has published opinions. Times are seconds on this member's clock.
#[derive(Debug)]
pub(super) struct Author {
    pub(super) entries: BTreeMap<Subject, Dated>,
    /// When this member met the author.
    pub(super) met: f64,
    /// When this member met the cluster.
    pub(super) joined: f64,
    /// Whether the author has left or is down.
    pub(super) is_gone: bool,
}

impl Author {
    /// Members that were there before this one are no newcomers, however short it has known them.
    pub(super) fn seniority(&self, now: f64) -> f64 {
        ((now - self.met + 1.0) / (now - self.joined + 1.0).clamp(1.0, SETTLED)).clamp(NEWCOMER, 1.0)
    }
}

/// The opinion of one member on a worker.
#[derive(Clone, Copy, Debug, PartialEq)]
#[non_exhaustive]
pub struct Opinion {
    /// The member.
    pub author: NodeId,
    /// The worker's score by that member's experience, from 0 to 1.
    pub score: f64,
    /// The weight of the opinion, up to 1.
    pub weight: f64,
    /// Whether it rests on verdicts.
    pub is_rated: bool,
    /// Whether its author has left or is down.
    pub is_of_gone: bool,
}

impl Opinion {
    /// `None` if the opinion has no weight.
    pub(super) fn new(author: NodeId, is_of_gone: bool, standing: f64, experience: Experience) -> Option<Self> {
        let rated = experience.verdicts().mass();
        let is_rated = rated > 0.0;
        let (score, certainty) = if is_rated {
            (experience.verdicts().mean(), rated)
        } else {
            (experience.mean(), experience.mass() / FULL_MASS)
        };
        Some(Self { author, score, weight: standing * certainty.min(1.0), is_rated, is_of_gone })
            .filter(|it| it.weight > 0.0)
    }
}

/// The opinions that count, lowest first. Members that never check a result cannot outvote those that do.
///
/// Members that are gone count with their strongest warning alone, and only as far as live members with verdicts have
/// less than one voice together. So a machine gains no voice by joining again and again.
pub(super) fn select(mut opinions: Vec<Opinion>) -> Vec<Opinion> {
    let praise = |opinion: &&Opinion| opinion.weight * (opinion.score - Score::NEUTRAL);
    let of_gone = opinions.iter().filter(|opinion| opinion.is_of_gone && opinion.is_rated);
    let legacy = of_gone.min_by(|one, other| praise(one).total_cmp(&praise(other))).copied();
    opinions.retain(|opinion| !opinion.is_of_gone);

    let room = 1.0 - weight(opinions.iter().filter(|opinion| opinion.is_rated));
    opinions.extend(legacy.filter(|_| room > 0.0).map(|it| Opinion { weight: it.weight.min(room), ..it }));
    if weight(opinions.iter().filter(|opinion| opinion.is_rated)) >= RATED_WEIGHT {
        opinions.retain(|opinion| opinion.is_rated);
    }
    opinions.sort_by(|one, other| one.score.total_cmp(&other.score));
    opinions
}

fn weight<'a>(opinions: impl IntoIterator<Item = &'a Opinion>) -> f64 {
    opinions.into_iter().map(|opinion| opinion.weight).sum()
}

/// All opinions on a worker together.
#[derive(Debug)]
pub(super) struct Consensus {
    pub(super) median: f64,
    /// The share of the median in the score.
    pub(super) weight: f64,
    pub(super) count: usize,
    pub(super) is_rated: bool,
}

impl Consensus {
    /// Drops the lowest and the highest fifth of the opinions, and takes the weighted median of the rest.
    pub(super) fn of(opinions: Vec<Opinion>) -> Option<Self> {
        let opinions = select(opinions);
        let count = opinions.len();
        let kept = &opinions[count / 5..count - count / 5];
        let total = weight(kept);
        // From below and from above, so that two equal sides meet in the middle.
        let median = (middle(kept.iter(), total)? + middle(kept.iter().rev(), total)?) / 2.0;
        let is_rated = opinions.iter().all(|opinion| opinion.is_rated);
        Some(Self { median, weight: MAX_SHARE * total.min(1.0), count, is_rated })
    }
}

/// The score of the opinion with which half of the total weight is reached.
fn middle<'a>(mut opinions: impl Iterator<Item = &'a Opinion>, total: f64) -> Option<f64> {
    let mut sum = 0.0;
    let found = opinions.find(|opinion| {
        sum += opinion.weight;
        sum >= total / 2.0
    });
    found.map(|opinion| opinion.score)
}
