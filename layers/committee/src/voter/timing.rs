//! Measures how long rounds of consensus and disk syncs take, to lengthen the timeouts on slow machines and links.
//!
//! A round whose timeout is shorter than those delays never succeeds.

use std::time::Duration;

/// Number of fsyncs that a seat may have to wait for before a proposal is sent.
const SYNCS_PER_PROPOSAL: u32 = 3;
/// The part of any delay that the usual timeouts cover.
const DELAY_COVERED_BY_TIMEOUTS: Duration = Duration::from_millis(100);
/// Upper limit of a measured round. It is low, because a faulty proposer can make rounds slow on purpose.
const MAX_ROUND_SAMPLE: Duration = Duration::from_secs(2);
/// Upper limit of a measured disk sync.
const MAX_SYNC_SAMPLE: Duration = Duration::from_secs(5);
/// Upper limit of the measured wait for a proposal. It is low, because a faulty leader can be late on purpose.
const MAX_PROPOSAL_SAMPLE: Duration = Duration::from_millis(500);

/// The last two measurements. Using the shorter one ignores a single stall, and reflects a recovery immediately.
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
pub(super) struct Timing {
    rounds: Samples,
    syncs: Samples,
    /// The latency of the leader's proposals, as a proxy for its fsync latency. It rises immediately, and halves with
    /// each faster proposal.
    proposal_delay: Duration,
}

impl Timing {
    /// Records the duration of a round that ended in a decision.
    pub(super) fn on_round_decided(&mut self, time: Duration) {
        self.rounds.add(time.min(MAX_ROUND_SAMPLE));
    }

    pub(super) fn on_log_synced(&mut self, time: Duration) {
        self.syncs.add(time.min(MAX_SYNC_SAMPLE));
    }

    /// Records the time from the start of a height to the leader's proposal, which may have come too late.
    pub(super) fn on_proposal(&mut self, delay: Duration) {
        self.proposal_delay = delay.min(MAX_PROPOSAL_SAMPLE).max(self.proposal_delay / 2);
    }

    /// How much longer than usual a proposal may take.
    ///
    /// A seat with a fast disk learns of a slow leader only by its late proposals. Without them it would vote nil in
    /// each first round, and measure only the fast rounds that follow.
    pub(super) fn proposal_margin(&self) -> Duration {
        (SYNCS_PER_PROPOSAL * self.proposal_delay.max(self.syncs.estimate())).saturating_sub(DELAY_COVERED_BY_TIMEOUTS)
    }

    /// The time by which rounds take longer than the usual timeouts allow for.
    pub(super) fn timeout_margin(&self) -> Duration {
        self.rounds.estimate().max(SYNCS_PER_PROPOSAL * self.syncs.estimate()).saturating_sub(DELAY_COVERED_BY_TIMEOUTS)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_lasting_delay_lengthens_the_timeouts() {
        let mut timing = Timing::default();
        let allowances = [5, 60_000, 5, 500, 500, 5].map(|millis| {
            timing.on_log_synced(Duration::from_millis(millis));
            timing.timeout_margin().as_millis()
        });
        assert_eq!(allowances, [0, 0, 0, 0, 1400, 0]);
    }

    #[test]
    fn a_late_proposal_lengthens_the_wait_for_the_next_ones() {
        let mut timing = Timing::default();
        let margins = [5, 60_000, 5, 5, 5, 5].map(|millis| {
            timing.on_proposal(Duration::from_millis(millis));
            timing.proposal_margin().as_millis()
        });
        assert_eq!(margins, [0, 1400, 650, 275, 87, 0]);
        assert_eq!(timing.timeout_margin(), Duration::ZERO);
    }
}
