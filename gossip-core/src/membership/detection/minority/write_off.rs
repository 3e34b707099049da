//! A member that a majority has seen down for a while is *written off*: it no longer counts towards a minority. Otherwise
//! the killed members of an autoscaler would outnumber the live ones.
//!
//! A member that returns is on *probation*, and does not add to a majority until this node has kept one without it for a
//! while. It may have returned on the small side of a partition, whose other side still leaves it out of the count.
//!
//! A minority writes off only the members that have joined it. They were never part of the other side.

use alloc::vec::Vec;
use core::time::Duration;

use crate::identity::NodeId;
use crate::membership::table::row::MemberIndex;
use crate::membership::{Membership, Status};
use crate::peer::Peer;
use crate::protocol::Cx;
use crate::time::Instant;

/// For the count of a majority, this takes the place of `membership.forget_after`.
const WRITE_OFF_TIME: Duration = Duration::from_secs(120);
/// Length of a probation, in probe intervals. It covers the detection of a partition that began before the return.
const PROBATION_INTERVALS: u32 = 30;

impl<P: Peer> Membership<P> {
    /// It is called once in a probe interval.
    pub(in crate::membership) fn write_off_members(&mut self, cx: &mut Cx<'_, P>) {
        let since = self.has_majority(cx.table).then(|| self.minority.majority_since.unwrap_or(cx.now));
        self.minority.majority_since = since;
        self.end_probations(cx);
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

    fn end_probations(&mut self, cx: &mut Cx<'_, P>) {
        let length = cx.config.membership.probe_interval * PROBATION_INTERVALS;
        let majority_since = self.minority.majority_since;
        let Probation { members, live } = &mut self.minority.probation;
        let before = members.len();
        members.retain(|member| {
            let has_passed = majority_since.is_some_and(|since| since.max(member.returned_at) + length <= cx.now);
            !has_passed && cx.table.find(member.id).is_some()
        });
        if members.len() < before {
            *live = members.iter().filter(|member| member.is_live).count();
            cx.table.touch();
        }
    }

    /// Handles a member's new status. The return of a written-off member begins its probation.
    pub(in crate::membership) fn update_write_off(&mut self, now: Instant, id: NodeId, status: Status) {
        let minority = &mut self.minority;
        if status != Status::Down && minority.written_off.contains(id) {
            minority.written_off.remove(id);
            // A member that a minority has written off was never known to the other side.
            if status.is_live() && !minority.newcomers.contains(id) {
                minority.probation.begin(now, id);
            }
        }
        minority.probation.set_live(now, id, status.is_live());
    }

    /// Whether a snapshot marks a member as written off. Without a majority, a probation must survive a restart.
    #[cfg(feature = "kv")]
    pub(in crate::membership) fn is_saved_as_written_off(&self, cx: &Cx<'_, P>, id: NodeId) -> bool {
        let probation = &self.minority.probation;
        let is_on_probation = probation.position(id).is_ok_and(|at| probation.members[at].is_live);
        self.minority.written_off.contains(id) || is_on_probation && !self.has_majority(cx.table)
    }

    /// Notes a member that is about to get its row.
    pub(in crate::membership) fn note_newcomer(&mut self, cx: &Cx<'_, P>, id: NodeId) {
        if self.former.get(id).is_none() && !self.has_majority(cx.table) {
            self.minority.newcomers.insert(id);
        }
    }
}

/// The members on probation. One that fails again counts like any other member that is down.
#[derive(Debug, Default)]
pub(super) struct Probation {
    /// Sorted by id.
    members: Vec<Returned>,
    live: usize,
}

#[derive(Debug)]
struct Returned {
    id: NodeId,
    returned_at: Instant,
    is_live: bool,
}

impl Probation {
    pub(super) fn live(&self) -> usize {
        self.live
    }

    fn position(&self, id: NodeId) -> Result<usize, usize> {
        self.members.binary_search_by_key(&id, |member| member.id)
    }

    fn begin(&mut self, now: Instant, id: NodeId) {
        if let Err(at) = self.position(id) {
            self.members.insert(at, Returned { id, returned_at: now, is_live: false });
        }
    }

    fn set_live(&mut self, now: Instant, id: NodeId, is_live: bool) {
        let Ok(at) = self.position(id) else { return };
        let member = &mut self.members[at];
        if is_live && !member.is_live {
            member.returned_at = now;
        }
        self.live = self.live + usize::from(is_live) - usize::from(member.is_live);
        member.is_live = is_live;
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
