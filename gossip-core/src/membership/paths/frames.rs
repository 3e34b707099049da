//! Tracks which members are reachable over the stream lane. Every packet states whether its sender accepts *frames*
//! (packets sent over a stream such as TCP), and the transport reports the addresses to which it could not connect.

use crate::lane::Lane;
use crate::membership::Membership;
use crate::membership::table::Table;
use crate::membership::table::row::{Frames, MemberIndex};
use crate::path::Stream;
use crate::peer::Peer;
use crate::protocol::Cx;
use crate::time::Instant;

impl<P: Peer> Membership<P> {
    /// Records whether a member accepts frames, as stated by a flag in one of its packets. The flag is trusted only if
    /// the packet comes from the member's own address.
    pub(crate) fn record_stream_support(&self, cx: &mut Cx<'_, P>, index: MemberIndex, from: &P, takes: bool) {
        let known = cx.table.row(index).frames;
        let has_changed = if takes { matches!(known, Frames::Unheard | Frames::No) } else { known != Frames::No };
        if has_changed && cx.table.is_live_at(index, from) {
            cx.table.row_mut(index).frames = if takes { Frames::Yes } else { Frames::No };
        }
    }

    /// Handles an address that the transport could not reach over the stream lane.
    pub(crate) fn handle_stream_failure(&self, cx: &mut Cx<'_, P>, addr: &P) {
        if let Some(index) = cx.table.find_addr(addr)
            && cx.table.row(index).frames != Frames::No
        {
            cx.table.row_mut(index).frames = Frames::Yes;
            cx.table.stream_mut(index).handle_refused(cx.now);
        }
    }
}

impl<P: Peer> Table<P> {
    /// Whether large packets can be sent to this member over a stream such as TCP.
    pub(crate) fn takes_frames(&self, index: MemberIndex, now: Instant) -> bool {
        self.row(index).frames == Frames::Yes && self.stream(index).is_none_or(|stream| !stream.is_refused(now))
    }

    pub(crate) fn stream(&self, index: MemberIndex) -> Option<&Stream> {
        self.state(index).health().map(|health| &health.stream)
    }

    pub(crate) fn stream_mut(&mut self, index: MemberIndex) -> &mut Stream {
        &mut self.state_mut(index).health_mut().stream
    }

    /// Returns the lane on which to send a packet that was built for `lane`. A stream packet falls back to datagrams
    /// while the stream to this member appears to be broken.
    pub(crate) fn preferred_lane(&self, index: MemberIndex, now: Instant, lane: Lane) -> Lane {
        let is_unresponsive = || self.stream(index).is_some_and(|stream| stream.is_unresponsive(now));
        if lane == Lane::Stream && is_unresponsive() { Lane::Datagram } else { lane }
    }
}
