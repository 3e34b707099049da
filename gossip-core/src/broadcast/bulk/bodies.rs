//! The store of large payloads, complete or partial, indexed by short message id.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::time::Duration;

use gossip_collections::{BTreeSet, VecDeque};

use super::body::Body;
use super::partners::PartnerSlot;
use super::short_map::ShortMap;
use crate::random::MapHasher;
use crate::time::Instant;
use crate::wire::broadcast::ShortId;

/// Maximum number of stored payloads.
const MAX_BODIES: usize = 8192;
/// Maximum number of stored payloads that this node published.
const MAX_OWN: usize = 4096;

#[derive(Debug)]
pub(super) struct BodyStore {
    all: ShortMap<Box<Body>>,
    /// Active transfers: the payloads being downloaded from partners, in the order in which their downloads began.
    /// Complete ones stay until the next tick.
    active: Vec<ShortId>,
    /// Whether an active transfer may still be restricted to the sources in this node's zone.
    pub(super) has_zone_restrictions: bool,
    /// This node's payloads whose parts are being offered to one partner each (super-seeding). Those that have left
    /// that phase are removed lazily.
    seeding: VecDeque<ShortId>,
    /// No super-seeding timeout has started before this time.
    seeding_since: Instant,
    /// Payloads published by this node, in order of publication.
    own: BTreeSet<(u64, ShortId)>,
    published: u64,
    /// Two LRU indexes of other members' complete payloads: `[0]` for unconfirmed payloads and `[1]` for confirmed
    /// ones. The timestamps are updated lazily, so a payload may have been used more recently than its entry says.
    cached: [BTreeSet<(u64, ShortId)>; 2],
    /// Number of payloads being streamed from neighbours.
    ordered: usize,
    /// Total size of all payloads, in bytes.
    bytes: usize,
    /// Total size of the payloads that this node published, in bytes.
    own_bytes: usize,
}

impl BodyStore {
    pub(super) fn new(hasher: &MapHasher) -> Self {
        Self {
            all: ShortMap::new(hasher),
            active: Vec::new(),
            has_zone_restrictions: false,
            seeding: VecDeque::new(),
            seeding_since: Instant::ZERO,
            own: BTreeSet::new(),
            published: 0,
            cached: Default::default(),
            ordered: 0,
            bytes: 0,
            own_bytes: 0,
        }
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn is_empty(&self) -> bool {
        self.all.len() == 0
    }

    /// Whether the store has space for a payload of `len` bytes.
    pub(super) fn has_capacity(&self, len: usize, max: usize) -> bool {
        self.bytes.saturating_add(len) <= max && self.all.len() < MAX_BODIES
    }

    /// Whether this node may publish another payload. An eighth of the store is reserved for other members' payloads.
    pub(super) fn has_own_capacity(&self, max: usize) -> bool {
        self.own_bytes <= max - max / 8 && self.own.len() < MAX_OWN
    }

    pub(super) fn is_half_full(&self, max: usize) -> bool {
        self.bytes > max / 2 || self.own.len() > MAX_OWN / 2 || self.all.len() > MAX_BODIES / 2
    }

    pub(super) fn has_only_own(&self) -> bool {
        self.own.len() == self.all.len()
    }

    /// Number of payloads being downloaded from partners.
    pub(super) fn fetching(&self) -> usize {
        self.incomplete() - self.ordered
    }

    pub(super) fn incomplete(&self) -> usize {
        self.all.len() - self.own.len() - self.cached[0].len() - self.cached[1].len()
    }

    #[cfg_attr(feature = "fast", inline)]
    pub(super) fn get(&self, short: ShortId) -> Option<&Body> {
        self.all.get(short).map(|body| &**body)
    }

    #[cfg_attr(feature = "fast", inline)]
    pub(super) fn get_mut(&mut self, short: ShortId) -> Option<&mut Body> {
        self.all.get_mut(short).map(|body| &mut **body)
    }

    /// Inserts a payload. No stored payload may have the same short id, and only a payload that this node published may
    /// be complete when it is inserted.
    pub(super) fn insert(&mut self, short: ShortId, mut body: Body) {
        if body.is_complete() {
            self.published += 1;
            body.rank = self.published;
            self.own.insert((body.rank, short));
            self.own_bytes += body.manifest.len as usize;
            if !body.open {
                self.seeding.push_back(short);
            }
        }
        self.bytes += body.manifest.len as usize;
        self.ordered += usize::from(body.is_ordered);
        body.is_active = !body.is_complete() && !body.is_ordered;
        self.has_zone_restrictions |= body.is_active && !body.crosses_zones;
        self.active.extend(body.is_active.then_some(short));
        self.all.insert(short, Box::new(body));
    }

    /// Stops streaming a payload from a neighbour, so that its remaining parts are requested from partners instead.
    pub(super) fn cancel_order(&mut self, now: Instant, short: ShortId) {
        let Some(body) = self.all.get_mut(short).filter(|body| body.is_ordered) else { return };
        (body.is_ordered, body.is_active, body.touched) = (false, true, now);
        self.ordered -= 1;
        self.has_zone_restrictions |= !body.crosses_zones;
        self.active.push(short);
    }

    /// Adds another member's complete payload to the LRU index, or updates its position there.
    pub(super) fn cache(&mut self, short: ShortId) {
        let Some(body) = self.all.get_mut(short) else { return };
        self.ordered -= usize::from(core::mem::take(&mut body.is_ordered));
        let cached = &mut self.cached[usize::from(body.is_confirmed)];
        cached.remove(&(body.rank, short));
        body.rank = body.touched.as_micros();
        cached.insert((body.rank, short));
    }

    /// Records that all downstream members have a payload.
    pub(super) fn confirm(&mut self, now: Instant, short: ShortId) {
        let Some(body) = self.all.get_mut(short).filter(|body| body.is_complete()) else { return };
        (body.is_confirmed, body.open, body.touched) = (true, true, now);
        if self.cached[0].remove(&(body.rank, short)) {
            body.rank = now.as_micros();
            self.cached[1].insert((body.rank, short));
        }
    }

    /// Records that a member still needs a payload. Returns whether this node has the complete payload.
    pub(super) fn remind(&mut self, now: Instant, short: ShortId) -> bool {
        let Some(body) = self.all.get_mut(short).filter(|body| body.is_complete()) else { return false };
        (body.is_confirmed, body.touched) = (false, now);
        if self.cached[1].remove(&(body.rank, short)) {
            self.cached[0].insert((body.rank, short));
        }
        true
    }

    pub(super) fn remove(&mut self, short: ShortId) -> Option<Body> {
        let body = self.all.remove(short)?;
        self.all.release_if_empty();
        self.bytes -= body.manifest.len as usize;
        self.ordered -= usize::from(body.is_ordered);
        if self.own.remove(&(body.rank, short)) {
            self.own_bytes -= body.manifest.len as usize;
        }
        self.cached[usize::from(body.is_confirmed)].remove(&(body.rank, short));
        if let Some(at) = body.is_active.then(|| self.position(short)).flatten() {
            self.active.remove(at);
        }
        Some(*body)
    }

    /// Removes complete payloads from `active`.
    pub(super) fn prune_active(&mut self) {
        if self.active.len() == self.fetching() {
            return;
        }
        let all = &mut self.all;
        self.active.retain(|short| {
            all.get_mut(*short).is_some_and(|body| {
                body.is_active = !body.is_complete();
                body.is_active
            })
        });
    }

    /// Whether any payload was in the super-seeding phase at the last call of [`Self::take_stalled_seeding`], or has
    /// entered it since.
    pub(super) fn is_seeding(&self) -> bool {
        !self.seeding.is_empty()
    }

    /// Returns the payloads whose super-seeding has stalled for `timeout`. The caller must end that phase.
    pub(super) fn take_stalled_seeding(&mut self, now: Instant, timeout: Duration) -> Vec<ShortId> {
        let since = |short: ShortId| self.all.get(short).filter(|body| !body.open).map(|body| body.since);
        while self.seeding.front().is_some_and(|oldest| since(*oldest).is_none()) {
            self.seeding.pop_front();
        }

        let mut stalled = Vec::new();
        if now >= self.seeding_since + timeout {
            self.seeding_since = now;
            self.seeding.retain(|short| {
                let Some(since) = since(*short) else { return false };
                let is_stalled = now >= since + timeout;
                if is_stalled {
                    stalled.push(*short);
                } else {
                    self.seeding_since = self.seeding_since.min(since);
                }
                !is_stalled
            });
        }
        stalled
    }

    /// Returns the position of a payload among the active transfers.
    pub(super) fn position(&self, short: ShortId) -> Option<usize> {
        self.active.iter().position(|active| *active == short)
    }

    /// Number of active transfers, which bounds the index for [`Self::active_mut`].
    pub(super) fn active_len(&self) -> usize {
        self.active.len()
    }

    pub(super) fn active_mut(&mut self, at: usize) -> Option<(ShortId, &mut Body)> {
        let short = *self.active.get(at)?;
        self.get_mut(short).map(|body| (short, body))
    }

    pub(super) fn active(&self) -> impl Iterator<Item = (ShortId, &Body)> {
        self.active.iter().filter_map(|short| Some((*short, self.get(*short)?)))
    }

    /// Returns the rank and the id of each payload published by this node, oldest first.
    pub(super) fn own(&self) -> impl Iterator<Item = (u64, ShortId)> {
        self.own.iter().copied()
    }

    /// Returns the oldest payload published by this node. This node's payloads are evicted in order of publication,
    /// because a member that requests one may be missing all later ones too.
    pub(super) fn oldest_own(&self) -> Option<(ShortId, &Body)> {
        let (_, short) = *self.own.first()?;
        Some((short, self.get(short)?))
    }

    /// Returns the least recently used confirmed or unconfirmed payload in the cache, and the time of its last use.
    pub(super) fn oldest_cached(&mut self, is_confirmed: bool) -> Option<(ShortId, Instant)> {
        loop {
            let (rank, short) = *self.cached[usize::from(is_confirmed)].first()?;
            let touched = self.all.get(short)?.touched;
            if rank == touched.as_micros() {
                return Some((short, touched));
            }
            self.cache(short);
        }
    }

    pub(super) fn keys(&self) -> impl Iterator<Item = ShortId> {
        self.all.keys_where(|_| true).into_iter()
    }

    /// Clears a partner's state so that its slot can be reused.
    pub(super) fn forget_partner(&mut self, slot: PartnerSlot) {
        for short in self.all.keys_where(|body| body.refers_to(slot)) {
            self.all.get_mut(short).into_iter().for_each(|body| body.forget_partner(slot));
        }
    }
}
