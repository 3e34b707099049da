//! Members of version 0.1.1, and the two rules that wait until none of them takes part.
//!
//! **Large batches** begin with a decided command, and last until the seats change. Version 0.1.1 skips that command.
//!
//! **The extension** raises the machine's limits for good. It begins with a marked batch, when the old limits would refuse
//! a command. Version 0.1.1 can decode neither that batch nor a later state. So it stops there, and cannot diverge.

use std::collections::BTreeMap;
use std::time::Duration;

use arc_malachitebft_core_types::Round;
use gossip_core::{Instant, NodeId};

use crate::committee::Committee;
use crate::heartbeat::BEAT;
use crate::machine::Machine;
use crate::state::State;
use crate::wire::decision::Decision;

/// Maximum length of a large batch. With its votes it fits a frame of 64 KiB.
pub(crate) const LARGE_BATCH: usize = 60 << 10;
/// Length of the first large batches.
const FIRST_BATCH: usize = 8 << 10;
/// Time for which batches do not grow after a round has failed.
const CAUTION: Duration = Duration::from_secs(5);
/// Maximum number of members whose version is remembered.
const MAX_KNOWN: usize = 2048;

/// The version of a member, by its last message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Version {
    /// 0.1.1.
    Old,
    /// 0.1.1, and without a stream lane.
    OldWithoutLane,
    /// A later one, which a member of 0.1.1 follows.
    Followed,
    /// A later one.
    Current,
}

#[derive(Debug)]
pub(crate) struct Versions {
    known: BTreeMap<NodeId, Version>,
    /// Whether a member of 0.1.1 follows this one.
    has_old_follower: bool,
    /// Number of beats for which followers from before a restart may still come back. They count as old.
    unsure: u8,
    /// The last member that is too old for the extended state: its id, and when it asked first and last.
    refused: Option<(NodeId, Instant, Instant)>,
    /// The length of large batches. It doubles while they are full and succeed, so it follows the speed of the links.
    batch: usize,
    grow_at: Instant,
}

impl Default for Versions {
    fn default() -> Self {
        Self {
            known: BTreeMap::new(),
            has_old_follower: false,
            unsure: 0,
            refused: None,
            batch: FIRST_BATCH,
            grow_at: Instant::ZERO,
        }
    }
}

impl Versions {
    pub(crate) fn get(&self, id: NodeId) -> Option<Version> {
        self.known.get(&id).copied()
    }

    pub(crate) fn is_old(&self, id: NodeId) -> bool {
        matches!(self.get(id), Some(Version::Old | Version::OldWithoutLane))
    }

    pub(crate) fn is_new(&self, id: NodeId) -> bool {
        matches!(self.get(id), Some(Version::Followed | Version::Current))
    }

    pub(crate) fn has_old_follower(&self) -> bool {
        self.has_old_follower
    }

    pub(crate) fn note_follower(&mut self, id: NodeId) {
        self.has_old_follower |= self.is_old(id);
    }

    /// Notes a restart. The followers of the time before it count as old, until they have had time to come back.
    pub(crate) fn expect_old_followers(&mut self) {
        self.has_old_follower = true;
        self.unsure = 5;
    }

    /// A member that is too old for the state, and when it first asked.
    pub(crate) fn refused(&self) -> Option<(NodeId, Instant)> {
        self.refused.map(|(member, since, _)| (member, since))
    }

    /// Adapts the length of large batches to the outcome of a height.
    pub(crate) fn decided(&mut self, now: Instant, decision: &Decision) {
        if decision.round > Round::ZERO {
            (self.batch, self.grow_at) = ((self.batch / 4).max(512), now + CAUTION);
        } else if now >= self.grow_at && decision.value.bytes().len() > self.batch / 2 {
            self.batch = (2 * self.batch).min(LARGE_BATCH);
        }
    }
}

impl<M: Machine> Committee<M> {
    /// Forgets old members that have stopped asking. It is called at each heartbeat.
    pub(crate) fn review_versions(&mut self, now: Instant) {
        let versions = &mut self.versions;
        versions.unsure = versions.unsure.saturating_sub(1);
        versions.has_old_follower = versions.unsure > 0 || self.feeds.followers().any(|id| versions.is_old(id));
        versions.refused.take_if(|(.., asked)| now.since(*asked) >= 4 * BEAT);
    }

    pub(crate) fn note_version(&mut self, id: NodeId, version: Version) {
        if version == Version::Old && self.versions.is_old(id) {
            return;
        }
        if self.versions.known.len() >= MAX_KNOWN {
            let seats = self.seats();
            self.versions.known.retain(|id, _| seats.contains(id) || self.feeds.is_follower(*id));
        }
        self.versions.known.insert(id, version);
    }

    /// Whether every seat has shown a later version than 0.1.1, and has no follower of that version.
    pub(crate) fn are_all_upgraded(&self) -> bool {
        let is_current = |id| id == self.me || self.versions.get(id) == Some(Version::Current);
        self.state.as_ref().is_some_and(|state| state.seats.iter().all(|seat| is_current(seat.id)))
            && !self.versions.has_old_follower
    }

    /// Whether a member is too old for the state. It gets no decisions then, and its commands are not taken.
    pub(crate) fn refuses(&mut self, now: Instant, id: NodeId) -> bool {
        let refuses = self.versions.is_old(id) && self.state.as_ref().is_some_and(State::is_extended);
        if refuses {
            let since = self.versions.refused.map_or(now, |(_, since, _)| since);
            self.versions.refused = Some((id, since, now));
            self.feeds.remove(id);
        }
        refuses
    }

    /// Length of a batch from which on nothing more is added in the first round.
    pub(crate) fn target_batch_len(&self) -> usize {
        let Some(state) = &self.state else { return 0 };
        let small = state.faults.target_batch_len(state.seats.len());
        if state.has_large_batches && self.are_all_upgraded() { self.versions.batch.max(small) } else { small }
    }
}
