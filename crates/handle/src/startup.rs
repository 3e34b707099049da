//! Runs the core's contacts and readiness beside the node.

use gossip_core::lifecycle::{Contacts, Readiness};
use gossip_core::{Event, Instant, Node, Peer};

pub(crate) struct Startup<P> {
    pub(crate) contacts: Contacts<P>,
    readiness: Readiness<P>,
    /// Whether the application has set contacts or asked for readiness. A layer may have a readiness of its own instead.
    is_active: bool,
    /// Whether the application has joined through another address than the node's own.
    awaits_join: bool,
    /// The end of the time in which the newest contacts should answer.
    answer_by: Option<Instant>,
}

/// The state that calls wait for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Progress {
    /// Whether the node has met another member, or has nobody to ask.
    pub(crate) has_joined: bool,
    pub(crate) is_overdue: bool,
    pub(crate) is_ready: bool,
}

impl<P: Peer> Startup<P> {
    pub(crate) fn new(node: &Node<P>, now: Instant) -> Self {
        Self {
            contacts: Contacts::new(Vec::new(), now),
            readiness: Readiness::new(node, now),
            is_active: false,
            awaits_join: false,
            answer_by: None,
        }
    }

    pub(crate) fn set_contacts(&mut self, node: &mut Node<P>, now: Instant, names: Vec<String>) {
        if names.iter().any(|name| self.contacts.names().all(|known| known != name)) {
            self.expect_cluster(node, now);
        }
        self.contacts.set(now, names);
        self.activate(node, now);
    }

    /// Notes a join through one address.
    pub(crate) fn handle_join(&mut self, node: &Node<P>, now: Instant, contact: &P) {
        if node.members().at(contact).is_none() {
            self.awaits_join = true;
            self.expect_cluster(node, now);
        }
    }

    /// Notes a new way to a cluster. A node that was ready as a cluster of one is not ready for that one.
    pub(crate) fn expect_cluster(&mut self, node: &Node<P>, now: Instant) {
        if node.members().live() > 1 {
            return;
        }
        self.answer_by = Some(now + node.config().membership.join_timeout);
        self.readiness = Readiness::new(node, now);
        if self.awaits_join {
            self.readiness.expect_join();
        }
    }

    pub(crate) fn activate(&mut self, node: &mut Node<P>, now: Instant) {
        self.is_active = true;
        self.readiness.advance(node, &self.contacts, now);
    }

    pub(crate) fn handle_resolved(
        &mut self,
        node: &mut Node<P>,
        now: Instant,
        name: &str,
        found: Result<Vec<P>, String>,
    ) {
        self.contacts.handle_resolved(node, now, name, found);
        self.activate(node, now);
    }

    pub(crate) fn handle_event(&mut self, node: &Node<P>, now: Instant, event: &Event<P>) {
        self.contacts.handle_event(node, now, event);
        self.readiness.handle_event(node, now, event);
    }

    pub(crate) fn handle_timeout(&mut self, node: &mut Node<P>, now: Instant) {
        self.answer_by.take_if(|at| *at <= now);
        if self.contacts.next_timeout().is_some_and(|at| at <= now) {
            self.contacts.handle_timeout(node, now);
        }
        if self.readiness_timeout().is_some_and(|at| at <= now) {
            self.readiness.advance(node, &self.contacts, now);
        }
    }

    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        [self.answer_by, self.contacts.next_timeout(), self.readiness_timeout()].into_iter().flatten().min()
    }

    pub(crate) fn progress(&self, node: &Node<P>) -> Progress {
        Progress {
            has_joined: node.members().live() > 1 || !(self.awaits_join || self.contacts.has_missing()),
            is_overdue: self.answer_by.is_none(),
            is_ready: self.readiness.is_ready(),
        }
    }

    fn readiness_timeout(&self) -> Option<Instant> {
        if self.is_active { self.readiness.poll_timeout() } else { None }
    }
}
