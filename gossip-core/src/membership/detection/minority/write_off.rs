//! A member that a majority has seen down for a while is *written off*: it no longer counts towards a minority. Otherwise
//! the killed members of an autoscaler would outnumber the live ones. It counts again once it returns.
//!
//! A minority writes off only the members that have joined it. They were never part of the other side.

use alloc::vec::Vec;
use core::time::Duration;

use crate::identity::NodeId;
use crate::membership::table::row::MemberIndex;
use crate::membership::{Membership, Status};
use crate::peer::Peer;
use crate::protocol::Cx;

/// For the count of a majority, this takes the place of `membership.forget_after`.
const WRITE_OFF_TIME: Duration = Duration::from_secs(120);

impl<P: Peer> Membership<P> {
    /// It is called once in a probe interval.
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
            |index: &MemberIndex| cx.table.notes(*index).verdict().is_none_or(|it| it.at + WRITE_OFF_TIME <= cx.now);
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

    /// Notes a member that is about to get its row.
    pub(in crate::membership) fn note_newcomer(&mut self, cx: &Cx<'_, P>, id: NodeId) {
        if self.former.get(id).is_none() && !self.has_majority(cx.table) {
            self.minority.newcomers.insert(id);
        }
    }
}

/// A sorted list of members.
#[derive(Debug, Default)]
pub(in crate::membership) struct IdSet(Vec<NodeId>);

impl IdSet {
    pub(in crate::membership) fn len(&self) -> usize {
        self.0.len()
    }

    pub(in crate::membership) fn contains(&self, id: NodeId) -> bool {
        self.0.binary_search(&id).is_ok()
    }

    /// Returns whether the member is new.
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
