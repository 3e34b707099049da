//! The time that disks and links need. A round that gives up sooner than they can deliver never succeeds.

use std::time::Duration;

/// Number of syncs for which a seat may have to wait until a proposal is on its way.
const SYNCS: u32 = 3;
/// The part of any delay that the usual timeouts cover.
const COVERED: Duration = Duration::from_millis(100);
/// Limits of the estimates. A proposer that lies can raise the first one, so it is low.
const LONGEST_ROUND: Duration = Duration::from_secs(2);
const LONGEST_SYNC: Duration = Duration::from_secs(5);

/// The last two measurements. The shorter one counts, so a single stall changes nothing, and a recovery counts at once.
#[derive(Clone, Copy, Debug, Default)]
struct Samples([Duration; 2]);

impl Samples {
    fn add(&mut self, sample: Duration) {
        self.0 = [self.0[1], sample];
    }

    fn estimate(self) -> Duration {
        self.0[0].min(self.0[1])
    }
}

#[derive(Debug, Default)]
pub(super) struct Pace {
    rounds: Samples,
    syncs: Samples,
}

impl Pace {
    /// Notes the time of a round that has decided.
    pub(super) fn note_round(&mut self, time: Duration) {
        self.rounds.add(time.min(LONGEST_ROUND));
    }

    pub(super) fn note_sync(&mut self, time: Duration) {
        self.syncs.add(time.min(LONGEST_SYNC));
    }

    /// The time that is added to each timeout of a round.
    pub(super) fn allowance(&self) -> Duration {
        self.rounds.estimate().max(SYNCS * self.syncs.estimate()).saturating_sub(COVERED)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_lasting_delay_lengthens_the_timeouts() {
        let mut pace = Pace::default();
        let allowances = [5, 60_000, 5, 500, 500, 5].map(|millis| {
            pace.note_sync(Duration::from_millis(millis));
            pace.allowance().as_millis()
        });
        assert_eq!(allowances, [0, 0, 0, 0, 1400, 0]);
    }
}
