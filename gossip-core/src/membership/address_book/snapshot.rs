//! Tracks the *absent* members: those listed in a restored snapshot that are not in the member table yet. They may be
//! on the other side of a partition, so the node keeps retrying them and includes them in its next snapshot.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::cmp::Reverse;

use gossip_collections::sort_by_key;

use super::AddressBook;
use super::entry::{AddressSource, Entry, State};
use super::merging::Merge;
use crate::membership::Membership;
use crate::membership::join_leave::handshakes::Kind;
use crate::membership::table::Table;
use crate::membership::table::row::{ME, MemberIndex};
use crate::peer::Peer;
use crate::protocol::Cx;
use crate::relay::Advert;
use crate::time::Instant;

/// Maximum number of snapshot members to which join requests are sent at startup.
const INITIAL_JOINS: usize = 8;
/// Maximum number of down or absent members in a snapshot. When a snapshot is restored, up to this many entries from
/// each end of its list are tracked as absent.
const MAX_SAVED: usize = 64;
/// Maximum number of live members in a snapshot. One responsive member is enough to rejoin, and the limit keeps it
/// cheap to rewrite the list on every change.
const MAX_LIVE_SAVED: usize = 4096;

/// A member's entry in a snapshot.
#[derive(Clone, Debug)]
pub(crate) struct SavedMember<P> {
    pub(crate) addr: P,
    /// The member's transport hints, which may be required to reach the address.
    pub(crate) hints: Box<[u8]>,
}

#[derive(Debug)]
pub(super) struct Restored<P> {
    /// The restored members that have hints. An entry is kept even after its member enters the table, because the
    /// member's current hints arrive later, with its profile.
    hinted: Vec<SavedMember<P>>,
    expires_at: Instant,
    /// The cluster size before the restart, which is used to estimate how many members are absent. It is 0 if the
    /// absent members' ids are known, because no estimate is needed then.
    cluster_size: usize,
}

impl<P> Restored<P> {
    pub(super) fn new() -> Self {
        Self { hinted: Vec::new(), expires_at: Instant::ZERO, cluster_size: 0 }
    }
}

impl<P: Peer> AddressBook<P> {
    fn remembered(&self) -> impl Iterator<Item = &P> {
        self.entries.iter().filter(|(_, entry)| entry.state == State::Remembered).map(|(addr, _)| addr)
    }

    pub(in crate::membership) fn is_remembered(&self, addr: &P) -> bool {
        self.get(addr).is_some_and(|entry| entry.state == State::Remembered)
    }

    /// Estimates how many members from before the restart are still missing, when only their addresses are known.
    ///
    /// Members may have returned with new addresses, so each of the `rows` in the member table is assumed to be one of
    /// the members from before the restart.
    pub(in crate::membership) fn unnamed(&self, rows: usize) -> usize {
        self.remembered().take(self.restored.cluster_size.saturating_sub(rows)).count()
    }

    /// Stops estimating the number of absent members from their addresses, because the list of former members now
    /// identifies them by id.
    #[cfg(feature = "kv")]
    pub(in crate::membership) fn record_ids_known(&mut self) {
        self.restored.cluster_size = 0;
    }

    pub(in crate::membership) fn forget_remembered(&mut self, cx: &Cx<'_, P>, addr: &P) {
        if self.is_remembered(addr) {
            self.set_state(cx, addr, State::Unseen);
        }
    }

    /// Returns the address of a random absent member to retry. All such addresses expire `membership.forget_after`
    /// after startup.
    pub(super) fn random_remembered(&mut self, cx: &mut Cx<'_, P>) -> Option<P> {
        if cx.now >= self.restored.expires_at {
            self.restored = Restored::new();
            for addr in self.remembered().cloned().collect::<Vec<_>>() {
                self.forget_remembered(cx, &addr);
            }
        }
        let count = Some(self.remembered().count()).filter(|count| *count > 0)?;
        self.remembered().nth(cx.rng.below(count)).cloned()
    }
}

impl<P: Peer> Membership<P> {
    pub(crate) fn absent_members(&self) -> usize {
        self.address_book.remembered().count()
    }

    pub(crate) fn restored_hints(&self, addr: &P) -> &[u8] {
        self.address_book.restored.hinted.iter().find(|saved| saved.addr == *addr).map_or(&[], |saved| &saved.hints)
    }

    /// Returns the addresses and hints to save in a snapshot: live members, then the most recently failed, then absent
    /// ones.
    pub(crate) fn to_remember<'a>(&'a self, table: &'a Table<P>) -> impl Iterator<Item = (&'a P, &'a [u8])> {
        let entry = move |index| {
            let addr = &table.row(index).addr;
            let hints = Advert::split(table.hints(index).1).0;
            (addr, if hints.is_empty() { self.restored_hints(addr) } else { hints })
        };
        let live = table.indices().filter(|index| table.row(*index).status.is_live());
        let live = live.filter(|index| *index != ME).take(MAX_LIVE_SAVED);
        let mut down: Vec<_> = table.down().iter().map(|at| MemberIndex(*at)).collect();
        sort_by_key(&mut down, |index| (Reverse(table.state(*index).verdict().map(|verdict| verdict.at)), *index));
        let absent = self.address_book.remembered().map(|addr| (addr, self.restored_hints(addr)));
        let away = down.into_iter().map(entry).chain(absent);
        live.map(entry).chain(away.filter(|(addr, _)| table.find_addr(addr).is_none()).take(MAX_SAVED))
    }

    /// Sends join requests to a few members from a restored snapshot, and keeps the others for later retries.
    pub(crate) fn remember(&mut self, cx: &mut Cx<'_, P>, members: &[SavedMember<P>]) {
        if members.is_empty() {
            return;
        }
        let config = &cx.config.membership;
        // The members that were live come first in the list, but the snapshot does not record where they end, so try
        // both the first entries and some random ones.
        let random = (0..INITIAL_JOINS / 2).map(|_| &members[cx.rng.below(members.len())]);
        let first = if members.len() <= INITIAL_JOINS { INITIAL_JOINS } else { INITIAL_JOINS / 2 };
        let asked: Vec<_> = members.iter().take(first).chain(random).collect();
        for member in &asked {
            self.handshakes.begin(cx.now, &member.addr, Kind::Repeated, Merge::Never);
        }
        let (front, rest) = members.split_at(members.len().min(MAX_SAVED));
        let back = &rest[rest.len().saturating_sub(MAX_SAVED)..];
        self.address_book.restored = Restored {
            hinted: front.iter().chain(back).chain(asked).filter(|saved| !saved.hints.is_empty()).cloned().collect(),
            expires_at: cx.now + config.forget_after,
            cluster_size: members.len() + 1,
        };

        let entries = &mut self.address_book.entries;
        entries.retain(|_, entry| entry.source != AddressSource::Snapshot);
        for saved in front.iter().chain(back).filter(|saved| cx.table.rows().all(|row| row.addr != saved.addr)) {
            let new = Entry::new(cx.now, AddressSource::Snapshot, State::Unseen);
            let entry = entries.entry(saved.addr.clone()).or_insert(new);
            if !entry.was_seen() {
                entry.set_state(cx.now, State::Remembered);
            }
        }
    }
}
