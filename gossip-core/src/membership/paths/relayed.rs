//! The part of membership that relays read and call.

use crate::lane::Lane;
use crate::membership::table::row::{Frames, MemberIndex, Row};
use crate::membership::{Intent, ME, Membership, Table};
use crate::peer::Peer;
use crate::protocol::{Cx, Target};
use crate::time::Instant;

/// Number of unanswered questions to contacts after which they are also asked over the stream lane.
const DATAGRAM_JOINS: u8 = 2;

impl<P: Peer> Table<P> {
    /// Returns the row, if it belongs to a live member.
    pub(crate) fn live_row(&self, index: MemberIndex) -> Option<&Row<P>> {
        self.get(index).filter(|row| row.status.is_live())
    }

    /// Returns the member at a place of [`Self::live`].
    pub(crate) fn live_at(&self, place: usize) -> MemberIndex {
        MemberIndex(self.live()[place])
    }

    /// Returns a live member with this short name.
    pub(crate) fn find_live(&self, short: u32) -> Option<MemberIndex> {
        self.find_short(short, &self.row(ME).addr).filter(|index| self.row(*index).status.is_live())
    }

    /// Returns the version of the profile that is held here, and its hints. The version is 0 if there is none.
    pub(crate) fn hints(&self, index: MemberIndex) -> (u64, &[u8]) {
        self.notes(index).profile().map_or((0, &[]), |profile| (profile.version, &profile.hints))
    }

    /// Like [`Self::takes_frames`], but also true for a member that was not heard yet.
    pub(crate) fn may_take_frames(&self, index: MemberIndex, now: Instant) -> bool {
        self.row(index).frames == Frames::Unheard || self.takes_frames(index, now)
    }
}

impl<P: Peer> Membership<P> {
    /// Ends the check of a member that has just answered by another path.
    pub(crate) fn reached(&mut self, cx: &mut Cx<'_, P>, index: MemberIndex) {
        self.unheard_rounds = 0;
        self.clear(cx, index, true);
    }

    /// Repeats the question to a contact over the stream lane, if datagrams may not pass.
    pub(in crate::membership) fn join_by_stream(&mut self, cx: &mut Cx<'_, P>, contact: &P) {
        let is_alone = cx.table.live().len() == 1;
        let signals = &mut cx.table.signals;
        signals.lonely_joins = if is_alone { signals.lonely_joins.saturating_add(1) } else { 0 };
        if (signals.lonely_joins > DATAGRAM_JOINS || signals.lacks_datagrams) && cx.config.transport.stream.is_some() {
            let to = Target { lane: Lane::Stream, ..Target::to(contact.clone()) };
            self.intents.push(cx.stats, to, Intent::Join { cookie: 0 });
        }
    }
}
