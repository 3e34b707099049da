//! The receiving side of payload streaming: requests ranges of parts (*orders*) from a neighbour and stores the
//! responses.

use core::time::Duration;

use gossip_collections::VecDeque;

use super::{MAX_ORDERS, STREAMING_FOR, streams};
use crate::broadcast::bulk::Bulk;
use crate::broadcast::bulk::backlog::Deferred;
use crate::broadcast::bulk::body::Body;
use crate::broadcast::bulk::capacity::{IDLE, MAX_FETCHING, base_timeout};
use crate::broadcast::bulk::pushed::is_pushed;
use crate::broadcast::overlay::slots::LinkSlot;
use crate::lane::Lane;
use crate::path::Stream;
use crate::peer::Peer;
use crate::protocol::Cx;
use crate::time::Instant;
use crate::wire::broadcast::ShortId;
use crate::wire::streamed::{Order, Span};
use crate::wire::{Item as _, Writer, tag};

/// Maximum RTT for streaming. On longer paths, downloading from partners is faster and TCP suffers more from loss.
const MAX_STREAM_RTT: Duration = Duration::from_millis(10);
/// Initial size of the window, which limits the bytes that have been requested but not yet received.
const INITIAL_WINDOW: usize = 16 << 10;
/// Maximum size of the window. It stays below the 1 MiB that transports queue per peer.
const MAX_WINDOW: usize = 768 << 10;
/// A stream request can grow the window only if it completes within this time. Otherwise it counts as late. To reach
/// the maximum window, a link must deliver `MAX_WINDOW / GROWTH` bytes in this time, which is about 4 MB/s.
const FAST_ORDER_TIME: Duration = Duration::from_millis(50);
/// When a request completes in time, the window grows to this multiple of the bytes that were outstanding when the
/// request was sent.
const GROWTH: usize = 4;
/// A link is considered too slow for streaming once this many requests have completed late without the window growing.
/// A link that has reached the maximum window is exempt.
const MAX_LATE: u8 = 4;
/// Timeout for the first frame from a neighbour, in multiples of [`base_timeout`].
const FIRST_FRAME_TIMEOUTS: u32 = 5;
/// Timeout for each subsequent frame, in multiples of `base_timeout`.
const STALL_TIMEOUTS: u32 = 20;

/// An outstanding request for a neighbour to stream a range of parts.
#[derive(Clone, Copy, Debug)]
struct PendingOrder {
    /// The requested parts that have not arrived yet.
    rest: Order,
    /// Total size of the parts in `rest`.
    bytes: usize,
    at: Instant,
    /// Number of bytes that were outstanding on the link when this request was sent, including the bytes that it asks
    /// for.
    depth: usize,
}

/// This node's *orders* to a neighbour: requests to stream ranges of parts.
#[derive(Debug)]
pub(in crate::broadcast::bulk) struct Orders {
    /// Whether the neighbour has advertised that it streams payloads on request.
    pub(in crate::broadcast::bulk) are_accepted: bool,
    /// Whether an RTT of at most `MAX_STREAM_RTT` was ever measured. This flag is never reset, because later samples
    /// may include queueing delay.
    is_near: bool,
    /// Payloads that still have to be requested from the neighbour, each with the number of its first unrequested part.
    wanted: VecDeque<(ShortId, u32)>,
    open: VecDeque<PendingOrder>,
    open_bytes: usize,
    window: usize,
    late: u8,
    last: Option<Instant>,
    /// Whether any frame has arrived from the neighbour.
    has_received: bool,
    /// The time from which the timeout for the next frame is measured.
    waits_since: Instant,
}

impl Orders {
    pub(in crate::broadcast::bulk) fn new() -> Self {
        Self {
            are_accepted: false,
            is_near: false,
            wanted: VecDeque::new(),
            open: VecDeque::new(),
            open_bytes: 0,
            window: INITIAL_WINDOW,
            late: 0,
            last: None,
            has_received: false,
            waits_since: Instant::ZERO,
        }
    }

    /// Returns the ids of the payloads that are expected from the neighbour. An id may appear more than once.
    pub(in crate::broadcast::bulk) fn bodies(&self) -> impl Iterator<Item = ShortId> {
        self.open.iter().map(|open| open.rest.body).chain(self.wanted.iter().map(|(short, _)| *short))
    }

    /// Records that a frame arrived from the neighbour.
    pub(in crate::broadcast::bulk) fn on_frame(&mut self, now: Instant, stream: &mut Stream) {
        if !self.has_received || self.window == MAX_WINDOW {
            // The connection works, so any earlier timeout was probably caused by slow connection setup or a paused
            // process.
            stream.handle_heard();
        }
        stream.was_near |= self.is_near;
        self.has_received = true;
        self.waits_since = now;
    }

    /// Whether enough of the window is free to justify sending more stream requests.
    fn are_due(&self) -> bool {
        !self.wanted.is_empty() && self.open_bytes <= self.window / 4 * 3 && self.open.len() < MAX_ORDERS
    }

    /// Updates the window after a stream request completes. Returns whether the link is too slow for large payloads.
    fn update_window(&mut self, now: Instant, filled: &PendingOrder) -> bool {
        let grown = (filled.depth * GROWTH).min(MAX_WINDOW);
        if now > filled.at + FAST_ORDER_TIME {
            self.late = self.late.saturating_add(1);
            return self.late >= MAX_LATE && self.window < MAX_WINDOW;
        }
        if grown > self.window + self.window / 2 {
            self.late = 0;
        }
        self.window = self.window.max(grown);
        false
    }
}

impl<P: Peer> Bulk<P> {
    /// Whether to stream a payload from the neighbour that sent its manifest. Pushing has lower latency for small
    /// payloads, so those are streamed only at high message rates.
    pub(in crate::broadcast::bulk) fn prefers_stream(
        &mut self,
        cx: &Cx<'_, P>,
        (slot, round_trip): (LinkSlot, Duration),
        is_pushed: bool,
    ) -> bool {
        let Some(orders) = self.neighbours.get_mut(slot).map(|neighbour| &mut neighbour.orders) else { return false };
        orders.is_near |= round_trip <= MAX_STREAM_RTT;
        (!is_pushed || orders.last.is_some_and(|at| cx.now < at + STREAMING_FOR)) && self.may_order(cx, slot)
    }

    /// Returns a link on which a deferred payload can be streamed now: the one to its supplier, or to its origin.
    ///
    /// Both had the manifest before this node. Any other neighbour might be waiting for this node to supply it.
    pub(in crate::broadcast::bulk) fn choose_supplier(&self, cx: &Cx<'_, P>, deferred: &Deferred) -> Option<LinkSlot> {
        let link_to = |row| {
            let (slot, _) = self.neighbours.iter().find(|(_, neighbour)| neighbour.row == row)?;
            self.may_order(cx, slot).then_some(slot)
        };
        let origin = deferred.message.id.origin();
        link_to(deferred.supplier?)
            .or_else(|| link_to(cx.table.find(origin.id).filter(|row| cx.table.is_member(*row, origin))?))
    }

    fn may_order(&self, cx: &Cx<'_, P>, slot: LinkSlot) -> bool {
        self.neighbours.get(slot).is_some_and(|neighbour| {
            let Orders { are_accepted, is_near, .. } = neighbour.orders;
            let has_lane = streams(cx.config) && cx.table.takes_frames(neighbour.row, cx.now);
            let stream = cx.table.stream(neighbour.row);
            let is_near = is_near || stream.is_some_and(|stream| stream.was_near);
            let is_fit = stream.is_none_or(|stream| stream.is_fit_for_payloads(cx.now));
            // Avoid streaming on lossy paths. TCP mistakes random loss for congestion, whereas downloads from partners
            // do not.
            are_accepted && is_near && has_lane && is_fit && !cx.table.loss.drops_packets()
        })
    }

    /// Adds a payload to the store, and asks the neighbour to stream it as soon as the window allows.
    pub(in crate::broadcast::bulk) fn order(
        &mut self,
        cx: &mut Cx<'_, P>,
        slot: LinkSlot,
        short: ShortId,
        mut body: Body,
    ) {
        body.is_ordered = true;
        self.bodies.insert(short, body);
        let Some(orders) = self.neighbours.get_mut(slot).map(|neighbour| &mut neighbour.orders) else { return };
        if orders.open.is_empty() && orders.wanted.is_empty() {
            orders.waits_since = cx.now;
        }
        orders.wanted.push_back((short, 0));
        orders.last = Some(cx.now);
        if orders.are_due() {
            self.flush(cx, slot, Lane::Stream);
        }
        self.neighbours.review_by(cx.now + base_timeout(cx));
    }

    /// Writes as many stream requests as the window allows. Returns true if any of them did not fit into the frame.
    pub(in crate::broadcast::bulk) fn write_orders(
        &mut self,
        cx: &Cx<'_, P>,
        slot: LinkSlot,
        packet: &mut Writer<'_>,
    ) -> bool {
        let orders = self.neighbours.get_mut(slot).map(|neighbour| &mut neighbour.orders);
        let Some(orders) = orders.filter(|orders| orders.are_due()) else { return false };
        let written = packet.list(tag::BODY_ORDER, |w| {
            while orders.open_bytes < orders.window && orders.open.len() < MAX_ORDERS {
                let Some((short, first)) = orders.wanted.front().copied() else { break };
                let Some(body) = self.bodies.get(short).filter(|body| body.is_ordered && first < body.parts()) else {
                    orders.wanted.pop_front();
                    continue;
                };
                let room = (orders.window - orders.open_bytes).min(orders.window / 2);
                let count = room.div_ceil(body.manifest.part.into()) as u32;
                let rest = Order { body: short, first, count: count.min(body.parts() - first) };
                rest.write(w)?;
                let bytes = body.range(first, rest.count).len();
                orders.open_bytes += bytes;
                orders.open.push_back(PendingOrder { rest, bytes, at: cx.now, depth: orders.open_bytes });
                orders.last = Some(cx.now);
                orders.wanted.pop_front();
                if first + rest.count < body.parts() {
                    orders.wanted.push_front((short, first + rest.count));
                }
                return Ok(true);
            }
            Ok(false)
        });
        if written == 0 && orders.wanted.is_empty() {
            // The neighbour pushed the parts before this node could request them. Send an empty request anyway, because
            // it tells the neighbour to stop pushing.
            _ = packet.section(tag::BODY_ORDER, |_| Ok(()));
        }
        orders.are_due()
    }

    pub(in crate::broadcast::bulk) fn handle_span(&mut self, cx: &mut Cx<'_, P>, slot: LinkSlot, span: &Span<'_>) {
        let Some(orders) = self.neighbours.get_mut(slot).map(|neighbour| &mut neighbour.orders) else { return };
        let Span { body: short, first, bytes } = *span;
        let Some(at) = orders.open.iter().position(|open| (open.rest.body, open.rest.first) == (short, first)) else {
            cx.stats.bulk_unasked += 1;
            return;
        };
        let open = &mut orders.open[at];
        let body = self.bodies.get_mut(short).filter(|body| body.is_ordered);
        let count = body.as_ref().and_then(|body| body.count(first, bytes)).filter(|_| bytes.len() <= open.bytes);
        // The request ends if the neighbour rejects it, or sends parts that are invalid or no longer needed.
        let filled = if count.is_some() { bytes.len() } else { open.bytes };
        open.bytes -= filled;
        open.rest.first += count.unwrap_or(0);
        orders.open_bytes -= filled;
        let ended = if open.bytes == 0 { orders.open.remove(at) } else { None };
        let is_slow = ended.is_some_and(|ended| count.is_some() && orders.update_window(cx.now, &ended));
        let is_due = orders.are_due();
        match body.zip(count) {
            Some((body, count)) => {
                cx.stats.bulk_parts += u64::from(count);
                let completion = body.put(cx.now, cx.hashes, first..first + count, bytes);
                self.on_parts_stored(cx, short, first..first + count, completion);
            }
            None => self.abandoned_orders.push((short, None)),
        }
        if is_slow {
            let wanted = self.neighbours.get(slot).into_iter().flat_map(|neighbour| neighbour.orders.wanted.iter());
            let is_large = |short: &ShortId| self.bodies.get(*short).is_some_and(|body| !is_pushed(&body.manifest));
            self.abandoned_orders.extend(wanted.map(|(short, _)| *short).filter(is_large).map(|short| (short, None)));
        }
        if is_due {
            self.flush(cx, slot, Lane::Stream);
        }
    }

    /// Abandons stream requests that have timed out. Returns whether the link still needs to be monitored.
    pub(in crate::broadcast::bulk) fn review_orders(&mut self, cx: &mut Cx<'_, P>, slot: LinkSlot) -> bool {
        let Some(neighbour) = self.neighbours.get_mut(slot) else { return false };
        let row = neighbour.row;
        let (has_lane, orders) = (cx.table.takes_frames(row, cx.now), &mut neighbour.orders);
        if orders.open.is_empty() && orders.wanted.is_empty() {
            return false;
        }
        let waits = if orders.has_received { STALL_TIMEOUTS } else { FIRST_FRAME_TIMEOUTS };
        if !has_lane || cx.now >= orders.waits_since + base_timeout(cx) * waits {
            self.abandoned_orders.extend(orders.bodies().map(|short| (short, Some(row))));
            orders.open.clear();
            orders.wanted.clear();
            orders.open_bytes = 0;
            cx.table.stream_mut(neighbour.row).handle_silence(cx.now);
            return false;
        }
        // An individual frame can be lost if the transport's queue is full or the connection is replaced.
        while let Some(lost) = orders.open.front().copied().filter(|open| cx.now >= open.at + IDLE) {
            orders.open.pop_front();
            orders.open_bytes -= lost.bytes;
            self.abandoned_orders.push((lost.rest.body, None));
        }
        if orders.are_due() {
            self.flush(cx, slot, Lane::Stream);
        }
        true
    }

    /// Falls back to downloading from partners for payloads whose stream transfer was abandoned.
    pub(in crate::broadcast::bulk) fn fall_back_to_partners(&mut self, cx: &mut Cx<'_, P>) {
        let mut origin = None;
        for (short, supplier) in core::mem::take(&mut self.abandoned_orders) {
            let Some(body) = self.bodies.get(short).filter(|body| body.is_ordered) else { continue };
            origin = Some(body.message.id.origin);
            if !body.have.is_empty() || self.bodies.fetching() < MAX_FETCHING {
                self.bodies.cancel_order(cx.now, short);
            } else if let Some(Body { message, manifest, progress, is_stale, .. }) = self.forget(short) {
                self.defer(cx, Deferred { short, message, manifest, progress, supplier, is_stale });
            }
        }
        let Some(origin) = origin else { return };
        self.add_origin_as_source(cx, origin, base_timeout(cx));
        for slot in self.neighbours.all().iter() {
            self.neighbours.get(slot).map(|one| one.row).into_iter().for_each(|row| self.try_add_source(cx, row));
        }
        self.partners.iter_mut().for_each(|(_, partner)| partner.ask_at = cx.now);
        self.tick_soon(cx);
        self.resume_supply(cx);
    }
}
