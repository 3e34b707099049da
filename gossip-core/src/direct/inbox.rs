//! Receives direct messages. Discards duplicates, and rejects messages when the application has no capacity for them.

use core::ops::Bound;

use gossip_collections::BTreeMap;

use super::Direct;
use super::unsaved::Unsaved;
use crate::event::Event;
use crate::event_queue::Kind;
use crate::identity::{Identity, NodeId};
use crate::protocol::Cx;
use crate::time::Instant;
use crate::window::{WINDOW, Window};
use crate::wire::direct::{Message, PORTS};

#[derive(Debug)]
pub(super) struct Inbox {
    senders: BTreeMap<NodeId, Sender>,
    /// Remaining capacity of each port, in messages. With `usize::MAX`, only the event queue's limit applies.
    capacities: [usize; PORTS as usize],
    /// Ports that reject all messages, regardless of capacity.
    closed: [bool; PORTS as usize],
    /// The last sender considered for eviction. The next search resumes after it.
    checked: NodeId,
    pub(super) unsaved: Unsaved,
}

/// The deduplication state for one generation of a sender.
#[derive(Debug)]
struct Sender {
    generation: u64,
    window: Window,
    heard: Instant,
}

impl Inbox {
    pub(super) fn new() -> Self {
        Self {
            senders: BTreeMap::new(),
            capacities: [usize::MAX; PORTS as usize],
            closed: [false; PORTS as usize],
            checked: NodeId::from_bytes([0; 16]),
            unsaved: Unsaved::default(),
        }
    }

    pub(super) fn close(&mut self, port: u8) {
        if let Some(is_closed) = self.closed.get_mut(usize::from(port)) {
            *is_closed = true;
        }
    }

    pub(super) fn set_room(&mut self, port: u8, room: usize) {
        if let Some(known) = self.capacities.get_mut(usize::from(port)) {
            *known = room;
        }
    }

    /// Handles an incoming message, and returns whether it was accepted. A duplicate of an accepted message counts as
    /// accepted. Returns `None` if the message comes from a former generation of the sender.
    pub(super) fn handle<P>(&mut self, cx: &mut Cx<'_, P>, from: Identity, message: Message<'_>) -> Option<bool> {
        let Some(sender) = self.sender(cx, from) else {
            cx.stats.direct_refused += 1;
            return Some(false);
        };
        if sender.generation > from.generation {
            cx.stats.direct_ignored += 1;
            return None;
        }
        if sender.generation < from.generation {
            *sender = Sender::new(from.generation, cx.now);
        }
        sender.heard = cx.now;
        // Sequence numbers below the window count as duplicates. This is safe because senders limit their range of
        // outstanding sequence numbers to the window size, so such a message cannot still be pending.
        if sender.window.contains(message.sequence) {
            cx.stats.direct_duplicates += 1;
            return Some(true);
        }
        let taken = self.take(cx, from, message.port, message.payload);
        if let Some(sender) = self.senders.get_mut(&from.id).filter(|_| taken) {
            sender.window.insert(message.sequence);
            self.unsaved.hold(message.port, (from, message.sequence));
        }
        Some(taken)
    }

    /// Delivers a message to the application. Returns false if the port is full or closed.
    pub(super) fn take<P>(&mut self, cx: &mut Cx<'_, P>, from: Identity, port: u8, data: &[u8]) -> bool {
        let room = &mut self.capacities[usize::from(port)];
        let is_refusing = self.closed[usize::from(port)] || self.unsaved.refuses(port);
        if *room == 0 || is_refusing || !cx.events.has_capacity(Kind::Direct, data.len()) {
            cx.stats.direct_refused += 1;
            return false;
        }
        if *room != usize::MAX {
            *room -= 1;
        }
        cx.stats.direct_received += 1;
        cx.events.push(Event::Direct(Direct { from, port, data: data.into() }));
        true
    }

    fn sender<P>(&mut self, cx: &Cx<'_, P>, from: Identity) -> Option<&mut Sender> {
        if self.senders.len() >= cx.config.direct.max_senders && !self.senders.contains_key(&from.id) {
            self.evict_idle_sender(cx)?;
        }
        Some(self.senders.entry(from.id).or_insert_with(|| Sender::new(from.generation, cx.now)))
    }

    /// Checks the next few senders, and evicts the first one that has been idle for so long that it can no longer be
    /// retransmitting any message.
    fn evict_idle_sender<P>(&mut self, cx: &Cx<'_, P>) -> Option<()> {
        let silence = cx.config.direct.timeout * 2;
        let after = (Bound::Excluded(self.checked), Bound::Unbounded);
        for (id, sender) in self.senders.range(after).chain(self.senders.iter()).take(32) {
            self.checked = *id;
            if sender.heard + silence <= cx.now {
                return self.senders.remove(&self.checked).map(|_| ());
            }
        }
        None
    }
}

impl Sender {
    fn new(generation: u64, now: Instant) -> Self {
        Self { generation, window: Window::new(WINDOW), heard: now }
    }
}
