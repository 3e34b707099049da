//! Per-neighbour state and packets for confirming and streaming large payloads.

use alloc::vec::Vec;
use core::time::Duration;

use super::capacity::base_timeout;
use super::stream::{Orders, Supply};
use super::{Bulk, Intent};
use crate::broadcast::overlay::slots::{LinkSlot, Slots};
use crate::budget::Budget;
use crate::lane::Lane;
use crate::membership::MemberIndex;
use crate::peer::Peer;
use crate::protocol::{Cx, Target};
use crate::time::Instant;
use crate::wire::Writer;
use crate::wire::broadcast::ShortId;
use crate::wire::streamed::Status;

/// The order in which the kinds of status entry are written to a packet. A status entry confirms a payload or asks for
/// a confirmation.
const STATUS_KINDS: [Status; 3] = [Status::Confirmed, Status::Doubtful, Status::Question];
/// Maximum number of status entries of each kind queued for a neighbour.
const MAX_STATUSES: usize = 8192;
/// How long status entries are delayed for batching.
const STATUS_DELAY: Duration = Duration::from_millis(10);

#[derive(Debug)]
pub(super) struct Neighbour<P> {
    pub(super) row: MemberIndex,
    addr: P,
    /// The ranges of parts that this node has asked the neighbour to stream.
    pub(super) orders: Orders,
    /// The ranges of parts that the neighbour has asked this node to stream.
    pub(super) supply: Supply,
    /// When this link was last seen to be part of the tree. This is updated only when a large payload is announced.
    pub(super) was_branch: Option<Instant>,
    statuses: [Vec<ShortId>; STATUS_KINDS.len()],
    /// For each transport (datagram and stream), whether a packet to this neighbour is already queued.
    queued: [bool; 2],
}

/// The neighbours, indexed by link slot.
#[derive(Debug)]
pub(super) struct Neighbours<P> {
    slots: Vec<Option<Neighbour<P>>>,
    max_statuses: usize,
    /// When to send the batched status entries.
    pub(super) flush_at: Option<Instant>,
    /// When to check for overdue stream requests and confirmations.
    pub(super) review_at: Option<Instant>,
}

impl<P: Peer> Neighbours<P> {
    pub(super) fn new() -> Self {
        Self { slots: Vec::new(), max_statuses: MAX_STATUSES, flush_at: None, review_at: None }
    }

    pub(super) fn keep_to(&mut self, budget: &Budget) {
        self.max_statuses = budget.cap_small(MAX_STATUSES);
    }

    pub(super) fn get(&self, slot: LinkSlot) -> Option<&Neighbour<P>> {
        self.slots.get(usize::from(slot))?.as_ref()
    }

    pub(super) fn get_mut(&mut self, slot: LinkSlot) -> Option<&mut Neighbour<P>> {
        self.slots.get_mut(usize::from(slot))?.as_mut()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (LinkSlot, &Neighbour<P>)> {
        (0..).zip(&self.slots).filter_map(|(slot, neighbour)| Some((slot, neighbour.as_ref()?)))
    }

    pub(super) fn all(&self) -> Slots {
        self.iter().map(|(slot, _)| slot).collect()
    }

    /// Returns the state of the neighbour on link `slot`, creating that state if necessary.
    pub(super) fn get_or_insert(&mut self, slot: LinkSlot, row: MemberIndex, addr: &P) -> &mut Neighbour<P> {
        let at = usize::from(slot);
        if at >= self.slots.len() {
            self.slots.resize_with(at + 1, || None);
        }
        self.slots[at].get_or_insert_with(|| Neighbour {
            row,
            addr: addr.clone(),
            orders: Orders::new(),
            supply: Supply::default(),
            was_branch: None,
            statuses: Default::default(),
            queued: [false; 2],
        })
    }

    /// Queues a status entry for a neighbour. If the queue is full, the entry is dropped and recovered like a lost
    /// packet.
    pub(super) fn queue_status(&mut self, now: Instant, slot: LinkSlot, status: Status, short: ShortId) {
        let max_statuses = self.max_statuses;
        let Some(neighbour) = self.get_mut(slot) else { return };
        let statuses = STATUS_KINDS.iter().zip(&mut neighbour.statuses).find(|(of, _)| **of == status);
        if let Some((_, statuses)) = statuses.filter(|(_, statuses)| statuses.len() < max_statuses) {
            statuses.push(short);
            self.flush_at.get_or_insert(now + STATUS_DELAY);
        }
    }

    pub(super) fn review_by(&mut self, at: Instant) {
        self.review_at = Some(self.review_at.map_or(at, |due| due.min(at)));
    }
}

impl<P> Neighbour<P> {
    fn has_control_entries(&self) -> bool {
        self.statuses.iter().any(|statuses| !statuses.is_empty())
    }
}

impl<P: Peer> Bulk<P> {
    /// Queues a packet for a neighbour, unless one is already queued on that lane.
    pub(super) fn flush(&mut self, cx: &mut Cx<'_, P>, slot: LinkSlot, lane: Lane) {
        let Some(neighbour) = self.neighbours.get_mut(slot).filter(|_| !self.intents.is_full(lane)) else { return };
        if !core::mem::replace(&mut neighbour.queued[lane as usize], true) {
            let to = Target { lane, row: Some(neighbour.row), ..Target::to(neighbour.addr.clone()) };
            self.intents.push(cx.stats, to, Intent::Neighbour(slot));
        }
    }

    pub(super) fn write_to_neighbour(
        &mut self,
        cx: &mut Cx<'_, P>,
        to: &Target<P>,
        slot: LinkSlot,
        packet: &mut Writer<'_>,
    ) {
        let Some(neighbour) = self.neighbours.get_mut(slot).filter(|one| one.addr == to.addr) else { return };
        neighbour.queued[to.lane as usize] = false;
        let header = packet.len();
        for (status, statuses) in
            STATUS_KINDS.iter().zip(&mut neighbour.statuses).filter(|(_, statuses)| !statuses.is_empty())
        {
            statuses.drain(..status.write(statuses, packet));
        }
        let mut has_more = neighbour.has_control_entries();
        if to.lane == Lane::Stream {
            has_more |= self.write_orders(cx, slot, packet);
            has_more |= self.write_spans(cx, slot, header, packet);
        }
        if has_more && packet.len() > header {
            self.flush(cx, slot, to.lane);
        }
    }

    /// Handles the neighbours' expired timers.
    pub(super) fn handle_neighbour_timers(&mut self, cx: &mut Cx<'_, P>) {
        if self.neighbours.review_at.take_if(|at| *at <= cx.now).is_some() {
            let mut is_streaming = false;
            for slot in self.neighbours.all().iter() {
                is_streaming |= self.review_orders(cx, slot);
                is_streaming |= self.review_supply(cx, slot);
            }
            let (soon, next) = (cx.now + base_timeout(cx), self.review_confirmations(cx));
            self.neighbours.review_at = if is_streaming { Some(soon) } else { next.map(|next| next.max(soon)) };
        }
        if self.neighbours.flush_at.take_if(|at| *at <= cx.now).is_some() {
            let waiting: Slots =
                self.neighbours.iter().filter(|(_, one)| one.has_control_entries()).map(|(at, _)| at).collect();
            waiting.iter().for_each(|slot| self.flush(cx, slot, Lane::Datagram));
        }
    }

    /// Clears a link's state so that its slot can be reused.
    pub(in crate::broadcast) fn forget_link(&mut self, slot: LinkSlot) {
        if let Some(neighbour) = self.neighbours.slots.get_mut(usize::from(slot)).and_then(Option::take) {
            self.abandoned_orders.extend(neighbour.orders.bodies().map(|short| (short, Some(neighbour.row))));
        }
        self.confirmations.forget_link(slot);
    }
}
