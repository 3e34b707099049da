//! Connects the inbox of direct messages to the disk, so that messages are acknowledged only once they are persisted.

use gossip_core::internal::NodeDirectExt as _;
use gossip_core::reserved::port;
use gossip_core::{Instant, Node, Peer};

use super::Services;
use crate::disk::Disk;
use crate::inbox::Inbox;
use crate::output::Output;

impl<P: Peer> Services<P> {
    /// Returns the inbox, if [`Settings::inbox`](crate::Settings::inbox) enables it. [`Output::Letters`] signals new
    /// messages.
    pub fn inbox(&mut self) -> Option<&mut Inbox> {
        self.inbox.as_mut()
    }

    /// Handles the result of an [`Output::WriteInbox`]. A driver that calls [`Self::handle_room`] should call that
    /// first.
    pub fn handle_inbox_written(&mut self, now: Instant, result: Result<(), String>) {
        if let Some(disk) = &mut self.disk {
            disk.handle_inbox_written(now, result);
        }
    }

    pub(super) fn poll_inbox(&mut self, node: &mut Node<P>, now: Instant) -> Option<Output<P>> {
        let inbox = self.inbox.as_mut()?;
        if let Some(disk) = self.disk.as_mut().filter(|disk| disk.inbox.has_newly_saved()) {
            node.acknowledge_saved(now, disk.inbox.take_newly_saved());
        }
        let must_refuse = self.disk.as_ref().is_some_and(Disk::rejects_messages);
        if must_refuse != inbox.is_refusing() {
            inbox.set_refusing(node, must_refuse);
        }
        if inbox.take_arrivals() {
            return Some(Output::Letters);
        }
        self.disk.as_mut()?.inbox.poll_write(now, inbox).map(Output::WriteInbox)
    }

    /// Rejects new messages. Returns whether all acknowledgements that can be sent have been sent.
    pub(super) fn close_inbox(&self, node: &mut Node<P>) -> bool {
        let Some(inbox) = &self.inbox else { return true };
        node.close_port(port::MESSAGES);
        self.disk.as_ref().is_none_or(|disk| !disk.inbox.has_pending_acks(inbox))
    }

    pub(super) fn has_inbox_news(&self) -> bool {
        let Some(inbox) = &self.inbox else { return false };
        let has_work = |disk: &Disk| {
            disk.rejects_messages() != inbox.is_refusing() || disk.inbox.is_due(inbox) || disk.inbox.has_newly_saved()
        };
        inbox.has_arrivals() || self.disk.as_ref().is_some_and(has_work)
    }
}
