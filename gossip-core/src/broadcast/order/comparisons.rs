//! Records when this node last compared its history with a peer's.
//!
//! The passage of time does not show that a message is lost. A node may be cut off, its packets may be dropped, or its
//! event loop may be slow. Only comparisons that fail to supply the message are evidence that the peers lack it.

use core::time::Duration;

use crate::time::Instant;

/// Number of comparisons after which a message that is still missing counts as lost. One is not enough, because the
/// peer may be lagging too, and the pull request or its response may be dropped.
const CONCLUSIVE: usize = 4;

/// The times of the most recent comparisons, oldest first.
#[derive(Debug, Default)]
pub(super) struct Comparisons([Instant; CONCLUSIVE]);

impl Comparisons {
    /// Records a comparison, unless it follows the previous one by less than `spacing`. The packets that queue up during
    /// a stall thus count only once.
    pub(super) fn record(&mut self, now: Instant, spacing: Duration) {
        if now >= self.0[CONCLUSIVE - 1] + spacing {
            self.0.rotate_left(1);
            self.0[CONCLUSIVE - 1] = now;
        }
    }

    /// Whether there have been enough comparisons after `since`.
    pub(super) fn are_conclusive_after(&self, since: Instant) -> bool {
        self.0[0] > since
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_burst_of_comparisons_counts_once() {
        let spacing = Duration::from_millis(400);
        let start = Instant::ZERO + Duration::from_secs(10);
        for (interval, is_conclusive) in [(Duration::from_millis(1), false), (spacing, true)] {
            let mut comparisons = Comparisons::default();
            (1..=10).for_each(|count| comparisons.record(start + interval * count, spacing));
            assert_eq!(comparisons.are_conclusive_after(start), is_conclusive);
        }
    }
}
