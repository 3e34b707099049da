//! Decides how to obtain a large payload once the message that describes it (its *manifest*) arrives.
//!
//! A neighbour streams or pushes the payload, this node requests it from several members, or the download is deferred.

use super::Bulk;
use super::backlog::Deferred;
use super::body::Body;
use super::capacity::{IDLE, MAX_FETCHING};
use super::pushed::is_pushed;
use crate::broadcast::message::Message;
use crate::broadcast::moment::Moment;
use crate::broadcast::overlay::estimate::Path;
use crate::broadcast::overlay::slots::LinkSlot;
use crate::membership::MemberIndex;
use crate::peer::Peer;
use crate::protocol::Cx;
use crate::wire::broadcast::ShortId;
use crate::wire::bulk::Manifest;

/// How and when a manifest arrived.
pub(super) struct ManifestContext {
    /// The neighbour that sent the manifest.
    pub(super) upstream: Option<(LinkSlot, MemberIndex, Path)>,
    /// Whether topic filtering is active, in which case the neighbour may not have the payload.
    pub(super) is_filtered: bool,
    /// Whether the message rate is high, in which case even small payloads may be streamed.
    pub(super) is_busy: bool,
    /// When the message was published.
    pub(super) published_at: Moment,
    /// Whether the application must be notified of a gap if the download fails.
    pub(super) awaited: bool,
}

impl<P: Peer> Bulk<P> {
    /// Starts downloading a payload, or defers it to the backlog. If the upstream neighbour neither streams nor pushes
    /// the parts, they are requested from the members in `near` and from random members.
    ///
    /// Returns whether the caller must run a tick to send those requests. One tick serves any number of payloads.
    pub(super) fn begin(
        &mut self,
        cx: &mut Cx<'_, P>,
        message: Message,
        ManifestContext { upstream, is_filtered, is_busy, published_at, awaited }: ManifestContext,
        near: impl Iterator<Item = MemberIndex>,
    ) -> bool {
        let short = ShortId::of(cx.hashes.short(message.id.origin()), message.id.sequence);
        if awaited {
            self.awaited.insert(message.id, (short, cx.now));
        }
        // The largest accepted payload is half the size of the store. Publishers apply the same limit.
        let max = cx.config.broadcast.bulk_bytes / 2;
        if self.bodies.get(short).is_some_and(|other| other.is_confirmed && other.message.id != message.id) {
            // Hash collision: another message's payload is stored under this short id. That payload is safe to evict,
            // because all downstream members already have it.
            self.forget(short);
        }
        let is_free = !self.knows(short);
        let manifest = Manifest::decode(message.payload()).ok();
        let Some(manifest) = manifest.filter(|manifest| is_free && manifest.len as usize <= max) else {
            cx.stats.bulk_refused += 1;
            self.abandon(cx, message.id);
            return false;
        };
        if super::has_bulk_writes(&message, &manifest) {
            self.writes_at = Some(cx.now);
        }
        self.review_zone(cx, is_filtered);
        let stale = published_at.age(cx.now) >= IDLE;
        let upstream_row = upstream.map(|(_, row, _)| row);
        let supplier = upstream.filter(|(slot, _, path)| {
            self.prefers_stream(cx, (*slot, path.round_trip), is_pushed(&manifest) && !is_busy) && !stale
        });
        let supplier = supplier.map(|(slot, ..)| slot);
        let upstream = upstream.filter(|_| is_pushed(&manifest) && !is_filtered && supplier.is_none());
        let upstream = upstream.map(|(_, row, path)| (row, path));
        // A payload that a neighbour is pushing bypasses the backlog, because its parts are already in flight.
        let is_next = if stale { self.backlog.is_empty() } else { upstream.is_some() || !self.backlog.has_fresh() };
        let most = if stale { MAX_FETCHING } else { 2 * MAX_FETCHING };
        let has_turn = is_next && (supplier.is_some() || self.bodies.fetching() < most);
        if !(has_turn && self.reserve(cx, manifest.len as usize)) {
            cx.stats.bulk_refused += 1;
            let supplier = upstream_row.or_else(|| cx.table.find(message.id.origin));
            let deferred = Deferred { short, message, manifest, progress: cx.now, supplier, is_stale: stale };
            self.defer(cx, deferred);
            return false;
        }
        if let Some(supplier) = supplier {
            self.order(cx, supplier, short, Body::wanted(cx.now, message, manifest));
            self.tick_soon(cx);
            return false;
        }
        self.bodies.insert(short, Body::wanted(cx.now, message, manifest));
        if let Some(upstream) = upstream {
            self.expect(cx, short, upstream);
            self.take_early(cx, short);
            self.tick_soon(cx);
            return false;
        }
        self.release_idle_sources(cx);
        for row in near {
            self.try_add_source(cx, row);
        }
        self.partners.iter_mut().for_each(|(_, partner)| partner.ask_at = cx.now);
        true
    }
}
