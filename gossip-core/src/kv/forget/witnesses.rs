//! Decides which members must confirm the deletion of a counter before its record may go.
//!
//! The record holds each writer's total. Without it, the deleted count would return in three ways:
//!
//! - A writer that has missed the deletion counts on from its total. So each running writer must confirm.
//! - A writer has counted on, and has ended since. Any member may hold that total, so all must confirm.
//! - A member that has missed the deletion moves a total into a ledger. So all must confirm, unless room is short and the
//!   store has no ledger, and is far from one.
//!
//! A writer that this node has forgotten cannot be asked, and neither can those in a ledger. They have until the horizon.

use alloc::vec::Vec;
use core::time::Duration;

use gossip_crdt::{Codec as _, DeletedCount};

use crate::identity::{Identity, NodeId};
use crate::kv::retire::HORIZON;
use crate::kv::version::writer_of;
use crate::kv::{Content, KvMut};
use crate::membership::Status;
use crate::peer::Peer;
use crate::protocol::Cx;

/// A key is far from a ledger if half of `kv.max_value` is free, and at least these bytes.
const MIN_LEDGER_DISTANCE: usize = 2048;
/// Room is short if one in so many of the store's places has a deleted counter.
const PLACES_PER_DELETED_COUNTER: usize = 32;

/// The other members that must confirm a deletion.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Witnesses {
    Writers(Vec<NodeId>),
    All,
}

/// The facts about a key that hold for all its deleted counters.
#[derive(Clone, Copy)]
pub(super) struct Situation {
    pub(super) is_room_short: bool,
    is_near_ledger: bool,
    is_past_horizon: bool,
}

/// Whether the deleted fields of a map take a quarter of its room.
pub(super) fn is_cluttered<P>(cx: &Cx<'_, P>, deleted: &[DeletedCount<Identity>]) -> bool {
    let bytes: usize = deleted.iter().map(|count| count.bytes).sum();
    deleted.len() > 1 && bytes >= cx.config.kv.max_value.min(cx.budget.value) / 4
}

/// Whether a writer is the present run of another member. That member may be down.
pub(in crate::kv) fn may_be_running<P: Peer>(cx: &Cx<'_, P>, writer: Identity) -> bool {
    let row = cx.table.find(writer.id).map(|index| cx.table.row(index)).filter(|_| writer.id != cx.me.id);
    row.is_some_and(|row| row.status != Status::Left && writer >= writer_of(row.member, 0))
}

impl<P: Peer> KvMut<'_, P> {
    /// `age` is the time since the whole key was deleted.
    pub(super) fn situation(
        &self,
        content: &Content,
        deleted: &[DeletedCount<Identity>],
        age: Option<Duration>,
    ) -> Situation {
        let Self { state, cx, .. } = self;
        let used = state.store.size();
        let max_entries = cx.config.kv.max_entries;
        let is_half_full = used.keys >= max_entries / 2 || used.bytes >= cx.budget.keys / 2;
        let has_many = state.store.deleted_counters() > max_entries / PLACES_PER_DELETED_COUNTER;
        let is_crowded = state.is_crowded(cx);
        let max_value = cx.config.kv.max_value.min(cx.budget.value);
        let is_large = content.size() + MIN_LEDGER_DISTANCE.max(max_value / 2) > max_value;
        Situation {
            is_room_short: is_half_full || has_many || is_crowded || is_cluttered(cx, deleted),
            is_near_ledger: is_crowded || is_large || state.retiring.has_had_ledger,
            is_past_horizon: age.is_some_and(|age| age >= HORIZON),
        }
    }

    /// Returns the witnesses of a deletion. None if its record must stay, whoever confirms it.
    pub(super) fn witnesses(&self, count: &DeletedCount<Identity>, situation: Situation) -> Option<Witnesses> {
        let Situation { is_room_short, is_near_ledger, is_past_horizon } = situation;
        // A member that this node has forgotten may write a ledger, too.
        let mut needs_horizon = count.has_ledger || is_near_ledger && !is_room_short;
        let mut needs_all = is_near_ledger || !is_room_short;
        let mut running = Vec::new();
        for writer in &count.writers {
            if may_be_running(&self.cx, *writer) {
                running.push(writer.id);
            } else if self.cx.table.find(writer.id).is_some() {
                needs_all |= *writer != self.state.writer_identity(*self.cx.me);
            } else {
                needs_horizon = true;
            }
        }

        if is_past_horizon || !needs_all && !needs_horizon {
            return Some(Witnesses::Writers(running));
        }
        let knows_all = !self.state.is_joining && self.membership.absent_members() == 0;
        (knows_all && !needs_horizon).then_some(Witnesses::All)
    }
}
