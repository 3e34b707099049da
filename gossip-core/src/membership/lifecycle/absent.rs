//! Members of a restored snapshot that are not in the table yet. They may be on the other side of a partition, so they
//! are asked as members that are down are, and the next snapshot lists them again.

use alloc::vec::Vec;
use core::cmp::Reverse;

use gossip_collections::sort_by_key;

use super::saved::SavedMember;
use crate::membership::Membership;
use crate::membership::table::Table;
use crate::membership::table::row::{ME, MemberIndex};
use crate::peer::Peer;
use crate::protocol::Cx;
use crate::relay::Advert;
use crate::time::Instant;

/// Maximum number of members of a snapshot that are asked at once to let this node in.
const ASKED_AT_ONCE: usize = 8;
/// Maximum number of down or absent members in a snapshot. As many of its live members are kept as absent.
const MAX_SAVED: usize = 64;
/// Maximum number of live members in a snapshot. One that answers is enough, and each change rewrites the list.
const MAX_LIVE_SAVED: usize = 4096;

#[derive(Debug)]
pub(in crate::membership) struct Absent<P> {
    addrs: Vec<P>,
    /// The restored members with hints. They stay when a member enters the table, since its profile comes later.
    hinted: Vec<SavedMember<P>>,
    /// When all of them are forgotten.
    until: Instant,
    /// The size of the cluster before the restart. It is 0 if the members are [known by name](super::former).
    pub(super) cluster_size: usize,
}

impl<P: Peer> Absent<P> {
    pub(in crate::membership) fn new() -> Self {
        Self { addrs: Vec::new(), hinted: Vec::new(), until: Instant::ZERO, cluster_size: 0 }
    }

    pub(in crate::membership) fn contains(&self, addr: &P) -> bool {
        self.addrs.contains(addr)
    }

    /// Number of absent members, if only their addresses are known. Members may have returned at other addresses, so
    /// each of the table's `rows` accounts for one.
    pub(in crate::membership) fn unnamed(&self, rows: usize) -> usize {
        self.cluster_size.saturating_sub(rows).min(self.addrs.len())
    }

    /// Notes that the table has a row with this address.
    pub(in crate::membership) fn remove(&mut self, addr: &P) {
        self.addrs.retain(|absent| absent != addr);
    }
}

impl<P: Peer> Membership<P> {
    pub(crate) fn absent_members(&self) -> usize {
        self.absent.addrs.len()
    }

    pub(crate) fn restored_hints(&self, addr: &P) -> &[u8] {
        self.absent.hinted.iter().find(|saved| saved.addr == *addr).map_or(&[], |saved| &saved.hints)
    }

    /// Returns the addresses and hints for a snapshot: live members, then those that failed last, then absent ones.
    pub(crate) fn to_remember<'a>(&'a self, table: &'a Table<P>) -> impl Iterator<Item = (&'a P, &'a [u8])> {
        let entry = move |index| {
            let addr = &table.row(index).addr;
            let hints = Advert::split(table.hints(index).1).0;
            (addr, if hints.is_empty() { self.restored_hints(addr) } else { hints })
        };
        let live = table.indices().filter(|index| table.row(*index).status.is_live());
        let live = live.filter(|index| *index != ME).take(MAX_LIVE_SAVED);
        let mut down: Vec<_> = table.down().iter().map(|at| MemberIndex(*at)).collect();
        sort_by_key(&mut down, |index| (Reverse(table.notes(*index).verdict().map(|verdict| verdict.at)), *index));
        let absent = self.absent.addrs.iter().map(|addr| (addr, self.restored_hints(addr)));
        let away = down.into_iter().map(entry).chain(absent);
        live.map(entry).chain(away.filter(|(addr, _)| table.find_addr(addr).is_none()).take(MAX_SAVED))
    }

    /// Asks a few of the members that a former generation of this node knew to let it in, and keeps the others for
    /// later.
    pub(crate) fn remember(&mut self, cx: &mut Cx<'_, P>, members: &[SavedMember<P>]) {
        if members.is_empty() {
            return;
        }
        let config = &cx.config.membership;
        // The list begins with the live members, and does not say where they end.
        let random = (0..ASKED_AT_ONCE / 2).map(|_| &members[cx.rng.below(members.len())]);
        let first = if members.len() <= ASKED_AT_ONCE { ASKED_AT_ONCE } else { ASKED_AT_ONCE / 2 };
        let asked: Vec<_> = members.iter().take(first).chain(random).collect();
        for member in &asked {
            self.joining.add_quietly(cx.now, config.join_timeout, config, &member.addr);
        }
        let (front, rest) = members.split_at(members.len().min(MAX_SAVED));
        let back = &rest[rest.len().saturating_sub(MAX_SAVED)..];
        self.absent = Absent {
            addrs: front.iter().chain(back).map(|saved| saved.addr.clone()).collect(),
            hinted: front.iter().chain(back).chain(asked).filter(|saved| !saved.hints.is_empty()).cloned().collect(),
            until: cx.now + config.forget_after,
            cluster_size: members.len() + 1,
        };
        cx.table.rows().for_each(|row| self.absent.remove(&row.addr));
    }

    /// Asks one absent member to let this node in.
    pub(in crate::membership) fn ask_absent(&mut self, cx: &mut Cx<'_, P>) {
        if cx.now >= self.absent.until {
            self.absent.addrs = Vec::new();
            self.absent.hinted = Vec::new();
        }
        self.absent.addrs.retain(|addr| cx.table.find_addr(addr).is_none());
        if !self.absent.addrs.is_empty() {
            let addr = &self.absent.addrs[cx.rng.below(self.absent.addrs.len())];
            self.joining.ask_once(cx.now, &cx.config.membership, addr, true);
        }
    }

    /// Asks a contact once more that may have restarted. With `merges`, any cluster there becomes one with this one.
    pub(crate) fn rejoin(&mut self, cx: &Cx<'_, P>, contact: &P, merges: bool) {
        self.retry_join(cx, contact);
        self.joining.await_return(cx.now, &cx.config.membership, contact, merges);
    }

    /// Asks a contact once more.
    pub(crate) fn retry_join(&mut self, cx: &Cx<'_, P>, contact: &P) {
        if self.accepts_commands() {
            let was_member = self.absent.contains(contact) || cx.table.rows().any(|row| row.addr == *contact);
            self.joining.ask_once(cx.now, &cx.config.membership, contact, was_member);
        }
    }
}
