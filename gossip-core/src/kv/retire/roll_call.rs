//! Finds members of versions up to 0.1.3, which know neither records nor ledgers.
//!
//! The question is a request for a receipt of [`PROBE`], a writer that does not exist. An older member truthfully says
//! that it has seen no write of it. A newer one claims the first write. A member without a store does not answer.

use alloc::vec::Vec;
use core::time::Duration;

use crate::identity::{Identity, NodeId};
use crate::time::Instant;

pub(in crate::kv) const PROBE: Identity = Identity::new(NodeId::from_bytes([0; 16]), 1);
/// Time for which a member that has stopped is expected back.
pub(super) const RESTART_TIME: Duration = Duration::from_secs(600);
const ROUND_INTERVAL: Duration = Duration::from_millis(500);
const MEMBERS_PER_ROUND: usize = 128;
const TRIES: u8 = 8;

#[derive(Debug, Default)]
pub(in crate::kv) struct RollCall {
    /// The members that have not answered, each with the number of questions to it.
    unanswered: Vec<(NodeId, u8)>,
    /// The time of the next round, while a roll call runs.
    pub(in crate::kv) round_at: Option<Instant>,
    /// The last older member that has answered, and when it did.
    pub(super) older: Option<(NodeId, Instant)>,
    /// The earliest time of the next question outside of a roll call.
    pub(super) ask_at: Instant,
}

impl RollCall {
    pub(super) fn add(&mut self, member: NodeId) {
        self.unanswered.push((member, 0));
    }

    /// Calls `ask`, which returns whether a member is live, for the next members. Returns whether the roll call is over.
    pub(super) fn round(&mut self, now: Instant, mut ask: impl FnMut(NodeId) -> bool) -> bool {
        for index in (0..self.unanswered.len()).rev().take(MEMBERS_PER_ROUND) {
            let (member, tries) = &mut self.unanswered[index];
            *tries += 1;
            if *tries > TRIES || !ask(*member) {
                self.unanswered.swap_remove(index);
            }
        }
        self.round_at = (!self.unanswered.is_empty()).then(|| now + ROUND_INTERVAL);
        self.round_at.is_none()
    }

    pub(super) fn hear(&mut self, now: Instant, member: NodeId, is_older: bool) {
        if is_older {
            self.older = Some((member, now));
            return self.cancel();
        }
        self.older.take_if(|older| older.0 == member);
        let mut asked = (0..self.unanswered.len()).rev().take(MEMBERS_PER_ROUND);
        if let Some(index) = asked.find(|index| self.unanswered[*index].0 == member) {
            self.unanswered.swap_remove(index);
            if self.unanswered.is_empty() {
                self.round_at = Some(now);
            }
        }
    }

    pub(super) fn cancel(&mut self) {
        self.unanswered = Vec::new();
        self.round_at = None;
    }
}
