//! The past of the state: the last decisions, the copy for late members, and the checkpoints that shorten the log.
//!
//! Each copy of the whole state is paid for by decisions of about the same length. Only a committee that tolerates liars
//! and is not extended copies its state each 64 heights, as version 0.1.1 expects. That state has a low limit.

use std::collections::VecDeque;

use gossip_core::Instant;

use crate::committee::Committee;
use crate::decision::Decision;
use crate::machine::Machine;
use crate::record::Record;
use crate::signing::Faults;
use crate::transfer::Outgoing;

/// Number of decisions that are always kept for members that are late.
const RECENT: usize = 128;
/// Maximum length of more decisions that a seat keeps, if the state is longer than they are.
const RECENT_BYTES: usize = 32 << 20;
/// Memory that a decision takes besides its batch.
const OVERHEAD: usize = 256;
/// Minimum number of decisions between two checkpoints.
const MIN_LOGGED: u64 = 128;

/// The last decisions, the oldest first.
#[derive(Debug, Default)]
pub(crate) struct Recent {
    pub(crate) decisions: VecDeque<Decision>,
    bytes: usize,
}

impl<M: Machine> Committee<M> {
    /// Keeps the decision that was just applied, and forgets those that no member is likely to need.
    pub(crate) fn remember(&mut self, decision: Decision) {
        let (Some(state), recent) = (&self.state, &mut self.recent) else { return };
        recent.bytes += decision.value.bytes().len() + OVERHEAD;
        recent.decisions.push_back(decision);
        let cheap = if self.born.is_some() { state.machine.size().min(RECENT_BYTES) } else { 0 };
        // A member that receives the state goes on with the decisions after it.
        let needed = self.outgoing.as_ref().filter(|outgoing| {
            state.faults == Faults::Lies && self.born.is_some() || recent.bytes <= outgoing.len() + RECENT_BYTES
        });
        let needed = needed.map_or(0, |outgoing| state.now.height.saturating_sub(outgoing.height) as usize);
        while recent.decisions.len() > RECENT.max(needed) && recent.bytes > cheap {
            recent.bytes -= recent.decisions.pop_front().map_or(0, |old| old.value.bytes().len() + OVERHEAD);
        }
    }

    /// Logs the decision that was just applied, or the whole state once the log is longer than it.
    pub(crate) fn log(&mut self, decision: &Decision) {
        let Some(state) = self.state.as_ref().filter(|_| self.born.is_some()) else { return };
        let (first, rest) = self.journal.lengths();
        // Seats take turns, so that the others decide while one writes.
        let turn = self.place().map_or(0, |place| usize::from(place.0));
        let is_long =
            rest >= first + first / state.seats.len() * turn && state.now.height >= self.checkpointed + MIN_LOGGED;
        let (may_lie, is_common) = (state.faults == Faults::Lies, state.is_common());
        let has_changed = state.changed == state.now.height;
        if is_long && (is_common || !may_lie) {
            return self.checkpoint();
        }
        if may_lie && is_common {
            self.copy_state();
        }
        let record = Record::Decided(decision.clone());
        // The logs of a quorum hold the votes, from which it would decide the same again. But former seats may go away.
        if has_changed { self.journal.append(&record) } else { self.journal.append_lazily(&record) }
    }

    /// Makes the present state the one that this member hands out and vouches for.
    pub(crate) fn copy_state(&mut self) {
        // The old copy goes first, so that there are never two.
        self.outgoing = None;
        self.outgoing =
            self.state.as_ref().map(|state| Outgoing::new(state.now.height, state.to_bytes(), state.faults));
    }

    /// Replaces the log by the state.
    fn checkpoint(&mut self) {
        let (Some(born), Some(known)) = (self.born, &self.state) else { return };
        self.checkpointed = known.now.height;
        self.journal.replace(&Record::Checkpoint { born, state: known.to_bytes() });
        if known.faults == Faults::Lies {
            self.copy_state();
        }
    }

    /// Begins the log with the present state.
    pub(crate) fn begin_log(&mut self, now: Instant) {
        self.is_dormant = false;
        self.checkpoint();
        self.begin_height();
        self.beat_at = now;
    }
}
