//! Tracks an overdue write to the consensus log, and the heights that other seats have confirmed in the meantime.

use std::collections::BTreeMap;

use gossip_core::{Instant, NodeId};

/// The state of an overdue write. It is reset when the write succeeds.
#[derive(Debug, Default)]
pub(crate) struct Stall {
    /// When to poll the seats for decisions next. `None` unless the write is overdue.
    pub(super) poll_at: Option<Instant>,
    /// Whether the write has failed or hung, in which case the member stops voting.
    pub(super) has_failed: bool,
    /// The last height that each seat reported as decided.
    decided: BTreeMap<NodeId, u64>,
}

impl Stall {
    pub(crate) fn is_active(&self) -> bool {
        self.poll_at.is_some()
    }

    pub(crate) fn has_failed(&self) -> bool {
        self.has_failed
    }

    pub(crate) fn fail(&mut self, now: Instant) {
        self.has_failed = true;
        self.poll_at.get_or_insert(now);
    }

    pub(crate) fn forget_reports(&mut self) {
        self.decided.clear();
    }

    /// Records a member's last decided height. Only reports from `seats` are kept.
    pub(super) fn record_report(&mut self, from: NodeId, height: u64, seats: &[NodeId]) {
        self.decided.insert(from, height);
        self.decided.retain(|id, _| seats.contains(id));
    }

    /// The highest height that this number of seats has decided.
    pub(super) fn confirmed_height(&self, honest_threshold: usize) -> Option<u64> {
        let mut heights: Vec<u64> = self.decided.values().copied().collect();
        heights.sort_unstable();
        heights.into_iter().nth_back(honest_threshold.saturating_sub(1))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn neither_a_liar_nor_a_member_without_a_seat_confirms_a_height() {
        let [liar, honest, outsider] = ["a", "b", "c"].map(NodeId::from_name);
        let mut stall = Stall::default();
        stall.record_report(liar, 99, &[liar, honest]);
        stall.record_report(outsider, 99, &[liar, honest]);
        assert_eq!(stall.confirmed_height(2), None);
        stall.record_report(honest, 7, &[liar, honest]);
        assert_eq!(stall.confirmed_height(2), Some(7));
    }
}
