//! Payloads that are here or being fetched, by the short ids of their messages.

use alloc::boxed::Box;
use alloc::vec::Vec;

use gossip_collections::{BTreeMap, BTreeSet};

use super::body::Body;
use super::partners::PartnerSlot;
use crate::time::Instant;
use crate::wire::broadcast::ShortId;

/// Maximum number of payloads, whatever their size, and of own ones among them.
const MAX_BODIES: usize = 8192;
const MAX_OWN: usize = 4096;

#[derive(Debug, Default)]
pub(super) struct Bodies {
    all: BTreeMap<ShortId, Box<Body>>,
    /// Payloads that are fetched from partners, and own ones that are not open to all yet.
    unsettled: Vec<ShortId>,
    /// Own payloads, in the order of their messages.
    own: BTreeSet<(u64, ShortId)>,
    published: u64,
    /// Whole payloads of others, by a time at which they were used. They may have been used again since. The confirmed
    /// ones are in the second set.
    cached: [BTreeSet<(u64, ShortId)>; 2],
    /// Number of payloads that are ordered from neighbours.
    ordered: usize,
    /// Total length of all payloads, and of own ones.
    bytes: usize,
    own_bytes: usize,
}

impl Bodies {
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    /// Whether there is room for a payload of this length.
    pub(super) fn has_room(&self, len: usize, max: usize) -> bool {
        self.bytes.saturating_add(len) <= max && self.all.len() < MAX_BODIES
    }

    /// Whether there is room for another own payload. An eighth is left to the payloads of others.
    pub(super) fn has_own_room(&self, max: usize) -> bool {
        self.own_bytes <= max - max / 8 && self.own.len() < MAX_OWN
    }

    pub(super) fn is_half_full(&self, max: usize) -> bool {
        self.bytes > max / 2 || self.own.len() > MAX_OWN / 2 || self.all.len() > MAX_BODIES / 2
    }

    pub(super) fn has_only_own(&self) -> bool {
        self.own.len() == self.all.len()
    }

    /// Number of payloads that are fetched from partners.
    pub(super) fn fetching(&self) -> usize {
        self.incomplete() - self.ordered
    }

    pub(super) fn incomplete(&self) -> usize {
        self.all.len() - self.own.len() - self.cached[0].len() - self.cached[1].len()
    }

    pub(super) fn get(&self, short: ShortId) -> Option<&Body> {
        self.all.get(&short).map(|body| &**body)
    }

    pub(super) fn get_mut(&mut self, short: ShortId) -> Option<&mut Body> {
        self.all.get_mut(&short).map(|body| &mut **body)
    }

    /// Inserts a payload whose short id is free. Only own payloads are whole from the start.
    pub(super) fn insert(&mut self, short: ShortId, mut body: Body) {
        if body.is_whole() {
            self.published += 1;
            body.rank = self.published;
            self.own.insert((body.rank, short));
            self.own_bytes += body.manifest.len as usize;
        }
        self.bytes += body.manifest.len as usize;
        self.ordered += usize::from(body.is_ordered);
        body.is_listed = if body.is_whole() { !body.open } else { !body.is_ordered };
        self.unsettled.extend(body.is_listed.then_some(short));
        self.all.insert(short, Box::new(body));
    }

    /// Leaves an ordered payload to the partners.
    pub(super) fn cancel_order(&mut self, now: Instant, short: ShortId) {
        let Some(body) = self.all.get_mut(&short).filter(|body| body.is_ordered) else { return };
        (body.is_ordered, body.is_listed, body.touched) = (false, true, now);
        self.ordered -= 1;
        self.unsettled.push(short);
    }

    /// Enters a whole payload of another member into the cache, or moves it to the time of its last use.
    pub(super) fn cache(&mut self, short: ShortId) {
        let Some(body) = self.all.get_mut(&short) else { return };
        self.ordered -= usize::from(core::mem::take(&mut body.is_ordered));
        let cached = &mut self.cached[usize::from(body.is_confirmed)];
        cached.remove(&(body.rank, short));
        body.rank = body.touched.as_micros();
        cached.insert((body.rank, short));
    }

    /// Notes that all members behind this one have a payload.
    pub(super) fn confirm(&mut self, now: Instant, short: ShortId) {
        let Some(body) = self.all.get_mut(&short).filter(|body| body.is_whole()) else { return };
        (body.is_confirmed, body.open, body.touched) = (true, true, now);
        if self.cached[0].remove(&(body.rank, short)) {
            body.rank = now.as_micros();
            self.cached[1].insert((body.rank, short));
        }
    }

    /// Notes that a member lacks a payload. Returns whether it is here.
    pub(super) fn remind(&mut self, now: Instant, short: ShortId) -> bool {
        let Some(body) = self.all.get_mut(&short).filter(|body| body.is_whole()) else { return false };
        (body.is_confirmed, body.touched) = (false, now);
        if self.cached[1].remove(&(body.rank, short)) {
            self.cached[0].insert((body.rank, short));
        }
        true
    }

    pub(super) fn remove(&mut self, short: ShortId) -> Option<Body> {
        let body = self.all.remove(&short)?;
        self.bytes -= body.manifest.len as usize;
        self.ordered -= usize::from(body.is_ordered);
        if self.own.remove(&(body.rank, short)) {
            self.own_bytes -= body.manifest.len as usize;
        }
        self.cached[usize::from(body.is_confirmed)].remove(&(body.rank, short));
        if let Some(at) = body.is_listed.then(|| self.position(short)).flatten() {
            self.unsettled.remove(at);
        }
        Some(*body)
    }

    /// Removes payloads from `unsettled` that are whole and open to all.
    pub(super) fn settle(&mut self) {
        let all = &mut self.all;
        self.unsettled.retain(|short| {
            all.get_mut(short).is_some_and(|body| {
                body.is_listed = !body.is_whole() || !body.open;
                body.is_listed
            })
        });
    }

    /// Returns the index of an unsettled payload.
    pub(super) fn position(&self, short: ShortId) -> Option<usize> {
        self.unsettled.iter().position(|unsettled| *unsettled == short)
    }

    /// Number of unsettled payloads. [`Self::unsettled_mut`] takes an index below it.
    pub(super) fn unsettled_len(&self) -> usize {
        self.unsettled.len()
    }

    pub(super) fn unsettled_mut(&mut self, at: usize) -> Option<(ShortId, &mut Body)> {
        let short = *self.unsettled.get(at)?;
        self.get_mut(short).map(|body| (short, body))
    }

    pub(super) fn unsettled(&self) -> impl Iterator<Item = (ShortId, &Body)> {
        self.unsettled.iter().filter_map(|short| Some((*short, self.get(*short)?)))
    }

    /// Returns the oldest own payload. A member that asks for one payload may lack all later ones, so none of those goes
    /// before it.
    pub(super) fn oldest_own(&self) -> Option<(ShortId, &Body)> {
        let (_, short) = *self.own.first()?;
        Some((short, self.get(short)?))
    }

    /// Returns the least recently used payload among the confirmed or the other ones in the cache, and its last use.
    pub(super) fn oldest_cached(&mut self, is_confirmed: bool) -> Option<(ShortId, Instant)> {
        loop {
            let (rank, short) = *self.cached[usize::from(is_confirmed)].first()?;
            let touched = self.all.get(&short)?.touched;
            if rank == touched.as_micros() {
                return Some((short, touched));
            }
            self.cache(short);
        }
    }

    pub(super) fn keys(&self) -> impl Iterator<Item = ShortId> {
        self.all.keys().copied()
    }

    /// Forgets a partner, whose slot another one may get.
    pub(super) fn forget_partner(&mut self, slot: PartnerSlot) {
        self.all.values_mut().for_each(|body| body.forget_partner(slot));
    }
}
