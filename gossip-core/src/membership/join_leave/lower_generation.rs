//! Recovers an encrypted member that has restarted with a lower or equal generation, and has no contact (seed node).
//!
//! All packets from such a member look like replays, so it would never learn that it must supersede its old record. Its
//! peers therefore join it when it responds to their retries, and send it that record. The restarted member must not
//! start the join itself, because it cannot tell a former peer's ping from a replay or from another cluster's ping.

use crate::membership::{Membership, Merge};
use crate::peer::Peer;
use crate::protocol::{Cx, Source};
use crate::wire::membership::Section;

impl<P: Peer> Membership<P> {
    /// Handles a response that may be a replay. It is ignored unless its sender is down or has left, and has no
    /// higher generation than the table. A replay cannot complete the join, because its cookie is no longer valid.
    pub(in crate::membership) fn handle_stale_response(
        &mut self,
        cx: &mut Cx<'_, P>,
        from: &Source<'_, P>,
        section: &Section<'_, P>,
    ) {
        let index = from.row.filter(|index| {
            let row = cx.table.row(*index);
            !row.status.is_live() && from.sender.generation <= row.member.generation
        });
        match (section, index, self.handshakes.get_mut(from.addr)) {
            (Section::Ack(_), Some(index), _) if cx.table.row(index).addr == *from.addr => {
                self.retry_join(cx, from.addr);
            }
            (Section::Cookie(cookie), Some(_), Some(handshake)) => {
                // The member has lost the cluster id, so it would reject an ordinary join.
                handshake.merge = handshake.merge.max(Merge::IfKnown);
                self.handle_cookie(cx, from, *cookie);
            }
            (Section::Welcome(_), Some(index), Some(_)) => self.send_verdict(cx, from, index),
            (Section::Cookie(_), _, None) => {
                cx.stats.ignored_sections += 1;
                self.check_reply_source(cx, from);
            }
            _ => cx.stats.ignored_sections += 1,
        }
    }
}
