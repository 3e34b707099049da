//! Detects members of version 0.1.3 or older, which do not support writer retirement. Before it retires writers, a node
//! runs a *version check* that queries all live members.
//!
//! The query requests a *receipt* (the list of a writer's writes that a member has seen) for [`VERSION_PROBE`], a
//! writer that does not exist. An older member correctly responds that it has seen no writes from that writer, whereas
//! a newer member claims to have seen the write with counter 1. A member without a key-value store does not respond.

use alloc::vec::Vec;
use core::time::Duration;

use crate::identity::{Identity, NodeId};
use crate::time::Instant;

pub(in crate::kv) const VERSION_PROBE: Identity = Identity::new(NodeId::from_bytes([0; 16]), 1);
/// The longest time that a stopped member is expected to need to restart.
pub(super) const RESTART_TIME: Duration = Duration::from_secs(600);
const ROUND_INTERVAL: Duration = Duration::from_millis(500);
const MEMBERS_PER_ROUND: usize = 128;
const MAX_ATTEMPTS: u8 = 8;

#[derive(Debug, Default)]
pub(in crate::kv) struct VersionCheck {
    /// The members that have not responded yet, each with the number of queries sent to it.
    unanswered: Vec<(NodeId, u8)>,
    /// The time of the next round of queries, or `None` if no version check is in progress.
    pub(in crate::kv) round_at: Option<Instant>,
    /// The most recent member that reported an older version, and the time of its response.
    pub(super) legacy_member: Option<(NodeId, Instant)>,
    /// The earliest time at which a single member may be queried outside of a version check.
    pub(super) ask_at: Instant,
}

impl VersionCheck {
    pub(super) fn add(&mut self, member: NodeId) {
        self.unanswered.push((member, 0));
    }

    /// Runs one round of queries, and returns whether the version check is complete. `ask` queries a member, or
    /// returns false if that member is not alive.
    pub(super) fn round(&mut self, now: Instant, mut ask: impl FnMut(NodeId) -> bool) -> bool {
        for index in (0..self.unanswered.len()).rev().take(MEMBERS_PER_ROUND) {
            let (member, tries) = &mut self.unanswered[index];
            *tries += 1;
            if *tries > MAX_ATTEMPTS || !ask(*member) {
                self.unanswered.swap_remove(index);
            }
        }
        self.round_at = (!self.unanswered.is_empty()).then(|| now + ROUND_INTERVAL);
        self.round_at.is_none()
    }

    pub(super) fn handle_response(&mut self, now: Instant, member: NodeId, is_legacy: bool) {
        if is_legacy {
            self.legacy_member = Some((member, now));
            return self.cancel();
        }
        self.legacy_member.take_if(|legacy_member| legacy_member.0 == member);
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
