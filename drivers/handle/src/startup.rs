//! Drives the core's [`Contacts`] and [`Readiness`] state machines alongside the node.

use std::sync::Arc;

use gossip_core::internal::{NodeExt as _, StartupLayer};
use gossip_core::lifecycle::{Contacts, Readiness};
use gossip_core::{Event, Instant, Node, Peer};

use crate::attached::Slot;

/// Number of join attempts for which a leaving node waits if it only knows its peers from a snapshot.
const RESTORED_PEER_ATTEMPTS: u32 = 3;

pub(crate) struct Startup<P: Peer> {
    pub(crate) contacts: Contacts<P>,
    readiness: Readiness<P>,
    /// A layer whose contacts and readiness replace the two above.
    layer: Option<Arc<Slot<dyn StartupLayer<P> + Send>>>,
    /// Whether the application has set contacts, joined or waited for readiness.
    is_active: bool,
    /// Whether the application has started a join through an address other than the node's own.
    awaits_join: bool,
    /// The deadline for the most recently added contacts to respond.
    response_deadline: Option<Instant>,
    /// Whether the node has had a live peer since `response_deadline` was set.
    has_met_peer: bool,
}

/// The startup state that `joined` and `ready` wait for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Progress {
    /// Whether the node has a peer, or has no contact to try.
    pub(crate) has_joined: bool,
    pub(crate) is_overdue: bool,
    pub(crate) is_ready: bool,
}

impl<P: Peer> Startup<P> {
    pub(crate) fn new(node: &Node<P>, now: Instant) -> Self {
        Self {
            contacts: Contacts::new(Vec::new(), now),
            readiness: Readiness::new(node, now),
            layer: None,
            is_active: false,
            awaits_join: false,
            response_deadline: None,
            has_met_peer: false,
        }
    }

    pub(crate) fn delegate(&mut self, node: &Node<P>, now: Instant, layer: Arc<Slot<dyn StartupLayer<P> + Send>>) {
        self.layer = Some(layer);
        self.response_deadline = Some(now + node.config().membership.join_timeout);
    }

    pub(crate) fn with_contacts<R>(&self, read: impl FnOnce(&Contacts<P>) -> R) -> R {
        match &self.layer {
            Some(layer) => read(layer.lock().contacts()),
            None => read(&self.contacts),
        }
    }

    pub(crate) fn contact_names(&self) -> Vec<String> {
        self.with_contacts(|contacts| contacts.names().map(String::from).collect())
    }

    pub(crate) fn set_contacts(&mut self, node: &mut Node<P>, now: Instant, names: Vec<String>) {
        let known = self.contact_names();
        if names.iter().any(|name| !known.contains(name)) {
            self.expect_cluster(node, now);
        }
        if let Some(layer) = &self.layer {
            return layer.lock().set_contacts(node, now, names);
        }
        self.contacts.set(now, names);
        self.activate(node, now);
    }

    /// Records a join through a single address.
    pub(crate) fn handle_join(&mut self, node: &mut Node<P>, now: Instant, contact: &P) {
        if node.members().at(contact).is_none() {
            self.awaits_join = true;
            self.expect_cluster(node, now);
            if node.members().live() <= 1 {
                self.activate(node, now);
            }
        }
    }

    /// Records that the node may now reach a cluster. If it was ready as a cluster of one, readiness is reset.
    pub(crate) fn expect_cluster(&mut self, node: &Node<P>, now: Instant) {
        if node.members().live() > 1 {
            return;
        }
        self.response_deadline = Some(now + node.config().membership.join_timeout);
        self.has_met_peer = false;
        self.readiness = Readiness::new(node, now);
        if self.awaits_join {
            self.readiness.expect_join();
        }
    }

    pub(crate) fn activate(&mut self, node: &mut Node<P>, now: Instant) {
        if self.layer.is_some() {
            return;
        }
        if !self.is_active && node.members().live() > 1 {
            // Others have joined this node, so it is in a cluster even if its new contacts never respond.
            self.readiness = Readiness::new(node, now);
        }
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
        self.has_met_peer |= node.members().live() > 1;
        self.contacts.handle_event(node, now, event);
        self.readiness.handle_event(node, now, event);
    }

    pub(crate) fn handle_timeout(&mut self, node: &mut Node<P>, now: Instant) {
        self.response_deadline.take_if(|at| *at <= now);
        if self.contacts.poll_timeout().is_some_and(|at| at <= now) {
            self.contacts.handle_timeout(node, now);
        }
        if self.readiness_timeout().is_some_and(|at| at <= now) {
            self.readiness.advance(node, &self.contacts, now);
        }
    }

    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        [self.response_deadline, self.contacts.poll_timeout(), self.readiness_timeout()].into_iter().flatten().min()
    }

    pub(crate) fn progress(&self, node: &Node<P>) -> Progress {
        Progress {
            has_joined: node.members().live() > 1 || !(self.awaits_join || self.with_contacts(Contacts::has_missing)),
            is_overdue: self.response_deadline.is_none(),
            is_ready: self.layer.as_ref().map_or_else(|| self.readiness.is_ready(), |layer| layer.lock().is_ready()),
        }
    }

    /// Whether the node is a cluster of one: it has never had peers, and is not looking for any.
    pub(crate) fn is_standalone(&self, node: &Node<P>) -> bool {
        let knows_peers = node.cluster_id().is_some() || node.members().since_start().len() > 1;
        !knows_peers && node.absent_members() == 0 && self.progress(node).has_joined
    }

    /// If the node is alone but may be about to reach its cluster, returns how long that is worth waiting for.
    pub(crate) fn join_deadline(&self, node: &Node<P>, now: Instant) -> Option<Instant> {
        if self.has_met_peer {
            return None;
        }
        let for_contacts = self.response_deadline.filter(|_| !self.progress(node).has_joined);
        let retry = node.config().membership.join_retry;
        let for_restored_peers = (node.absent_members() > 0).then(|| now + retry * RESTORED_PEER_ATTEMPTS);
        for_contacts.max(for_restored_peers)
    }

    fn readiness_timeout(&self) -> Option<Instant> {
        if self.is_active { self.readiness.poll_timeout() } else { None }
    }
}
