//! Gives a new listener time to dial first. The relay client abandons its listener if another dial to the relay is in
//! progress.

use std::time::{Duration, Instant};

use libp2p_core::transport::ListenerId;
use libp2p_swarm::FromSwarm;

/// Number of steps for which gossip waits for a new listener. A process stall consumes only one step, so the swarm is
/// always polled often enough for the listener to dial.
const HEAD_START_STEPS: u8 = 10;
const STEP: Duration = Duration::from_millis(10);

/// The listeners that have no address yet.
#[derive(Default)]
pub(crate) struct NewListeners {
    pending: Vec<ListenerId>,
    until: Option<Instant>,
    steps: u8,
}

impl NewListeners {
    pub(crate) fn on_swarm_event(&mut self, event: &FromSwarm<'_>) {
        match event {
            FromSwarm::NewListener(new) => self.pending.push(new.listener_id),
            FromSwarm::NewListenAddr(new) => self.pending.retain(|id| *id != new.listener_id),
            _ => {}
        }
    }

    /// Returns the time until which gossip must not dial, counted from the first poll of the swarm.
    pub(crate) fn hold_until(&mut self, now: Instant) -> Option<Instant> {
        if self.until.is_none_or(|until| until <= now) {
            self.until = Some(now + STEP);
            self.steps += 1;
        }
        if self.pending.is_empty() || self.steps > HEAD_START_STEPS {
            *self = Self::default();
        }
        self.until
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stall_does_not_use_up_the_head_start() {
        let mut listeners = NewListeners { pending: vec![ListenerId::next()], ..NewListeners::default() };
        let start = Instant::now();
        let held = (0..100).map_while(|second| listeners.hold_until(start + Duration::from_secs(second)));
        assert_eq!(held.count(), usize::from(HEAD_START_STEPS));
    }
}
