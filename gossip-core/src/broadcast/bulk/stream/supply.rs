//! Fills the orders of a neighbour with spans.

use core::time::Duration;

use gossip_collections::VecDeque;

use super::{MAX_ORDERS, STREAMING_FOR, greeting, streams};
use crate::broadcast::bulk::Bulk;
use crate::broadcast::bulk::body::Body;
use crate::broadcast::bulk::pushed::is_pushed;
use crate::broadcast::bulk::room::{IDLE, patience};
use crate::broadcast::overlay::slots::{LinkSlot, MAX_LINKS, Slots};
use crate::lane::Lane;
use crate::peer::Peer;
use crate::protocol::Cx;
use crate::time::Instant;
use crate::wire::streamed::{Order, Span};
use crate::wire::{List, Writer};

/// Time after its last order for which a neighbour is expected to order again when many messages come.
const REMEMBERED: Duration = Duration::from_secs(30);
/// Time after which a neighbour whose orders wait gets an empty frame, in units of [`patience`].
const KEEP_ALIVE_WAITS: u32 = 2;
/// Time without any received part after which orders for the backlog are refused, in units of [`patience`]. Neighbours
/// with full stores could otherwise wait for each other.
const BACKLOG_WAITS: u32 = 5;
/// Maximum number of copies of a payload that are streamed, so that nobody can make this node send for ever.
const MAX_COPIES: u32 = 2 * MAX_LINKS as u32;

/// A neighbour's orders to this node.
#[derive(Debug, Default)]
pub(in crate::broadcast::bulk) struct Supply {
    /// The parts to send, and when they were ordered.
    open: VecDeque<(Order, Instant)>,
    last_order: Option<Instant>,
    last_frame: Instant,
}

/// The next step with an order.
enum Step<'a> {
    Send(&'a [u8], u32),
    /// Its next part is still to come.
    Wait,
    /// The frame has no room for its next part.
    Full,
    Refuse,
}

/// Decides on an order for a payload in the store. `room` is the number of bytes left in the frame.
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
        // Parts from partners come in any order. The neighbour is better off as a partner, too.
        _ if body.is_ordered || is_pushed(&body.manifest) => Step::Wait,
        _ => Step::Refuse,
    }
}

impl<P: Peer> Bulk<P> {
    /// Whether a neighbour is going to order the next payload, so that its parts need not be pushed.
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
        self.neighbours.review_by(cx.now + patience(cx));
    }

    /// Goes on with the orders that waited for parts.
    pub(in crate::broadcast::bulk) fn resume_supply(&mut self, cx: &mut Cx<'_, P>) {
        let waiting = self.neighbours.iter().filter(|(_, neighbour)| !neighbour.supply.open.is_empty());
        let waiting: Slots = waiting.map(|(slot, _)| slot).collect();
        waiting.iter().for_each(|slot| self.flush(cx, slot, Lane::Stream));
    }

    /// Drops orders that the neighbour has given up, and looks at the others again. Returns whether any are left.
    pub(in crate::broadcast::bulk) fn review_supply(&mut self, cx: &mut Cx<'_, P>, slot: LinkSlot) -> bool {
        let Some(supply) = self.neighbours.get_mut(slot).map(|neighbour| &mut neighbour.supply) else { return false };
        supply.open.retain(|(_, at)| cx.now < *at + IDLE);
        let is_open = !supply.open.is_empty();
        if is_open {
            self.flush(cx, slot, Lane::Stream);
        }
        is_open
    }

    /// Fills a frame, which is empty at the length `header`. Returns whether more spans are ready.
    pub(in crate::broadcast::bulk) fn write_spans(
        &mut self,
        cx: &mut Cx<'_, P>,
        slot: LinkSlot,
        header: usize,
        packet: &mut Writer<'_>,
    ) -> bool {
        let Some(supply) = self.neighbours.get_mut(slot).map(|neighbour| &mut neighbour.supply) else { return false };
        let mut at = 0;
        while let Some((order, ordered_at)) = supply.open.get_mut(at) {
            let is_moving = cx.now < self.received_at.max(*ordered_at) + patience(cx) * BACKLOG_WAITS;
            let (short, body) = (order.body, self.bodies.get_mut(order.body));
            let next = match &body {
                Some(body) => step(body, order, packet.room().saturating_sub(Span::OVERHEAD)),
                None if is_moving && self.backlog.contains(short) => Step::Wait,
                None => Step::Refuse,
            };
            let (bytes, count) = match next {
                Step::Send(bytes, count) => (bytes, count),
                Step::Wait => {
                    at += 1;
                    continue;
                }
                Step::Full if packet.len() > header => break,
                // A part that fits no frame comes from a member with very long datagrams.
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
        let is_due = !supply.open.is_empty() && cx.now >= supply.last_frame + patience(cx) * KEEP_ALIVE_WAITS;
        if packet.len() == header && is_due {
            greeting(cx.config).write(&[], packet);
        }
        if packet.len() > header {
            supply.last_frame = cx.now;
        }
        at < supply.open.len()
    }
}
