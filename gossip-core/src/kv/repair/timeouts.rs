//! Timeouts for the responses of another member, derived from the measured path to it.

use core::time::Duration;

use crate::peer::Peer;
use crate::protocol::Cx;

/// Returns the transmission time of a full datagram from a member.
pub(super) fn packet_time<P: Peer>(cx: &Cx<'_, P>, from: &P) -> Duration {
    cx.table.link_to(cx.table.find_addr(from)).rates.inbound.time_for(cx.config.transport.datagram_mtu)
}

/// Returns the timeout for a response that fills a datagram.
pub(in crate::kv) fn packet_timeout<P: Peer>(cx: &Cx<'_, P>, from: &P) -> Duration {
    response_timeout(cx, from) + packet_time(cx, from)
}

/// Returns the timeout for a short response.
pub(in crate::kv) fn response_timeout<P: Peer>(cx: &Cx<'_, P>, of: &P) -> Duration {
    cx.table.find_addr(of).map_or_else(|| cx.table.typical_response_timeout(), |row| cx.table.response_timeout(row))
}

/// Returns the reordering window: how long a packet may lag behind the rest of its burst.
pub(in crate::kv) fn reordering_window<P: Peer>(cx: &Cx<'_, P>, of: &P) -> Duration {
    let row = cx.table.find_addr(of);
    let round_trip = row.map_or_else(|| cx.table.typical_round_trip(), |row| cx.table.round_trip(row));
    response_timeout(cx, of).saturating_sub(round_trip)
}
