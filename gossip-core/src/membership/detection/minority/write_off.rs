//! Excludes long-dead members from the cluster size that determines whether this node is in a minority.
//!
//! This node *writes off* a member that has been down for `WRITE_OFF_TIME`, provided that this node has been able to
//! reach a majority for at least `WRITE_OFF_TIME` too. The member counts again if it recovers. Without write-offs, the
//! members terminated by an autoscaler would eventually outnumber the live ones. A node without a majority writes off
//! only the members that it first saw during the partition, because those were never part of the other side.

use alloc::vec::Vec;
use core::time::Duration;

use crate::identity::NodeId;
use crate::membership::table::row::MemberIndex;
use crate::membership::{Membership, Status};
use crate::peer::Peer;
use crate::protocol::Cx;

/// How long a member must be down before it is *written off*, meaning that it no longer counts towards the size of a
/// majority. The member still stays in the table for `membership.forget_after`.
const WRITE_OFF_TIME: Duration = Duration::from_secs(120);

impl<P: Peer> Membership<P> {
    /// Stops counting long-dead members towards the cluster size. Called once per probe interval.
    pub(in crate::membership) fn write_off_members(&mut self, cx: &mut Cx<'_, P>) {
        let since = self.has_majority(cx.table).then(|| self.minority.majority_since.unwrap_or(cx.now));
        self.minority.majority_since = since;
        let is_steady = since.is_some_and(|since| since + WRITE_OFF_TIME <= cx.now);
        if is_steady || self.hears_all(cx.table) {
            self.minority.newcomers.clear();
        }
        if cx.table.down().len() + self.former.missing() == self.minority.written_off.len() {
            return;
        }

        let is_due =
            |index: &MemberIndex| cx.table.state(*index).verdict().is_none_or(|it| it.at + WRITE_OFF_TIME <= cx.now);
        let down =
            cx.table.down().iter().map(|at| MemberIndex(*at)).filter(is_due).map(|index| cx.table.row(index).member.id);
        let former = self.former.iter().filter(|former| former.status == Some(Status::Down));
        let mut has_changed = false;
        for id in down.chain(former.map(|former| former.member.id)) {
            if is_steady || self.minority.newcomers.contains(id) {
                has_changed |= self.minority.written_off.insert(id);
            }
        }
        if has_changed {
            cx.table.touch();
        }
    }

    /// Records a member that is about to be added to the table, if it is new and this node has no majority.
    pub(in crate::membership) fn record_newcomer(&mut self, cx: &Cx<'_, P>, id: NodeId) {
        if self.former.get(id).is_none() && !self.has_majority(cx.table) {
            self.minority.newcomers.insert(id);
        }
    }
}

/// A set of member ids, stored as a sorted vector.
#[derive(Debug, Default)]
pub(in crate::membership) struct IdSet(Vec<NodeId>);

impl IdSet {
    pub(in crate::membership) fn len(&self) -> usize {
        self.0.len()
    }

    pub(in crate::membership) fn contains(&self, id: NodeId) -> bool {
        self.0.binary_search(&id).is_ok()
    }

    /// Inserts an id, and returns whether it was new.
    pub(in crate::membership) fn insert(&mut self, id: NodeId) -> bool {
        let Err(at) = self.0.binary_search(&id) else { return false };
        self.0.insert(at, id);
        true
    }

    pub(in crate::membership) fn remove(&mut self, id: NodeId) {
        if let Ok(at) = self.0.binary_search(&id) {
            self.0.remove(at);
        }
    }

    fn clear(&mut self) {
        self.0 = Vec::new();
    }
}
