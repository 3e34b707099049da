//! Payloads that are here or being fetched, by the short ids of their messages.

use alloc::vec::Vec;
use core::time::Duration;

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
    all: BTreeMap<ShortId, Body>,
    /// Payloads with missing parts, and own ones that are not open to all yet. Only these need work for each packet.
    unsettled: Vec<ShortId>,
    /// Own payloads, in the order of their messages.
    own: BTreeSet<(u64, ShortId)>,
    published: u64,
    /// Whole payloads of others, by a time at which they were used. They may have been used again since.
    cached: BTreeSet<(u64, ShortId)>,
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

    pub(super) fn has_only_own(&self) -> bool {
        self.own.len() == self.all.len()
    }

    /// Number of payloads with missing parts.
    pub(super) fn fetching(&self) -> usize {
        self.all.len() - self.own.len() - self.cached.len()
    }

    pub(super) fn get(&self, short: ShortId) -> Option<&Body> {
        self.all.get(&short)
    }

    pub(super) fn get_mut(&mut self, short: ShortId) -> Option<&mut Body> {
        self.all.get_mut(&short)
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
        self.unsettled.push(short);
        self.all.insert(short, body);
    }

    /// Enters a whole payload of another member into the cache, or moves it to the time of its last use.
    pub(super) fn cache(&mut self, short: ShortId) {
        let Some(body) = self.all.get_mut(&short) else { return };
        self.cached.remove(&(body.rank, short));
        body.rank = body.touched.as_micros();
        self.cached.insert((body.rank, short));
    }

    pub(super) fn remove(&mut self, short: ShortId) -> Option<Body> {
        let body = self.all.remove(&short)?;
        self.bytes -= body.manifest.len as usize;
        if self.own.remove(&(body.rank, short)) {
            self.own_bytes -= body.manifest.len as usize;
        }
        self.cached.remove(&(body.rank, short));
        self.unsettled.retain(|unsettled| *unsettled != short);
        Some(body)
    }

    /// Removes payloads from `unsettled` that are whole and open to all.
    pub(super) fn settle(&mut self) {
        let all = &self.all;
        self.unsettled.retain(|short| all.get(short).is_some_and(|body| !body.is_whole() || !body.open));
    }

    /// Number of unsettled payloads. [`Self::unsettled_mut`] takes an index below it.
    pub(super) fn unsettled_len(&self) -> usize {
        self.unsettled.len()
    }

    pub(super) fn unsettled_mut(&mut self, at: usize) -> Option<(ShortId, &mut Body)> {
        let short = *self.unsettled.get(at)?;
        self.all.get_mut(&short).map(|body| (short, body))
    }

    pub(super) fn unsettled(&self) -> impl Iterator<Item = (ShortId, &Body)> {
        self.unsettled.iter().filter_map(|short| Some((*short, self.all.get(short)?)))
    }

    /// Returns the oldest own payload, if it was not used for `idle`. A member that asks for one payload may lack all
    /// later ones, so none of those goes before it.
    pub(super) fn idle_own(&self, now: Instant, idle: Duration) -> Option<ShortId> {
        let (_, short) = *self.own.first()?;
        (now >= self.all.get(&short)?.touched + idle).then_some(short)
    }

    /// Returns the least recently used payload in the cache, if it was not used for `idle`.
    pub(super) fn idle_cached(&mut self, now: Instant, idle: Duration) -> Option<ShortId> {
        loop {
            let (rank, short) = *self.cached.first()?;
            let touched = self.all.get(&short)?.touched;
            if rank == touched.as_micros() {
                return (now >= touched + idle).then_some(short);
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
