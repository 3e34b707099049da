//! Tracks the deliveries and the bytes sent for each broadcast message.

use gossip_core::Instant;

use super::super::{Cluster, millis};
use super::unwanted::Bystanders;
use crate::scenario::spec::Class;

/// A message. There may be many, so each takes only a few bytes per node.
#[derive(Debug)]
pub(super) struct Round {
    pub(super) sender: usize,
    pub(super) at: Instant,
    pub(super) bytes: usize,
    pub(super) class: Class,
    pub(super) measured: bool,
    /// Number of live nodes when it was sent.
    pub(super) live: usize,
    pub(super) payload_bytes: u64,
    /// Payload that was sent before the last delivery.
    pub(super) payload_bytes_to_last: u64,
    /// Time at which payload was last sent, and the payload bytes sent before that time.
    paid: (Instant, u64),
    /// Payload that was sent before the last partition ended.
    pub(super) payload_bytes_apart: u64,
    /// Nodes that do not want the message.
    pub(super) bystanders: Bystanders,
    /// By node: its first delivery.
    arrivals: Vec<Arrival>,
}

#[derive(Clone, Copy, Debug)]
struct Arrival {
    /// Microseconds since the message was sent, at most 71 minutes, or [`NEVER`].
    after: u32,
    hops: u16,
    /// Number of the node's process that received it last. A new process may receive it again.
    starts: u16,
}

const NEVER: u32 = u32::MAX;

/// The result of a message at the end of the run.
pub(super) struct Outcome {
    pub(super) reach: f64,
    pub(super) reached: usize,
    pub(super) hops: Vec<u16>,
    /// Delays of all arrivals in milliseconds, ascending.
    delays: Vec<f64>,
    pub(super) due: usize,
}

impl Round {
    pub(super) fn new(
        at: Instant,
        sender: usize,
        bytes: usize,
        class: Class,
        measured: bool,
        cluster: &Cluster,
    ) -> Self {
        let arrivals = vec![Arrival { after: NEVER, hops: 0, starts: 0 }; cluster.len()];
        Self {
            sender,
            at,
            bytes,
            class,
            measured,
            live: cluster.live(),
            payload_bytes: 0,
            payload_bytes_to_last: 0,
            paid: (at, 0),
            payload_bytes_apart: 0,
            bystanders: Bystanders::default(),
            arrivals,
        }
    }

    /// Counts payload bytes of the message that a node sends.
    pub(super) fn pay(&mut self, at: Instant, bytes: usize) {
        if at > self.paid.0 {
            self.paid = (at, self.payload_bytes);
        }
        self.payload_bytes += bytes as u64;
    }

    /// Time at which payload of the message was last sent.
    pub(super) fn last_paid(&self) -> Instant {
        self.paid.0
    }

    /// Records a delivery to a node's application. Returns whether it was a duplicate.
    pub(super) fn deliver(&mut self, at: Instant, node: usize, hops: u32, starts: usize) -> bool {
        let starts = u16::try_from(starts).unwrap_or(u16::MAX);
        let arrival = &mut self.arrivals[node];
        if arrival.after == NEVER {
            // The sender has the message already.
            if node == self.sender {
                return true;
            }
            let after = u32::try_from(at.since(self.at).as_micros()).unwrap_or(NEVER).min(NEVER - 1);
            self.payload_bytes_to_last = if at > self.paid.0 { self.payload_bytes } else { self.paid.1 };
            *arrival = Arrival { after, hops: u16::try_from(hops).unwrap_or(u16::MAX), starts };
            return false;
        }
        std::mem::replace(&mut arrival.starts, starts) == starts
    }

    /// Whether the message is due to a node: one that wants it and is live from then to the end, except its sender.
    pub(super) fn is_due(&self, node: usize, cluster: &Cluster) -> bool {
        node != self.sender && !self.bystanders.contains(node) && cluster.live_since(node, self.at)
    }

    /// Number of nodes that miss the message although it is due there. 0 if it was lost with its sender.
    pub(super) fn missed(&self, cluster: &Cluster) -> u64 {
        let has_it = |node: usize| self.arrival(node).is_some() && cluster.live_since(node, self.at);
        if !cluster.live_since(self.sender, self.at) && !(0..self.arrivals.len()).any(has_it) {
            return 0;
        }
        let missed = |node: &usize| self.is_due(*node, cluster) && self.arrival(*node).is_none();
        (0..self.arrivals.len()).filter(missed).count() as u64
    }

    /// Time of its arrival at a node.
    pub(super) fn arrival(&self, node: usize) -> Option<Instant> {
        let after = self.arrivals[node].after;
        (after != NEVER).then(|| Instant::from_micros(self.at.as_micros() + u64::from(after)))
    }

    /// Time of its last delivery.
    pub(super) fn last(&self) -> Option<Instant> {
        let arrivals = (0..self.arrivals.len()).filter_map(|node| self.arrival(node));
        arrivals.max()
    }

    /// Time at which it had arrived at all nodes where it is due. `None` if it never has.
    pub(super) fn ends(&self, cluster: &Cluster) -> Option<Instant> {
        let due = (0..self.arrivals.len()).filter(|node| self.is_due(*node, cluster));
        due.map(|node| self.arrival(node)).try_fold(self.at, |end, arrival| Some(end.max(arrival?)))
    }

    pub(super) fn outcome(&self, cluster: &Cluster) -> Outcome {
        let due = (0..self.arrivals.len()).filter(|node| self.is_due(*node, cluster)).collect::<Vec<_>>();
        let arrived = due.iter().filter_map(|node| self.arrival(*node));
        let mut delays = arrived.map(|at| millis(self.at, at)).collect::<Vec<_>>();
        delays.sort_by(f64::total_cmp);
        let (due, reached) = (due.len(), delays.len());
        let reach = if due == 0 { 1.0 } else { reached as f64 / due as f64 };
        let hops = self.arrivals.iter().filter(|arrival| arrival.after != NEVER).map(|arrival| arrival.hops).collect();
        Outcome { reach, reached, hops, delays, due }
    }
}

impl Outcome {
    /// Milliseconds until this percentage of the nodes had the message.
    pub(super) fn reached_at(&self, percent: usize) -> Option<f64> {
        match (self.due * percent).div_ceil(100) {
            0 => Some(0.0),
            needed => self.delays.get(needed - 1).copied(),
        }
    }
}
