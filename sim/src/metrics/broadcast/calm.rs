//! `broadcast.calm_s`: time until the network is quiet after the last delivery, write, or change of members or losses.

use gossip_core::Instant;

use super::super::{Cluster, Results};
use crate::trace::Observation;

/// Multiple of the idle traffic that still counts as calm.
const CALM: f64 = 10.0;
/// Number of seconds before the first message that define the idle traffic.
const IDLE: usize = 10;

#[derive(Debug, Default)]
pub(super) struct Calm {
    /// By second: packets of all nodes.
    packets: Vec<u32>,
    first: Option<Instant>,
    last: Option<Instant>,
}

impl Calm {
    pub(super) fn observe(&mut self, at: Instant, seen: &Observation<'_>) {
        match seen {
            Observation::Sent { .. } => {
                let second = second_of(at);
                if self.packets.len() <= second {
                    self.packets.resize(second + 1, 0);
                }
                self.packets[second] += 1;
            }
            Observation::Broadcast { .. } => _ = self.first.get_or_insert(at),
            Observation::Delivered { .. }
            | Observation::Written { .. }
            | Observation::Applied { .. }
            | Observation::Started { .. }
            | Observation::Stopped { .. }
            | Observation::Leaving { .. }
            | Observation::PartitionEnded
            | Observation::LossChanged
            // Members that return, or are found missing, are news that spreads.
            | Observation::Reported { .. } => self.last = Some(at),
            _ => {}
        }
    }

    pub(super) fn finish(&self, end: Instant, cluster: &Cluster, results: &mut Results) {
        let Some((first, last)) = self.first.zip(self.last) else { return };
        let before = &self.packets[..second_of(first).min(self.packets.len())];
        let before = &before[before.len().saturating_sub(IDLE)..];
        let mean = before.iter().map(|packets| f64::from(*packets)).sum::<f64>() / before.len().max(1) as f64;
        // One packet for each node and second always counts as calm.
        let calm = CALM * mean.max(cluster.live() as f64 / CALM);
        let busy = self.packets.iter().rposition(|packets| f64::from(*packets) > calm);
        let quiet_at = busy.map_or(0, |second| second as u64 + 1) * 1_000_000;
        // The last second of a run may be cut short, so a run that is busy right up to it is not calm.
        let is_calm = busy.is_none_or(|second| second + 2 <= second_of(end));
        let after = quiet_at.saturating_sub(last.as_micros()) as f64 / 1e6;
        results.real("broadcast.calm_s", is_calm.then_some(after));
    }
}

fn second_of(at: Instant) -> usize {
    usize::try_from(at.as_micros() / 1_000_000).unwrap_or(usize::MAX)
}
