//! The address book: the addresses outside the member table at which this node looks for its cluster.
//!
//! Each [`entry`] has a source and a state. [`retries`] decides when a missing address is asked, and [`merging`] whether
//! that may merge two clusters. [`Node::join`](crate::Node::join), [`Contacts`](crate::lifecycle::Contacts) and a
//! restored [`snapshot`] fill the book.

pub(super) mod entry;
pub(super) mod merging;
pub(super) mod retries;
pub(super) mod snapshot;

use gossip_collections::map::BTreeMap;

use self::entry::{AddressSource, Entry, State};
use self::retries::RetryTimer;
use self::snapshot::Restored;
use crate::config::MembershipConfig;
use crate::membership::{MemberIndex, Membership, Status};
use crate::peer::Peer;
use crate::protocol::Cx;
use crate::time::Instant;

/// Maximum number of addresses that are kept from calls of `join`. Names and snapshots have limits of their own.
const MAX_JOINED: usize = 64;

#[derive(Debug)]
pub(crate) struct AddressBook<P> {
    entries: BTreeMap<P, Entry>,
    restored: Restored<P>,
    timer: RetryTimer,
    /// Whether only members with this node's keyring can respond.
    pub(crate) has_keyring: bool,
}

impl<P: Peer> AddressBook<P> {
    pub(super) fn new(now: Instant, config: &MembershipConfig) -> Self {
        Self {
            entries: BTreeMap::new(),
            restored: Restored::new(),
            timer: RetryTimer::new(now, config),
            has_keyring: false,
        }
    }

    pub(crate) fn get(&self, addr: &P) -> Option<&Entry> {
        self.entries.get(addr)
    }

    pub(super) fn is_named(&self, addr: &P) -> bool {
        self.get(addr).is_some_and(Entry::is_named)
    }

    /// Adds an address, or another source for it.
    pub(crate) fn add(&mut self, cx: &Cx<'_, P>, addr: &P, source: AddressSource) {
        if let Some(entry) = self.entries.get_mut(addr) {
            entry.source = entry.source.max(source);
        } else {
            let live = cx.table.find_addr(addr).map(|index| cx.table.row(index));
            let row = live.or_else(|| cx.table.rows().find(|row| row.addr == *addr));
            self.entries
                .insert(addr.clone(), Entry::new(cx.now, source, row.map_or(State::Unmet, |row| row.status.into())));
        }

        let joined = || self.entries.iter().filter(|(_, entry)| entry.is_named() && !entry.source.is_name());
        if joined().count() > MAX_JOINED {
            let oldest = joined().filter(|(other, _)| *other != addr).min_by_key(|(_, entry)| entry.since);
            if let Some(oldest) = oldest.map(|(addr, _)| addr.clone()) {
                self.entries.remove(&oldest);
            }
        }
        self.plan(cx);
    }

    /// Removes an address that no name stands for any more. Returns false if `join` still needs it.
    pub(crate) fn remove_name(&mut self, addr: &P) -> bool {
        match self.entries.get_mut(addr) {
            Some(entry) if entry.source == AddressSource::Join => return false,
            Some(entry) if entry.state == State::Remembered => entry.source = AddressSource::Snapshot,
            _ => _ = self.entries.remove(addr),
        }
        true
    }

    /// Follows a changed row of the member table.
    pub(super) fn follow(&mut self, cx: &Cx<'_, P>, index: MemberIndex) {
        let row = cx.table.row(index);
        let Some(entry) = self.entries.get_mut(&row.addr) else { return };
        if cx.table.find_addr(&row.addr).is_some() {
            return self.note_member(cx, &row.addr);
        }
        let was_forced_to_leave = row.status == Status::Left && cx.table.notes(index).verdict().is_some();
        if was_forced_to_leave && entry.source == AddressSource::Join {
            entry.source = AddressSource::Fallback;
        }
        self.set_state(cx, &row.addr, row.status.into());
    }

    /// Notes that a member is reached at an address. Behind NAT, its row has another one.
    pub(super) fn note_member(&mut self, cx: &Cx<'_, P>, addr: &P) {
        self.set_state(cx, addr, State::Member);
    }

    fn set_state(&mut self, cx: &Cx<'_, P>, addr: &P, state: State) {
        let Some(entry) = self.entries.get_mut(addr).filter(|entry| entry.state != state) else { return };
        entry.set_state(cx.now, state);
        if entry.source == AddressSource::Snapshot {
            self.entries.remove(addr);
        }
        self.plan(cx);
    }

    pub(super) fn note_failed_join(&mut self, addr: &P) {
        if let Some(entry) = self.entries.get_mut(addr) {
            entry.has_failed = true;
        }
    }

    /// Returns true once after a failed join.
    pub(super) fn take_failure(&mut self, addr: &P) -> bool {
        self.entries.get_mut(addr).is_some_and(|entry| core::mem::take(&mut entry.has_failed))
    }
}

impl<P: Peer> Membership<P> {
    /// Stops asking an address whose name is no contact any more.
    pub(crate) fn forget_contact(&mut self, addr: &P) {
        if self.address_book.remove_name(addr) {
            self.handshakes.remove(addr);
        }
    }
}
