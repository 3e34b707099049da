//! Readiness, draining and health checks for the components that every member has: the node, the inbox and queries.
//!
//! Those for tasks and the committee are in `services`.

use gossip_core::internal::ReadinessExt as _;
use gossip_core::lifecycle::{ContactFault, Contacts, Readiness};
use gossip_core::{Instant, Node, Peer};

use super::{Awaited, Component, UnfinishedWork, UnsavedWrites};
use crate::disk::Disk;
use crate::health::{self, EventProblems, Problem};
use crate::inbox::Inbox;
use crate::query::Queries;

/// Membership, keys and published messages.
pub(crate) struct NodeComponent<'a, P> {
    pub(crate) readiness: &'a Readiness<P>,
    pub(crate) contacts: &'a Contacts<P>,
    pub(crate) event_problems: &'a EventProblems<P>,
    pub(crate) unsaved: &'a UnsavedWrites,
    pub(crate) disk: Option<&'a Disk>,
}

impl<P: Peer> Component<P> for NodeComponent<'_, P> {
    fn awaited(&self, _: &Node<P>) -> Option<Awaited> {
        match self.readiness {
            readiness if readiness.is_ready() => None,
            readiness if readiness.is_copying() => Some(Awaited::Keys),
            readiness if readiness.follows_waiting_member() => Some(Awaited::Cluster),
            _ => Some(Awaited::Contact),
        }
    }

    fn is_busy(&self, node: &Node<P>) -> bool {
        node.is_handing_over()
    }

    fn owed(&self, node: &Node<P>) -> Vec<UnfinishedWork> {
        // A single-member cluster is not expected to hand anything off.
        if node.members().since_start().len() == 1 && !self.contacts.has_missing() {
            return Vec::new();
        }
        let unconfirmed = node.unconfirmed();
        let unsaved = if self.disk.is_none() { self.unsaved.owed(node) } else { 0 };
        let writes = Some(unconfirmed.writes.max(unsaved)).filter(|count| *count > 0).map(UnfinishedWork::Writes);
        let messages = (unconfirmed.messages > 0).then_some(UnfinishedWork::Messages(unconfirmed.messages));
        writes.into_iter().chain(messages).collect()
    }

    fn problems(&self, node: &Node<P>, now: Instant) -> Vec<Problem> {
        let has_failed = self.readiness.has_failed(node, now);
        let mut problems = health::node::problems(node, now);
        #[cfg(feature = "access")]
        problems.extend(health::access::problems(node, now, self.contacts, self.disk.is_some()));
        if self.readiness.knows_cluster() {
            problems.extend(health::node::alone_after_restart(node));
        }
        problems.extend(self.event_problems.problems(node, now));
        let troubles = self.contacts.troubles(node, now).into_iter();
        let (conflicts, troubles): (Vec<_>, Vec<_>) =
            troubles.partition(|trouble| trouble.reason == ContactFault::OtherAtOwnAddress);
        problems.extend(conflicts.first().and_then(|conflict| health::address_conflict(node, conflict.since)));
        for mut trouble in troubles {
            trouble.alone |= self.readiness.is_stranded();
            let obstacle = self.event_problems.obstacles.get(&trouble.name).map(String::as_str);
            problems.push(health::contact(&trouble, has_failed, obstacle));
        }
        problems.extend(self.disk.into_iter().flat_map(health::disk));
        problems
    }
}

/// Unread direct messages.
pub(crate) struct InboxComponent<'a> {
    pub(crate) inbox: Option<&'a Inbox>,
    pub(crate) has_disk: bool,
}

impl<P: Peer> Component<P> for InboxComponent<'_> {
    fn awaited(&self, _: &Node<P>) -> Option<Awaited> {
        None
    }

    /// Never delays shutdown: messages stay readable until the member stops, and a reader may never come.
    fn is_busy(&self, _: &Node<P>) -> bool {
        false
    }

    fn owed(&self, _: &Node<P>) -> Vec<UnfinishedWork> {
        let unread = self.inbox.map_or(0, Inbox::waiting);
        if unread == 0 || self.has_disk { Vec::new() } else { vec![UnfinishedWork::Letters(unread)] }
    }

    fn problems(&self, _: &Node<P>, _: Instant) -> Vec<Problem> {
        Vec::new()
    }
}

impl<P: Peer> Component<P> for Queries {
    fn awaited(&self, _: &Node<P>) -> Option<Awaited> {
        None
    }

    fn is_busy(&self, _: &Node<P>) -> bool {
        self.unanswered() > 0
    }

    fn owed(&self, _: &Node<P>) -> Vec<UnfinishedWork> {
        match self.unanswered() {
            0 => Vec::new(),
            unanswered => vec![UnfinishedWork::Answers(unanswered)],
        }
    }

    fn problems(&self, _: &Node<P>, _: Instant) -> Vec<Problem> {
        Vec::new()
    }
}
