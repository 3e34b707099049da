//! Tracks which members run version 0.1.1, and gates two features until none of them participates.
//!
//! **Large batches** are enabled by a decided command, and last until the next reconfiguration. Version 0.1.1 skips
//! that command.
//!
//! **The extension** permanently raises the state machine's size limits. A flagged batch enables it when the old limits
//! would reject a command. Version 0.1.1 can decode neither that batch nor any later state, so it stops there and
//! cannot diverge.

use std::collections::BTreeMap;
use std::time::Duration;

use arc_malachitebft_core_types::Round;
use gossip_core::{Instant, NodeId};

use crate::committee::Committee;
use crate::heartbeat::HEARTBEAT_INTERVAL;
use crate::machine::Machine;
use crate::state::State;
use crate::wire::decision::Decision;

/// Maximum length of a large batch. With its votes it fits a frame of 64 KiB.
pub(crate) const LARGE_BATCH: usize = 60 << 10;
/// Initial size of large batches.
const INITIAL_LARGE_BATCH: usize = 8 << 10;
/// Time for which batches do not grow after a round has failed.
const GROWTH_BACKOFF: Duration = Duration::from_secs(5);
/// Maximum number of members whose version is remembered.
const MAX_KNOWN: usize = 2048;

/// A member's protocol version, according to its last message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Version {
    /// Version 0.1.1.
    Old,
    /// Version 0.1.1, with no stream transport.
    OldWithoutStream,
    /// A later version that has a follower running 0.1.1.
    Followed,
    /// A later version.
    Current,
}

#[derive(Debug)]
pub(crate) struct Versions {
    known: BTreeMap<NodeId, Version>,
    /// Whether a member of 0.1.1 follows this one.
    has_old_follower: bool,
    /// Remaining heartbeats during which followers from before a restart may reconnect. Until then they are assumed to
    /// run 0.1.1.
    reconnect_heartbeats: u8,
    /// The last member rejected as too old for the extended state, with the times of its first and latest request.
    refused: Option<(NodeId, Instant, Instant)>,
    /// The target size of large batches. It doubles while batches are full and succeed, so it adapts to the bandwidth.
    batch: usize,
    grow_at: Instant,
}

impl Default for Versions {
    fn default() -> Self {
        Self {
            known: BTreeMap::new(),
            has_old_follower: false,
            reconnect_heartbeats: 0,
            refused: None,
            batch: INITIAL_LARGE_BATCH,
            grow_at: Instant::ZERO,
        }
    }
}

impl Versions {
    pub(crate) fn get(&self, id: NodeId) -> Option<Version> {
        self.known.get(&id).copied()
    }

    pub(crate) fn is_old(&self, id: NodeId) -> bool {
        matches!(self.get(id), Some(Version::Old | Version::OldWithoutStream))
    }

    pub(crate) fn is_new(&self, id: NodeId) -> bool {
        matches!(self.get(id), Some(Version::Followed | Version::Current))
    }

    pub(crate) fn has_old_follower(&self) -> bool {
        self.has_old_follower
    }

    pub(crate) fn record_follower(&mut self, id: NodeId) {
        self.has_old_follower |= self.is_old(id);
    }

    /// After a restart, assumes that previous followers run 0.1.1 until they have had time to reconnect.
    pub(crate) fn expect_old_followers(&mut self) {
        self.has_old_follower = true;
        self.reconnect_heartbeats = 5;
    }

    /// Returns a member that is too old for the state, and the time of its first request.
    pub(crate) fn refused(&self) -> Option<(NodeId, Instant)> {
        self.refused.map(|(member, since, _)| (member, since))
    }

    /// Adapts the size of large batches to the outcome of a height.
    pub(crate) fn decided(&mut self, now: Instant, decision: &Decision) {
        if decision.round > Round::ZERO {
            (self.batch, self.grow_at) = ((self.batch / 4).max(512), now + GROWTH_BACKOFF);
        } else if now >= self.grow_at && decision.value.bytes().len() > self.batch / 2 {
            self.batch = (2 * self.batch).min(LARGE_BATCH);
        }
    }
}

impl<M: Machine> Committee<M> {
    /// Expires old members that have stopped sending requests. Called on every heartbeat.
    pub(crate) fn review_versions(&mut self, now: Instant) {
        let versions = &mut self.versions;
        versions.reconnect_heartbeats = versions.reconnect_heartbeats.saturating_sub(1);
        versions.has_old_follower =
            versions.reconnect_heartbeats > 0 || self.feeds.followers().any(|id| versions.is_old(id));
        versions.refused.take_if(|(.., asked)| now.since(*asked) >= 4 * HEARTBEAT_INTERVAL);
    }

    pub(crate) fn record_version(&mut self, id: NodeId, version: Version) {
        if version == Version::Old && self.versions.is_old(id) {
            return;
        }
        if self.versions.known.len() >= MAX_KNOWN {
            let seats = self.seats();
            self.versions.known.retain(|id, _| seats.contains(id) || self.feeds.is_follower(*id));
        }
        self.versions.known.insert(id, version);
    }

    /// Returns whether every seat runs a version later than 0.1.1 and has no follower on that version.
    pub(crate) fn all_upgraded(&self) -> bool {
        let is_current = |id| id == self.me || self.versions.get(id) == Some(Version::Current);
        self.state.as_ref().is_some_and(|state| state.seats.iter().all(|seat| is_current(seat.id)))
            && !self.versions.has_old_follower
    }

    /// Returns whether a member is too old for the state. If so, it receives no decisions and its commands are
    /// rejected.
    pub(crate) fn refuses(&mut self, now: Instant, id: NodeId) -> bool {
        let refuses = self.versions.is_old(id) && self.state.as_ref().is_some_and(State::is_extended);
        if refuses {
            let since = self.versions.refused.map_or(now, |(_, since, _)| since);
            self.versions.refused = Some((id, since, now));
            self.feeds.remove(id);
        }
        refuses
    }

    /// Returns the target size of a batch in the first round.
    pub(crate) fn target_batch_len(&self) -> usize {
        let Some(state) = &self.state else { return 0 };
        let small = state.faults.target_batch_len(state.seats.len());
        if state.has_large_batches && self.all_upgraded() { self.versions.batch.max(small) } else { small }
    }
}
