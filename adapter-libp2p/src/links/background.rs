//! Dials that may hang until the transport's timeout: lookups of contacts, and retries of unreachable peers.
//!
//! If the swarm limits its pending dials, these take turns, and leave one slot for dials to live members.

use std::collections::{HashSet, VecDeque};
use std::time::Instant;

use libp2p_swarm::ConnectionId;
use libp2p_swarm::dial_opts::DialOpts;

#[derive(Default)]
pub(super) struct BackgroundDials {
    queue: VecDeque<DialOpts>,
    running: HashSet<ConnectionId>,
    /// The limit at which the swarm last denied a dial.
    swarm_limit: Option<usize>,
    paused_until: Option<Instant>,
}

impl BackgroundDials {
    pub(super) fn push(&mut self, opts: DialOpts) {
        self.queue.push_back(opts);
    }

    /// Removes a dial that has not started. Returns whether there was one.
    pub(super) fn cancel(&mut self, id: ConnectionId) -> bool {
        let place = self.queue.iter().position(|opts| opts.connection_id() == id);
        place.and_then(|place| self.queue.remove(place)).is_some()
    }

    /// Records the swarm's limit. The pause prevents a busy loop while other dials fill all slots.
    pub(super) fn handle_denial(&mut self, limit: usize, pause_until: Instant) {
        self.swarm_limit = Some(limit);
        self.paused_until = Some(pause_until);
    }

    pub(super) fn handle_ended(&mut self, id: ConnectionId) {
        self.running.remove(&id);
    }

    pub(super) fn poll_dial(&mut self, now: Instant) -> Option<DialOpts> {
        self.paused_until.take_if(|until| *until <= now);
        let slots = self.swarm_limit.map_or(usize::MAX, |limit| limit.saturating_sub(1).max(1));
        if self.paused_until.is_some() || self.running.len() >= slots {
            return None;
        }
        let opts = self.queue.pop_front()?;
        self.running.insert(opts.connection_id());
        Some(opts)
    }

    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        self.paused_until.filter(|_| !self.queue.is_empty())
    }
}
