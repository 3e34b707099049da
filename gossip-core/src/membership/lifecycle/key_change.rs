//! The effects of a new key on the members.

use core::time::Duration;

use crate::identity::Identity;
use crate::membership::{ME, Membership};
use crate::peer::Peer;
use crate::protocol::Cx;
use crate::time::Instant;

/// A member that is silent in this time may only be waiting for the new key. This takes the place of an overlap of keys.
const KEY_CHANGE_TIME: Duration = Duration::from_secs(10);

impl<P: Peer> Membership<P> {
    /// Puts this node's suspicions and verdicts off, because it is being given a key or has just taken one.
    pub(crate) fn note_key_change(&mut self, now: Instant) {
        self.key_changes_until = now + KEY_CHANGE_TIME;
    }

    /// Removes a member as by `force_leave`, unless a later generation has its name.
    pub(crate) fn remove_expelled(&mut self, cx: &mut Cx<'_, P>, member: Identity) {
        if let Some(index) = cx.table.find(member.id) {
            let row = cx.table.row(index);
            if index == ME || row.member > member {
                return;
            }
            if row.status.is_live() {
                self.checks.close(cx.table, index);
                self.declare_down(cx, index, None, gossip_collections::SmallVec::new());
            }
        }
        // The member may be unknown here.
        _ = self.force_leave(cx, member.id);
    }
}
