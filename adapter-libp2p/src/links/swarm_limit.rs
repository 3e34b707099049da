//! The limit of `connection_limits`, which gossip shares with peers outside the cluster.
//!
//! The limit becomes known when the swarm denies a connection. Gossip evicts its own connections to stay below it, but
//! never for an outsider. It also reserves some slots, because outsiders would otherwise take each one that it frees.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use crate::limits::Limit;
use crate::peer::Libp2pPeer;

/// Time for which a limit is enforced. The application may raise it.
const LIFETIME: Duration = Duration::from_secs(600);
/// Slots stay reserved for longer, so that gossip finds the limit again before outsiders have taken them.
const RESERVATION_LIFETIME: Duration = Duration::from_secs(660);
/// Maximum number of reserved slots. A cluster of any size works with this many connections.
const MAX_RESERVED: usize = 12;
/// The limit divided by this number is never reserved.
const OUTSIDER_DIVISOR: usize = 4;
/// Number of probe intervals for which a slot is kept free for a denied peer. It covers the presets' dial backoff.
const SPARE_INTERVALS: u32 = 5;
/// If most denied peers are probably outsiders, a slot is freed only this often, so that a newcomer can still join.
const TRIAL_INTERVAL: Duration = Duration::from_secs(30);
/// Maximum number of remembered strangers.
const MAX_STRANGERS: usize = 1024;

/// The peer of a connection that the swarm has denied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Denied {
    Outsider,
    /// A peer that has another connection.
    Connected,
    Member,
    /// A peer that may want to join, or may not run gossip at all.
    Unknown,
}

#[derive(Default)]
pub(super) struct SwarmLimit {
    /// The last limit that denied a connection, and when it did.
    known: Option<(Limit, Instant)>,
    /// The limit that gossip keeps to, and when it expires.
    enforced: Option<(usize, Instant)>,
    spare_until: Option<Instant>,
    trial_at: Option<Instant>,
    /// Peers that have taken a reserved slot without running gossip, and when they are forgotten.
    strangers: HashMap<Libp2pPeer, Instant>,
}

impl SwarmLimit {
    /// Handles a denial. `unknown` is the number of connections from peers that are admitted, but have sent nothing.
    pub(super) fn handle_denial(
        &mut self,
        now: Instant,
        limit: Limit,
        denied: Denied,
        unknown: usize,
        probe_interval: Duration,
    ) {
        self.known = Some((limit, now));
        let is_probably_outsider = unknown > (limit.max / OUTSIDER_DIVISOR).max(1);
        let spare_time = match denied {
            Denied::Outsider => return,
            Denied::Unknown if is_probably_outsider && !self.start_trial(now) => return,
            Denied::Member | Denied::Unknown => probe_interval * SPARE_INTERVALS,
            Denied::Connected => Duration::ZERO,
        };
        self.enforced = Some((limit.max, now + LIFETIME));
        self.spare_until = self.spare_until.max(Some(now + spare_time));
    }

    pub(super) fn enforced(&self, now: Instant) -> Option<usize> {
        self.enforced.filter(|(_, until)| now < *until).map(|(max, _)| max)
    }

    /// Whether a peer that has just been denied needs a free slot.
    pub(super) fn needs_spare(&self, now: Instant) -> bool {
        self.spare_until.is_some_and(|until| now < until)
    }

    /// Returns the limit, and the number of its slots that outsiders may use if the cluster has `peers` other members.
    pub(super) fn share_of_outsiders(&self, now: Instant, peers: usize) -> Option<(Limit, usize)> {
        let (limit, _) = self.known.filter(|(_, at)| now - *at < RESERVATION_LIFETIME)?;
        let reserved = (peers + 1).min(MAX_RESERVED);
        Some((limit, limit.max.saturating_sub(reserved).max(limit.max / OUTSIDER_DIVISOR)))
    }

    pub(super) fn add_stranger(&mut self, now: Instant, peer: Libp2pPeer) {
        self.strangers.retain(|_, until| now < *until);
        if self.strangers.len() < MAX_STRANGERS {
            self.strangers.insert(peer, now + LIFETIME);
        }
    }

    pub(super) fn is_stranger(&self, now: Instant, peer: &Libp2pPeer) -> bool {
        self.strangers.get(peer).is_some_and(|until| now < *until)
    }

    /// Returns true once unknown peers have been denied for a whole trial interval.
    fn start_trial(&mut self, now: Instant) -> bool {
        self.trial_at.get_or_insert(now + TRIAL_INTERVAL);
        self.trial_at.take_if(|at| *at <= now).is_some()
    }
}
