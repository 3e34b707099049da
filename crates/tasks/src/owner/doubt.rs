//! Whether this member can rely on its view of the cluster. See [`super::stand_in`].

use core::time::Duration;

use gossip_core::{Instant, Node, Peer};

/// The doubt outlasts a minority by this time. The origin may be among the last members that return.
const SETTLE_TIME: Duration = Duration::from_secs(5);

#[derive(Debug, Default)]
pub(crate) struct Doubt {
    is_in_minority: bool,
    /// The end of [`SETTLE_TIME`] after the last minority.
    settles_at: Instant,
    /// Whether the node suspects a member. More may be about to follow, and leave it in a minority.
    pub(super) has_suspects: bool,
    /// When to check whether the doubt is over. `None` while nothing waits for that.
    pub(super) review_at: Option<Instant>,
}

impl Doubt {
    /// Reads the node's view of the cluster.
    pub(crate) fn observe<P: Peer>(&mut self, node: &Node<P>, now: Instant) {
        if core::mem::replace(&mut self.is_in_minority, node.is_in_minority()) {
            self.settles_at = now + SETTLE_TIME;
        }
        self.has_suspects = node.members().suspects() > 0;
    }

    pub(super) fn may_be_cut_off(&self, now: Instant) -> bool {
        self.is_in_minority || now < self.settles_at
    }
}
