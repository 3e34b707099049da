//! Direct messages that are ready for the transport. The stream lane serves receivers round-robin, so that a backlog
//! for one member does not delay the others.

use gossip_collections::BTreeMap;

use super::{DirectId, Intent};
use crate::identity::NodeId;
use crate::lane::Lane;
use crate::protocol::{Intents, MAX_FRAMES, Target};
use crate::stats::Stats;

/// Identifies a round-robin pass over the receivers. Each pass sends at most one frame per receiver on the stream lane.
pub(super) type Round = u64;

#[derive(Debug)]
pub(super) struct SendQueue<P> {
    datagrams: Intents<P, Intent>,
    frames: BTreeMap<(Round, DirectId), Target<P>>,
    /// Pings on the stream lane, which are sent before any frames. There is at most one per receiver.
    pings: BTreeMap<NodeId, Target<P>>,
    /// The round of the most recently sent frame.
    round: Round,
    max_per_lane: usize,
}

impl<P> SendQueue<P> {
    pub(super) fn new(max_per_lane: usize) -> Self {
        Self {
            datagrams: Intents::new(max_per_lane),
            frames: BTreeMap::new(),
            pings: BTreeMap::new(),
            round: 0,
            max_per_lane,
        }
    }

    /// Queues a message, or returns false if the queue is full. `last_round` is the round of the receiver's previous
    /// frame.
    pub(super) fn push(
        &mut self,
        stats: &mut Stats,
        target: Target<P>,
        id: DirectId,
        is_urgent: bool,
        last_round: &mut Round,
    ) -> bool {
        match target.lane {
            Lane::Datagram if self.datagrams.is_full(Lane::Datagram) => return false,
            Lane::Datagram => {
                self.datagrams.push(stats, target, Intent::Message { to: id.to, sequence: id.sequence, is_urgent });
            }
            Lane::Stream => {
                let round = self.round.max(*last_round) + 1;
                if round > self.round + MAX_FRAMES as Round || self.frames.len() >= self.max_per_lane {
                    return false;
                }
                *last_round = round;
                self.frames.insert((round, id), target);
            }
        }
        true
    }

    pub(super) fn push_ping(&mut self, to: NodeId, target: Target<P>) {
        if self.pings.len() < self.max_per_lane {
            self.pings.insert(to, Target { lane: Lane::Stream, ..target });
        }
    }

    pub(super) fn pop(&mut self, lane: Lane) -> Option<(Target<P>, Intent)> {
        if lane == Lane::Datagram {
            return self.datagrams.pop(lane);
        }
        let pinged = self.pings.iter().next().map(|(to, _)| *to);
        if let Some(to) = pinged {
            return Some((self.pings.remove(&to)?, Intent::Ping(to)));
        }
        let (&(round, id), _) = self.frames.iter().next()?;
        let target = self.frames.remove(&(round, id))?;
        self.round = round;
        Some((target, Intent::Message { to: id.to, sequence: id.sequence, is_urgent: false }))
    }

    pub(super) fn is_empty(&self) -> bool {
        self.datagrams.is_empty() && self.frames.is_empty() && self.pings.is_empty()
    }
}
