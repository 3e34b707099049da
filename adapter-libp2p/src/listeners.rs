//! Lets a new listener dial first. The relay client gives its listener up if it finds another dial to the relay running.

use std::time::{Duration, Instant};

use libp2p_core::transport::ListenerId;
use libp2p_swarm::FromSwarm;

/// Maximum time for which gossip waits for a new listener.
const HEAD_START: Duration = Duration::from_millis(100);

/// The listeners that have no address yet.
#[derive(Default)]
pub(crate) struct NewListeners {
    pending: Vec<ListenerId>,
    until: Option<Instant>,
}

impl NewListeners {
    pub(crate) fn on_swarm_event(&mut self, event: &FromSwarm<'_>) {
        match event {
            FromSwarm::NewListener(new) => self.pending.push(new.listener_id),
            FromSwarm::NewListenAddr(new) => self.pending.retain(|id| *id != new.listener_id),
            _ => {}
        }
    }

    /// The time until which gossip must not dial. It counts from the first poll of the swarm.
    pub(crate) fn hold_until(&mut self, now: Instant) -> Option<Instant> {
        if self.pending.is_empty() || *self.until.get_or_insert(now + HEAD_START) <= now {
            *self = Self::default();
        }
        self.until
    }
}
