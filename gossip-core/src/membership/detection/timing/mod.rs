//! All times of the failure detector. They follow from the configuration, the round trip of the path, and three measures:
//!
//! | measure | parts | effect |
//! |---|---|---|
//! | own delay | [`OwnDelay`](crate::path::OwnDelay), and the queue of the uplink | It does not count as a member's silence. |
//! | the peer's delay | [`peer_delay`] | That member gets more time. |
//! | loss | [`loss`] | A verdict needs more pings. |

pub(in crate::membership) mod loss;
pub(in crate::membership) mod peer_delay;
mod stalls;

use core::time::Duration;

use self::peer_delay::AckDelay;
use crate::membership::table::row::MemberIndex;
use crate::peer::Peer;
use crate::protocol::Cx;

/// How late a promised ping may arrive, in addition to the jitter of its path.
const PROMISE_GRACE: Duration = Duration::from_millis(20);

/// The time between the pings of a burst. It is also the shortest timeout, so that a scheduling delay is no loss.
pub(super) fn ping_spacing<P: Peer>(cx: &Cx<'_, P>) -> Duration {
    cx.config.membership.probe_timeout / 4
}

/// How long to wait for a member's ack.
pub(super) fn ack_timeout<P: Peer>(cx: &Cx<'_, P>, index: MemberIndex) -> Duration {
    with_own_delay(cx, index, cx.table.response_timeout(index)).max(cx.table.ack_delay(index, cx.now))
}

/// How long to wait for the ack of a member that others have declared down.
pub(super) fn verification_timeout<P: Peer>(cx: &Cx<'_, P>, index: MemberIndex) -> Duration {
    with_own_delay(cx, index, cx.table.timeout_for_accused(index))
}

fn with_own_delay<P: Peer>(cx: &Cx<'_, P>, index: MemberIndex, timeout: Duration) -> Duration {
    cx.table.paths.own_delay.turns.fit_timeout(timeout, cx.table.round_trip(index)).max(ping_spacing(cx))
}

/// How much longer than `probe_timeout` an ack of the member may take.
pub(super) fn excess_ack_timeout<P: Peer>(cx: &Cx<'_, P>, index: MemberIndex) -> Duration {
    ack_timeout(cx, index).saturating_sub(cx.config.membership.probe_timeout)
}

/// How late a promised ping may arrive. The promise counts from the arrival of the last ping, so only jitter matters.
pub(super) fn promise_grace<P: Peer>(cx: &Cx<'_, P>, index: MemberIndex) -> Duration {
    let jitter = cx.table.response_timeout(index).saturating_sub(cx.table.round_trip(index));
    jitter.max(ping_spacing(cx)) + PROMISE_GRACE
}

/// How long a member may be silent before its observers declare it down.
pub(super) fn suspicion_timeout<P: Peer>(cx: &Cx<'_, P>, index: MemberIndex) -> Duration {
    let for_peer = cx.table.notes(index).refutations().suspicion_timeout(cx.now, &cx.config.membership.suspicion);
    cx.table.loss.stretch(for_peer.max(cx.uplink.least_patience(cx.now))) + excess_ack_timeout(cx, index)
}

/// The time that a node without confirmations adds for each member that could have confirmed. A long
/// `suspicion.patience` is meant for pauses of the suspect, so it is not multiplied.
pub(super) fn witness_timeout<P: Peer>(cx: &Cx<'_, P>) -> Duration {
    let config = &cx.config.membership;
    (config.suspicion.patience * 2).min(config.probe_interval * 5)
}

/// The time in which a node that is connected hears from some member.
pub(super) fn hearing_interval<P: Peer>(cx: &Cx<'_, P>) -> Duration {
    cx.config.membership.suspicion.patience + turn_interval(cx)
}

/// The time between two turns of a slow driver. It is zero for one that keeps its deadlines.
pub(super) fn turn_interval<P: Peer>(cx: &Cx<'_, P>) -> Duration {
    cx.table.paths.own_delay.turns.pace()
}

/// The number of periods whose work one turn has to do: between 1 and `most`.
pub(super) fn periods_per_turn<P: Peer>(cx: &Cx<'_, P>, period: Duration, most: u32) -> u32 {
    (1..most).find(|count| period * (count + 1) > turn_interval(cx)).unwrap_or(most)
}

/// Whether the packets that are read now may have waited through a stall of this process.
pub(super) fn is_input_stale<P: Peer>(cx: &Cx<'_, P>) -> bool {
    cx.table.paths.own_delay.turns.has_just_stalled(cx.now)
}

/// Whether this node's pings wait for room in the transport.
pub(super) fn is_output_delayed<P: Peer>(cx: &Cx<'_, P>) -> bool {
    cx.table.paths.own_delay.is_backlogged
}

/// Whether a member is known to answer late. Its delay may have been measured as its path.
pub(super) fn is_peer_delayed<P: Peer>(cx: &Cx<'_, P>, index: MemberIndex) -> bool {
    !cx.table.ack_delay(index, cx.now).is_zero()
        || cx.table.response_timeout(index) > cx.config.membership.suspicion.patience
}

/// The number of pings without an ack that loss cannot explain.
pub(super) fn conclusive_pings<P: Peer>(cx: &Cx<'_, P>) -> u32 {
    cx.table.loss.significant_streak()
}

/// Whether one missing ping is reason enough for indirect probes: the path is slow, and loses little.
pub(super) fn skips_direct_pings<P: Peer>(cx: &Cx<'_, P>, index: MemberIndex) -> bool {
    ack_timeout(cx, index) >= cx.config.membership.probe_timeout && cx.table.loss.is_low()
}

/// Takes the round trip of an ack that came after the replies of helpers. So a delay is the peer's, and not this node's.
pub(super) fn measure_peer_delay<P: Peer>(cx: &mut Cx<'_, P>, index: MemberIndex, rtt: Duration) {
    let is_late = rtt > cx.config.membership.probe_timeout.max(cx.table.response_timeout(index));
    cx.table.notes_mut(index).trouble_mut().ack_delay =
        if is_late { AckDelay::new(cx.now, rtt) } else { AckDelay::default() };
}

/// Takes the round trip of any other ack. Returns whether the peer's delay goes on, so that it does not measure the path.
pub(super) fn renew_peer_delay<P: Peer>(cx: &mut Cx<'_, P>, index: MemberIndex, rtt: Duration) -> bool {
    cx.table.notes_mut(index).trouble_mut_if().is_some_and(|trouble| trouble.ack_delay.renew(cx.now, rtt))
}
