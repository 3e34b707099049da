//! The times that broadcast waits for messages to spread. They scale with the typical round trip, within fixed limits.

use core::time::Duration;

use crate::membership::Table;
use crate::peer::Peer;
use crate::protocol::Cx;

/// Approximate number of typical round trips after which a message has reached all members.
const ROUND_TRIPS_TO_REACH_ALL: u32 = 7;
/// Minimum of [`reach`]. A shorter timer sends more packets, and saves no time that a user notices.
const MIN_REACH: Duration = Duration::from_millis(100);
/// Maximum of [`reach`], however long the paths are.
pub(crate) const MAX_REACH: Duration = Duration::from_secs(10);

/// Minimum time for which a message counts as recent. Most clusters send few enough in that time to list their ids.
const MIN_RECENT: Duration = Duration::from_secs(4);

/// Returns how long a message may be in transit. A member that still lacks it then has missed it.
pub(crate) fn reach<P: Peer>(table: &Table<P>) -> Duration {
    (table.typical_round_trip() * ROUND_TRIPS_TO_REACH_ALL).clamp(MIN_REACH, MAX_REACH)
}

/// Returns the age from which members compare whether they have a message: `broadcast.announce_after`, doubled until
/// messages have spread by then. Doubling gives most members the same age, though their measured round trips differ.
pub(crate) fn settled_after<P: Peer>(cx: &Cx<'_, P>) -> Duration {
    let needed = reach(cx.table) / 2;
    let mut after = cx.config.broadcast.announce_after;
    while after < needed {
        after *= 2;
    }
    after
}

/// Returns by how much members may differ in the age of a message, since they receive it at different times.
pub(crate) fn skew(settled_after: Duration) -> Duration {
    settled_after * 3 / 8
}

/// Returns how long messages are kept: `broadcast.history`, or longer to leave time for repeats and one comparison.
pub(crate) fn kept_for<P: Peer>(cx: &Cx<'_, P>) -> Duration {
    kept_for_given(cx, settled_after(cx))
}

/// As [`kept_for`], for a caller that knows [`settled_after`].
pub(crate) fn kept_for_given<P: Peer>(cx: &Cx<'_, P>, settled_after: Duration) -> Duration {
    cx.config.broadcast.history.max(settled_after * 8)
}

/// Returns the period whose messages are listed by id, for example for a new neighbour. It is longer
/// than any message is in transit.
pub(crate) fn recent<P: Peer>(cx: &Cx<'_, P>) -> Duration {
    recent_given(settled_after(cx))
}

/// As [`recent`], for a caller that knows [`settled_after`].
pub(crate) fn recent_given(settled_after: Duration) -> Duration {
    (settled_after * 4).max(MIN_RECENT)
}
