//! Tracks the purges of a deleted count. Members make these writes by themselves, so a key's log does not include them.

use gossip_core::Instant;
use gossip_core::kv::Version;

use super::log::{KeyLog, Reading, Write};
use super::values::{Bits, Kind};

/// A write that reclaims the space of a deleted key's counts.
pub(super) struct Purge {
    version: Version,
    /// The writes that some member held as the key's last ones together with the purge.
    concurrent: Bits,
    /// The members that hold the purge as one of the key's last writes. Bit `n` stands for member `n`.
    holders: u64,
}

impl KeyLog {
    /// Records the purges among `versions`, the last writes behind a member's reading.
    pub(super) fn note_purges(&mut self, member: usize, versions: &[Version], reading: Reading) {
        for &version in versions.iter().filter(|_| reading.deadline.is_none()) {
            let is_logged = self.writes.iter().any(|write| write.version == version);
            let is_known = is_logged || self.purges.iter().any(|purge| purge.version == version);
            if !is_known && self.has_deleted_count() {
                self.purges.push(Purge { version, concurrent: 0, holders: 0 });
            }
        }

        for purge in &mut self.purges {
            if versions.contains(&purge.version) {
                purge.concurrent |= reading.heads;
                purge.holders |= 1 << member;
            } else {
                purge.holders &= !(1 << member);
            }
        }
    }

    /// The condition of [`Limit::TtlBesidePurge`](super::Limit::TtlBesidePurge): the member still holds a purge, and
    /// shows the deadline of a write that was merged with that purge.
    pub(super) fn has_ttl_kept_by_purge(&self, member: usize, deadline: Instant) -> bool {
        let has_deadline = |write: &Write| write.is_visible && write.may_expire_at(deadline);
        let mut held = self.purges.iter().filter(|purge| purge.holders & (1 << member) != 0);
        held.any(|purge| self.writes_in(purge.concurrent).any(has_deadline))
    }

    fn has_deleted_count(&self) -> bool {
        let deleted = self.union(Bits::MAX, |write| write.deletes);
        self.writes_in(deleted).any(|write| write.adds.is_some_and(Kind::is_count))
    }
}
