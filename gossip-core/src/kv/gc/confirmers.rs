//! Selects the *confirmers*: the members that must confirm the deletion of a counter before its deletion record can be
//! purged.
//!
//! The record holds each writer's total at the time of the deletion. Without it, the deleted count could reappear in
//! three ways:
//!
//! - A writer that missed the deletion continues counting from its old total. Every running writer must therefore
//!   confirm.
//! - A writer that missed the deletion has continued counting and then stopped. Any member may hold that writer's
//!   total, so all members must confirm.
//! - A member that missed the deletion moves a total into a *ledger*, which stores the totals of retired writers. All
//!   members must therefore confirm, unless space is low and the store neither has a ledger nor is close to needing
//!   one.
//!
//! Writers that are in a ledger or no longer in the member list cannot be queried, so the purge instead waits until the
//! deletion is as old as [`HORIZON`], the retention period for retired writers.

use alloc::vec::Vec;
use core::time::Duration;

use gossip_crdt::Codec as _;
use gossip_crdt::internal::{CountsExt as _, DeletedCount};

use crate::identity::{Identity, NodeId};
use crate::kv::retire::HORIZON;
use crate::kv::version::writer_of;
use crate::kv::{Content, KvMut};
use crate::membership::Status;
use crate::peer::Peer;
use crate::protocol::Cx;

/// A key is near its size limit if its remaining space is less than this many bytes, or less than half of
/// `kv.max_value`. Such a key will soon need a ledger, which is the compact form of retired writers' counter totals.
const MIN_LEDGER_DISTANCE: usize = 2048;
/// Space is considered low once the number of deleted counters exceeds `kv.max_entries` divided by this number. Deleted
/// counters are then purged sooner.
const ENTRIES_PER_DELETED_COUNTER: usize = 32;

/// The other members that must confirm a deletion.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Confirmers {
    Writers(Vec<NodeId>),
    All,
}

/// The facts about a key and the store that determine which members must confirm the deletion of the key's counters.
#[derive(Clone, Copy)]
pub(super) struct PurgeConditions {
    pub(super) is_space_low: bool,
    is_near_ledger: bool,
    is_past_horizon: bool,
}

/// Whether a key's deleted counters use enough space to be purged early: there are at least two (as in a CRDT map of
/// counters), and together they take up at least a quarter of the maximum value size.
pub(super) fn is_bloated<P>(cx: &Cx<'_, P>, content: &Content) -> bool {
    let (counters, bytes) = content.deleted_size();
    counters > 1 && bytes >= cx.config.kv.max_value.min(cx.budget.value) / 4
}

/// Whether the process that writes as `writer` may still be running: it is the current generation of another member
/// that has not left. That member may be marked as down.
pub(in crate::kv) fn may_be_running<P: Peer>(cx: &Cx<'_, P>, writer: Identity) -> bool {
    let row = cx.table.find(writer.id).map(|index| cx.table.row(index)).filter(|_| writer.id != cx.me.id);
    row.is_some_and(|row| row.status != Status::Left && writer >= writer_of(row.member, 0))
}

impl<P: Peer> KvMut<'_, P> {
    /// Collects the facts that determine who must confirm the deletion of a key's counters. `age` is the time since the
    /// whole key was deleted, or `None` if it has not been deleted.
    pub(super) fn conditions(&self, content: &Content, age: Option<Duration>) -> PurgeConditions {
        let Self { state, cx, .. } = self;
        let used = state.store.size();
        let max_entries = cx.config.kv.max_entries;
        let is_half_full = used.keys >= max_entries / 2 || used.bytes >= cx.budget.keys / 2;
        let has_many = state.store.deleted_counters() > max_entries / ENTRIES_PER_DELETED_COUNTER;
        let is_low_on_writer_slots = state.is_low_on_writer_slots(cx);
        let max_value = cx.config.kv.max_value.min(cx.budget.value);
        let is_large = content.size() + MIN_LEDGER_DISTANCE.max(max_value / 2) > max_value;
        PurgeConditions {
            is_space_low: is_half_full || has_many || is_low_on_writer_slots || is_bloated(cx, content),
            is_near_ledger: is_low_on_writer_slots || is_large || state.retirement.has_had_ledger,
            is_past_horizon: age.is_some_and(|age| age >= HORIZON),
        }
    }

    /// Returns the members that must confirm a deletion, or `None` if its record cannot be purged yet regardless of
    /// confirmations.
    pub(super) fn confirmers(&self, count: &DeletedCount<Identity>, conditions: PurgeConditions) -> Option<Confirmers> {
        let PurgeConditions { is_space_low, is_near_ledger, is_past_horizon } = conditions;
        // If the counter has or may soon get a ledger (the totals of retired writers), wait for `HORIZON` to pass. A
        // member that is no longer in the member list cannot be asked to confirm, but may still write a ledger.
        let mut needs_horizon = count.has_ledger || is_near_ledger && !is_space_low;
        let mut needs_all = is_near_ledger || !is_space_low;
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
            return Some(Confirmers::Writers(running));
        }
        let knows_all = !self.state.is_joining && self.membership.absent_members() == 0;
        (knows_all && !needs_horizon).then_some(Confirmers::All)
    }
}
