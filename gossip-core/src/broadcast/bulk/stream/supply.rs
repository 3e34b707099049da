//! The sending side of payload streaming: serves a neighbour's requests (*orders*) with runs of parts (*spans*).

use core::time::Duration;

use gossip_collections::VecDeque;

use super::{MAX_ORDERS, STREAMING_FOR, capability, streams};
use crate::broadcast::bulk::Bulk;
use crate::broadcast::bulk::body::Body;
use crate::broadcast::bulk::capacity::{IDLE, base_timeout};
use crate::broadcast::bulk::pushed::is_pushed;
use crate::broadcast::overlay::slots::{LinkSlot, MAX_LINKS, Slots};
use crate::lane::Lane;
use crate::peer::Peer;
use crate::protocol::Cx;
use crate::time::Instant;
use crate::wire::streamed::{Order, Span};
use crate::wire::{List, Writer};

/// At high message rates, a neighbour that requests a streamed payload is assumed to keep doing so for this long.
const REMEMBERED: Duration = Duration::from_secs(30);
/// Keepalive interval for a neighbour that is waiting for streamed parts, in multiples of [`base_timeout`].
const KEEP_ALIVE_TIMEOUTS: u32 = 2;
/// Timeout for a stream request if this node has deferred its own download of the requested payload, in multiples of
/// [`base_timeout`]. The request is rejected once this node has received no part of any payload for this long since the
/// request arrived. Otherwise, neighbours with full stores could wait for each other and deadlock.
const BACKLOG_TIMEOUTS: u32 = 5;
/// Maximum number of streamed copies of a payload, so that peers cannot make this node upload indefinitely.
const MAX_COPIES: u32 = 2 * MAX_LINKS as u32;

/// The ranges of parts that a neighbour has asked this node to stream.
#[derive(Debug, Default)]
pub(in crate::broadcast::bulk) struct Supply {
    /// The parts to send, and when they were requested.
    open: VecDeque<(Order, Instant)>,
    last_order: Option<Instant>,
    last_frame: Instant,
}

/// What to do next with a neighbour's stream request.
enum Step<'a> {
    Send(&'a [u8], u32),
    /// The next part has not arrived yet.
    Wait,
    /// The next part does not fit into the frame.
    Full,
    Refuse,
}

/// Decides how to serve a stream request for a stored payload. `room` is the number of bytes left in the frame.
fn step<'a>(body: &'a Body, order: &Order, room: usize) -> Step<'a> {
    let end = order.first + order.count;
    if order.count == 0 || end > body.parts() || body.streamed > body.parts() * MAX_COPIES {
        return Step::Refuse;
    }
    let fits = body.range(order.first, order.count).len() <= room;
    let most = if fits { order.count } else { (room / usize::from(body.manifest.part)) as u32 };
    let count = (order.first..order.first + most).take_while(|part| body.have.contains(*part)).count() as u32;
    match body.bytes(order.first, count) {
        Some(bytes) if count > 0 => Step::Send(bytes, count),
        _ if body.have.contains(order.first) => Step::Full,
        // Wait only if the payload is being streamed or pushed to this node. If this node is downloading it from
        // partners, the parts arrive out of order, so the neighbour should use partners too.
        _ if body.is_ordered || is_pushed(&body.manifest) => Step::Wait,
        _ => Step::Refuse,
    }
}

impl<P: Peer> Bulk<P> {
    /// Whether a neighbour has recently asked for a payload to be streamed, and is therefore expected to ask for the
    /// next one too. Parts need not be pushed to such a neighbour.
    pub(in crate::broadcast) fn will_order(&self, now: Instant, slot: LinkSlot, is_busy: bool) -> bool {
        let last = self.neighbours.get(slot).and_then(|neighbour| neighbour.supply.last_order);
        last.is_some_and(|at| now < at + if is_busy { REMEMBERED } else { STREAMING_FOR })
    }

    pub(in crate::broadcast::bulk) fn handle_orders(
        &mut self,
        cx: &mut Cx<'_, P>,
        slot: LinkSlot,
        orders: List<'_, Order>,
    ) {
        let Some(neighbour) = self.neighbours.get_mut(slot).filter(|_| streams(cx.config)) else { return };
        let supply = &mut neighbour.supply;
        supply.last_order = Some(cx.now);
        for order in orders.iter() {
            if supply.open.len() < cx.budget.cap(2 * MAX_ORDERS) {
                supply.open.push_back((order, cx.now));
            } else {
                cx.stats.bulk_unserved += 1;
            }
        }
        self.flush(cx, slot, Lane::Stream);
        self.neighbours.review_by(cx.now + base_timeout(cx));
    }

    /// Resumes serving the stream requests that were waiting for parts to arrive at this node.
    pub(in crate::broadcast::bulk) fn resume_supply(&mut self, cx: &mut Cx<'_, P>) {
        let waiting = self.neighbours.iter().filter(|(_, neighbour)| !neighbour.supply.open.is_empty());
        let waiting: Slots = waiting.map(|(slot, _)| slot).collect();
        waiting.iter().for_each(|slot| self.flush(cx, slot, Lane::Stream));
    }

    /// Drops a neighbour's stream requests that have timed out, and retries the rest. Returns whether any remain.
    pub(in crate::broadcast::bulk) fn review_supply(&mut self, cx: &mut Cx<'_, P>, slot: LinkSlot) -> bool {
        let Some(supply) = self.neighbours.get_mut(slot).map(|neighbour| &mut neighbour.supply) else { return false };
        supply.open.retain(|(_, at)| cx.now < *at + IDLE);
        let is_open = !supply.open.is_empty();
        if is_open {
            self.flush(cx, slot, Lane::Stream);
        }
        is_open
    }

    /// Fills a frame with runs of consecutive parts, and returns whether more are ready. `header` is the length of an
    /// empty frame.
    pub(in crate::broadcast::bulk) fn write_spans(
        &mut self,
        cx: &mut Cx<'_, P>,
        slot: LinkSlot,
        header: usize,
        packet: &mut Writer<'_>,
    ) -> bool {
        let Some(supply) = self.neighbours.get_mut(slot).map(|neighbour| &mut neighbour.supply) else { return false };
        let backlog_timeout = base_timeout(cx) * BACKLOG_TIMEOUTS;
        let mut at = 0;
        while let Some((order, ordered_at)) = supply.open.get_mut(at) {
            let is_moving = || cx.now < self.received_at.max(*ordered_at) + backlog_timeout;
            let (short, body) = (order.body, self.bodies.get_mut(order.body));
            let next = match &body {
                Some(body) => step(body, order, packet.room().saturating_sub(Span::OVERHEAD)),
                None if is_moving() && self.backlog.contains(short) => Step::Wait,
                None => Step::Refuse,
            };
            let (bytes, count) = match next {
                Step::Send(bytes, count) => (bytes, count),
                Step::Wait => {
                    at += 1;
                    continue;
                }
                Step::Full if packet.len() > header => break,
                // A part can exceed even an empty frame if its origin has a very large MTU.
                Step::Full | Step::Refuse => (&[][..], 0),
            };
            if (Span { body: short, first: order.first, bytes }).write(packet).is_err() {
                break;
            }
            cx.stats.bulk_served += u64::from(count);
            (order.first, order.count) = (order.first + count, order.count - count);
            if let Some(body) = body.filter(|_| count > 0) {
                body.streamed += count;
                body.touched = cx.now;
            }
            if count == 0 || order.count == 0 {
                supply.open.remove(at);
            }
        }
        let is_due = !supply.open.is_empty() && cx.now >= supply.last_frame + base_timeout(cx) * KEEP_ALIVE_TIMEOUTS;
        if packet.len() == header && is_due {
            capability(cx.config).write(&[], packet);
        }
        if packet.len() > header {
            supply.last_frame = cx.now;
        }
        at < supply.open.len()
    }
}
