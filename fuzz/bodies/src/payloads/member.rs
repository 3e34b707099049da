//! A node with a record of what it has told its application.

use std::ops::RangeInclusive;

use gossip_core::broadcast::MessageId;
use gossip_core::{Event, Identity, Instant, Node};

use super::BULK_BYTES;
use crate::network::{self, Host};

pub(super) struct Member {
    pub(super) node: Node<u64>,
    /// The messages that were delivered since the last start, in that order.
    pub(super) delivered: Vec<MessageId>,
    pub(super) gaps: Vec<(Identity, RangeInclusive<u64>)>,
    /// The events that have not been checked yet, each with its time.
    pub(super) events: Vec<(Instant, Event<u64>)>,
    /// Since when it has subscribed to the first topic only.
    pub(super) filters_since: Option<Instant>,
    pub(super) has_filtered: bool,
    pub(super) has_restarted: bool,
}

impl Member {
    pub(super) fn new(at: usize, has_streams: bool) -> Self {
        let mut config = network::config();
        config.broadcast.bulk_bytes = BULK_BYTES;
        config.membership.zone = ["x", "y"][at % 2].to_owned();
        config.kv.max_value = 70_000;
        config.transport.stream.take_if(|_| !has_streams);
        Self::of(network::node(at, config))
    }

    fn of(node: Node<u64>) -> Self {
        Self {
            node,
            delivered: Vec::new(),
            gaps: Vec::new(),
            events: Vec::new(),
            filters_since: None,
            has_filtered: false,
            has_restarted: false,
        }
    }

    pub(super) fn restart(&mut self, now: Instant) {
        *self = Self { has_restarted: true, ..Self::of(network::restarted(&self.node, now)) };
        self.node.broadcasts_mut(now).skip_payloads_before(now);
    }

    pub(super) fn has_gap_at(&self, id: MessageId) -> bool {
        let origin = Identity::new(id.origin, id.generation);
        self.gaps.iter().any(|(of, sequences)| *of == origin && sequences.contains(&id.sequence))
    }
}

impl Host for Member {
    fn node(&mut self) -> &mut Node<u64> {
        &mut self.node
    }

    fn deadline(&self) -> Option<Instant> {
        self.node.poll_timeout()
    }

    fn turn(&mut self, now: Instant) {
        if self.deadline().is_some_and(|due| due <= now) {
            self.node.handle_timeout(now);
        }
        while let Some(event) = self.node.poll_event() {
            match &event {
                Event::Broadcast(message) => {
                    assert!(!self.delivered.contains(&message.id), "{:?} is delivered twice", message.id);
                    self.delivered.push(message.id);
                }
                Event::Gap { origin, first, last } => self.gaps.push((*origin, *first..=*last)),
                _ => {}
            }
            self.events.push((now, event));
        }

        let held = self.node.broadcasts().bulk_bytes();
        // One payload of another member may exceed the limit, and a payload takes half of it at most.
        assert!(held <= BULK_BYTES + BULK_BYTES / 2, "payloads take {held} bytes");
    }
}
