//! The layer above a simulated node: a full member's services, or just an event queue for a plain node.

use std::collections::VecDeque;

use gossip_core::{Event, Instant, Layer, Node};
use gossip_member::Services;

/// The layer of a scenario's process. A plain node has no services.
#[derive(Default)]
pub(crate) struct Above {
    pub(in crate::engine) services: Option<Box<Services<u64>>>,
    /// Events that the services have left to the application.
    pub(in crate::engine) events: VecDeque<Event<u64>>,
    /// Whether an application takes the events of a plain node.
    pub(in crate::engine) has_reader: bool,
}

impl Layer<u64> for Above {
    fn port(&self) -> u8 {
        0
    }

    fn handle_event(&mut self, node: &mut Node<u64>, now: Instant, event: &Event<u64>) -> bool {
        if self.services.as_mut().map_or(self.has_reader, |services| !services.handle_event(node, now, event)) {
            self.events.push_back(event.clone());
        }
        true
    }

    fn handle_timeout(&mut self, node: &mut Node<u64>, now: Instant) {
        self.services.iter_mut().for_each(|services| services.handle_timeout(node, now));
    }

    fn poll_timeout(&self) -> Option<Instant> {
        self.services.as_ref()?.poll_timeout()
    }

    fn has_news(&self) -> bool {
        !self.events.is_empty() || self.services.as_ref().is_some_and(|services| services.has_news())
    }
}
