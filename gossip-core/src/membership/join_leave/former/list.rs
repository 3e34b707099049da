//! The list of members that this node knew before its restart, sorted by id.

use alloc::boxed::Box;
use alloc::vec::Vec;

use crate::identity::{Identity, NodeId};
use crate::membership::table::row::Status;
use crate::peer::Peer;
use crate::time::Instant;

/// Number of times that this node requests the missing members' records from its peers.
pub(super) const MAX_REQUESTS: u8 = 6;

/// A member known from before this node's restart.
#[derive(Debug)]
pub(crate) struct FormerMember<P> {
    pub(crate) member: Identity,
    pub(crate) addr: P,
    pub(crate) metadata: Box<[u8]>,
    /// When the member went missing, in Unix minutes, or 0 if it was live.
    #[cfg_attr(not(feature = "kv"), allow(dead_code, reason = "only the journal has former members"))]
    pub(crate) missing_since: u32,
    /// The status to report, which is `Down` or `Left`. It becomes `None` once the member table itself lists the member
    /// as down or left, after which this entry only supplies the metadata.
    pub(crate) status: Option<Status>,
}

#[derive(Debug)]
pub(crate) struct FormerMembers<P> {
    pub(super) members: Vec<FormerMember<P>>,
    /// Number of entries with the status `Down`.
    pub(super) down: usize,
    /// Number of entries with the status `Left`.
    pub(super) left: usize,
    /// When the members become visible to the application, or `None` if they already are.
    pub(super) visible_at: Option<Instant>,
    pub(super) expires_at: Instant,
    pub(super) requests_left: u8,
}

impl<P: Peer> FormerMembers<P> {
    pub(in crate::membership) fn new() -> Self {
        Self { members: Vec::new(), down: 0, left: 0, visible_at: None, expires_at: Instant::ZERO, requests_left: 0 }
    }

    /// Returns the number of members that have not been seen since the restart, and are not known to have left.
    pub(in crate::membership) fn missing(&self) -> usize {
        self.down
    }

    pub(in crate::membership) fn get(&self, id: NodeId) -> Option<&FormerMember<P>> {
        self.position(id).map(|at| &self.members[at])
    }

    pub(in crate::membership) fn iter(&self) -> core::slice::Iter<'_, FormerMember<P>> {
        self.members.iter()
    }

    /// Returns the number of members known from before the restart that are not in the member table.
    pub(in crate::membership) fn len_without_rows(&self) -> usize {
        self.down + self.left
    }

    pub(super) fn position(&self, id: NodeId) -> Option<usize> {
        self.members.binary_search_by_key(&id, |former| former.member.id).ok()
    }

    pub(super) fn set_status(&mut self, at: usize, status: Option<Status>) {
        let before = core::mem::replace(&mut self.members[at].status, status);
        for (count, counted) in [(&mut self.down, Status::Down), (&mut self.left, Status::Left)] {
            *count = *count + usize::from(status == Some(counted)) - usize::from(before == Some(counted));
        }
    }

    /// Records that a member now has a row in the table. Returns whether it was missing until now.
    pub(in crate::membership) fn met(&mut self, id: NodeId, status: Status) -> bool {
        let Some(at) = self.position(id) else { return false };
        let was_missing = self.members[at].status == Some(Status::Down);
        self.set_status(at, None);
        if status.is_live() {
            self.members.remove(at);
            self.requests_left = MAX_REQUESTS;
        }
        was_missing
    }
}
