//! Tracks workers that do not acknowledge messages. The owner probes them until they respond.

use alloc::vec::Vec;
use core::time::Duration;

use gossip_core::{Instant, NodeId};

use crate::links::outbox::Sent;
use crate::tasks::Tasks;
use crate::wire::Message;

/// Interval of probes to an unreachable worker.
const PROBE_INTERVAL: Duration = Duration::from_secs(5);

impl Tasks {
    /// Whether a worker has a [`Trouble::UnreachableWorker`](crate::Trouble::UnreachableWorker).
    pub fn is_unreachable(&self, worker: NodeId) -> bool {
        self.owner.unreachable.contains_key(&worker)
    }

    /// Records that a message to a worker was not delivered.
    pub(crate) fn mark_unreachable(&mut self, worker: NodeId) {
        if self.cluster.is_live(worker) {
            self.owner.unreachable.entry(worker).or_insert(self.now);
            self.owner.next_probe_at.get_or_insert(self.now + PROBE_INTERVAL);
        }
    }

    /// Probes the unreachable workers when the timer expires.
    pub(crate) fn probe_workers(&mut self) {
        let now = self.now;
        if self.owner.next_probe_at.take_if(|at| *at <= now).is_none() {
            return;
        }
        self.owner.unreachable.retain(|worker, _| self.cluster.advert(*worker).is_some());
        self.owner.next_probe_at = (!self.owner.unreachable.is_empty()).then_some(now + PROBE_INTERVAL);
        for worker in self.owner.unreachable.keys().copied().collect::<Vec<_>>() {
            self.queue_message(worker, &Message::Hello { asks: true }, Sent::FireAndForget);
        }
    }

    /// Returns the unreachable workers, and since when each has been unreachable.
    pub(crate) fn unreachable_workers(&self) -> impl Iterator<Item = (NodeId, Instant)> + '_ {
        let workers = self.owner.unreachable.iter().filter(|(worker, _)| self.cluster.advert(**worker).is_some());
        workers.map(|(worker, since)| (*worker, *since))
    }
}
