//! Timeouts derived from the time that a broadcast takes to propagate. They scale with the typical round-trip time
//! (RTT), within fixed bounds.

use core::time::Duration;

use crate::membership::Table;
use crate::peer::Peer;
use crate::protocol::Cx;

/// Approximate number of typical round trips after which a message has reached all members.
const ROUND_TRIPS_TO_REACH_ALL: u32 = 7;
/// Lower bound of [`propagation_time`]. A shorter timer would send more packets without noticeably reducing latency.
const MIN_PROPAGATION_TIME: Duration = Duration::from_millis(100);
/// Upper bound of [`propagation_time`], regardless of the RTT.
pub(crate) const MAX_PROPAGATION_TIME: Duration = Duration::from_secs(10);

/// Minimum time for which a message counts as recent. In most clusters, few enough messages are published in this time
/// that a node can list all of them by id.
const MIN_RECENT: Duration = Duration::from_secs(4);

/// Returns how long a message may take to reach all members. A member that does not have the message by then has missed
/// it.
pub(crate) fn propagation_time<P: Peer>(table: &Table<P>) -> Duration {
    (table.typical_round_trip() * ROUND_TRIPS_TO_REACH_ALL).clamp(MIN_PROPAGATION_TIME, MAX_PROPAGATION_TIME)
}

/// Returns the age at which anti-entropy starts to cover a message. This is `broadcast.announce_after`, doubled until
/// it is at least half of the propagation time. Doubling makes most members choose the same value even though their
/// RTTs differ.
pub(crate) fn settled_after<P: Peer>(cx: &Cx<'_, P>) -> Duration {
    let needed = propagation_time(cx.table) / 2;
    let mut after = cx.config.broadcast.announce_after;
    while after < needed {
        after *= 2;
    }
    after
}

/// Returns how far members' estimates of a message's age may differ, because they receive it at different times.
pub(crate) fn skew(settled_after: Duration) -> Duration {
    settled_after * 3 / 8
}

/// Returns how long messages stay in the history: `broadcast.history`, extended if necessary to allow for
/// retransmissions and one anti-entropy exchange.
pub(crate) fn retention_time<P: Peer>(cx: &Cx<'_, P>) -> Duration {
    retention_time_given(cx, settled_after(cx))
}

/// Like [`retention_time`], with a precomputed [`settled_after`].
pub(crate) fn retention_time_given<P: Peer>(cx: &Cx<'_, P>, settled_after: Duration) -> Duration {
    cx.config.broadcast.history.max(settled_after * 8)
}

/// Returns how long a message counts as recent. This is longer than the propagation time. Recent messages are announced
/// by id, for example to a new neighbour.
pub(crate) fn recent<P: Peer>(cx: &Cx<'_, P>) -> Duration {
    recent_given(settled_after(cx))
}

/// Like [`recent`], with a precomputed [`settled_after`].
pub(crate) fn recent_given(settled_after: Duration) -> Duration {
    (settled_after * 4).max(MIN_RECENT)
}
