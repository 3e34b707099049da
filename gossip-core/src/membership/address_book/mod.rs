//! The address book: the addresses that this node contacts in order to find its cluster. The book supplements the
//! member table.
//!
//! Addresses come from [`Node::join`](crate::Node::join), [`Contacts`](crate::lifecycle::Contacts) and a restored
//! [`snapshot`]. Each [`entry`] has a source and a state. [`retries`] schedules joins to the addresses that have no
//! live member, and [`merging`] decides whether such a join may merge two clusters.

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

/// Maximum number of addresses retained from calls to `join`. DNS names and snapshots have separate limits.
const MAX_JOINED: usize = 64;

#[derive(Debug)]
pub(crate) struct AddressBook<P> {
    entries: BTreeMap<P, Entry>,
    restored: Restored<P>,
    timer: RetryTimer,
    /// Whether this node uses encryption, so that only members with the same keyring can respond.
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

    /// Adds an address, or upgrades the source of an existing entry.
    pub(crate) fn add(&mut self, cx: &Cx<'_, P>, addr: &P, source: AddressSource) {
        if let Some(entry) = self.entries.get_mut(addr) {
            entry.source = entry.source.max(source);
        } else {
            let live = cx.table.find_addr(addr).map(|index| cx.table.row(index));
            let row = live.or_else(|| cx.table.rows().find(|row| row.addr == *addr));
            self.entries
                .insert(addr.clone(), Entry::new(cx.now, source, row.map_or(State::Unseen, |row| row.status.into())));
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

    /// Removes an address because no DNS name resolves to it any more. Returns false if the address is kept because it
    /// was also passed to `join`.
    pub(crate) fn remove_name(&mut self, addr: &P) -> bool {
        match self.entries.get_mut(addr) {
            Some(entry) if entry.source == AddressSource::Join => return false,
            Some(entry) if entry.state == State::Remembered => entry.source = AddressSource::Snapshot,
            _ => _ = self.entries.remove(addr),
        }
        true
    }

    /// Updates the address book after a member's row in the member table has changed.
    pub(super) fn follow(&mut self, cx: &Cx<'_, P>, index: MemberIndex) {
        let row = cx.table.row(index);
        let Some(entry) = self.entries.get_mut(&row.addr) else { return };
        if cx.table.find_addr(&row.addr).is_some() {
            return self.record_member(cx, &row.addr);
        }
        let was_forced_to_leave = row.status == Status::Left && cx.table.state(index).verdict().is_some();
        if was_forced_to_leave && entry.source == AddressSource::Join {
            entry.source = AddressSource::Fallback;
        }
        self.set_state(cx, &row.addr, row.status.into());
    }

    /// Records that a member is reachable at `addr`. If the member is behind NAT, the member table lists a different
    /// address for it.
    pub(super) fn record_member(&mut self, cx: &Cx<'_, P>, addr: &P) {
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

    pub(super) fn record_failed_join(&mut self, addr: &P) {
        if let Some(entry) = self.entries.get_mut(addr) {
            entry.has_failed = true;
        }
    }

    /// Clears the failed-join flag, and returns whether it was set.
    pub(super) fn take_failure(&mut self, addr: &P) -> bool {
        self.entries.get_mut(addr).is_some_and(|entry| core::mem::take(&mut entry.has_failed))
    }
}

impl<P: Peer> Membership<P> {
    /// Stops retrying an address that came from a contact's DNS name, unless the address was also passed to `join`.
    pub(crate) fn forget_contact(&mut self, addr: &P) {
        if self.address_book.remove_name(addr) {
            self.handshakes.remove(addr);
        }
    }
}
