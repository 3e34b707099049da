//! Decides whether a member can detect that it may have missed a TTL renewal, using the conditions in
//! `docs/internals/edge-cases.md`.

use std::time::Duration;

use gossip_core::{Instant, Node, Status};

use super::log::KeyLog;
use super::values::Bits;

/// A member is out of contact after this many probe intervals without a packet.
const SILENT_INTERVALS: u32 = 3;
/// It remains cautious for this long after the next packet.
const CATCH_UP_TIME: Duration = Duration::from_secs(10);

/// The packets that one run of a member has received.
#[derive(Clone, Copy, Default)]
pub(super) struct Contact {
    last_packet: Option<Instant>,
    caught_up_at: Instant,
}

impl Contact {
    pub(super) fn handle_packet(&mut self, now: Instant, node: &Node<u64>) {
        if self.is_silent(now, node) {
            self.caught_up_at = now + CATCH_UP_TIME;
        }
        self.last_packet = Some(now);
    }

    fn is_silent(&self, now: Instant, node: &Node<u64>) -> bool {
        self.last_packet.is_some_and(|at| now.since(at) > node.config().membership.probe_interval * SILENT_INTERVALS)
    }

    fn is_interrupted(&self, now: Instant, node: &Node<u64>) -> bool {
        let has_peers = node.members().iter().filter(|member| member.status != Status::Left).count() > 1;
        has_peers && (self.is_silent(now, node) || now < self.caught_up_at) || node.is_in_minority()
    }
}

impl KeyLog {
    /// The content of other members that a member's next write must not delete, even if it has expired there.
    pub(super) fn protected_content(&self, now: Instant, member: usize, node: &Node<u64>) -> Bits {
        let is_interrupted = self.replicas[member].contact.is_interrupted(now, node);
        self.select(|write| {
            let status = node.members().get(write.author).map(|author| author.status);
            let is_unreachable = matches!(status, Some(Status::Suspect | Status::Down));
            write.author != node.identity().id && (is_interrupted || is_unreachable)
        })
    }
}
