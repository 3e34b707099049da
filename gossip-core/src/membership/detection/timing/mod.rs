//! Computes the failure detector's timeouts from the configuration, the path's round-trip time and three measurements:
//!
//! | measurement | source | effect |
//! |---|---|---|
//! | local delay | [`OwnDelay`](crate::path::OwnDelay) and the uplink queue | not counted against the peer |
//! | peer delay | [`peer_delay`] | extends that peer's timeouts |
//! | packet loss | [`loss`] | more pings must fail before a member is declared down |

pub(in crate::membership) mod loss;
pub(in crate::membership) mod peer_delay;
mod stalls;

use core::time::Duration;

use self::peer_delay::AckDelay;
use crate::membership::table::row::MemberIndex;
use crate::peer::Peer;
use crate::protocol::Cx;

/// How late a heartbeat ping may arrive, in addition to the jitter of its path.
const PROMISE_GRACE: Duration = Duration::from_millis(20);

/// Returns the interval between the pings of a burst. It is also the minimum timeout, so that scheduling delays are not
/// mistaken for loss.
pub(super) fn ping_spacing<P: Peer>(cx: &Cx<'_, P>) -> Duration {
    cx.config.membership.probe_timeout / 4
}

/// How long to wait for a member's ack.
pub(super) fn ack_timeout<P: Peer>(cx: &Cx<'_, P>, index: MemberIndex) -> Duration {
    with_own_delay(cx, index, cx.table.response_timeout(index)).max(cx.table.ack_delay(index, cx.now))
}

/// How long to wait for an ack from a member that others have declared down.
pub(super) fn verification_timeout<P: Peer>(cx: &Cx<'_, P>, index: MemberIndex) -> Duration {
    with_own_delay(cx, index, cx.table.timeout_for_reported(index))
}

fn with_own_delay<P: Peer>(cx: &Cx<'_, P>, index: MemberIndex, timeout: Duration) -> Duration {
    cx.table.paths.own_delay.turns.fit_timeout(timeout, cx.table.round_trip(index)).max(ping_spacing(cx))
}

/// Returns the amount by which the member's ack timeout exceeds `probe_timeout`.
pub(super) fn excess_ack_timeout<P: Peer>(cx: &Cx<'_, P>, index: MemberIndex) -> Duration {
    ack_timeout(cx, index).saturating_sub(cx.config.membership.probe_timeout)
}

/// Returns how late a member's heartbeat ping may arrive. Each ping announces the time until the next one, so only the
/// path's jitter matters and not its latency.
pub(super) fn promise_grace<P: Peer>(cx: &Cx<'_, P>, index: MemberIndex) -> Duration {
    let jitter = cx.table.response_timeout(index).saturating_sub(cx.table.round_trip(index));
    jitter.max(ping_spacing(cx)) + PROMISE_GRACE
}

/// Returns how long a member may be unresponsive before its observers declare it down.
pub(super) fn suspicion_timeout<P: Peer>(cx: &Cx<'_, P>, index: MemberIndex) -> Duration {
    let for_peer = cx.table.state(index).refutations().suspicion_timeout(cx.now, &cx.config.membership.suspicion);
    cx.table.loss.stretch(for_peer.max(cx.uplink.min_suspicion_timeout(cx.now))) + excess_ack_timeout(cx, index)
}

/// Returns the extra wait before this node declares a suspect down on its own. It is added once for each member that
/// could have confirmed the suspicion. The wait is capped because a long `suspicion.patience` is meant to tolerate
/// pauses in the suspect's process, and should not be multiplied by the number of such members.
pub(super) fn confirmer_timeout<P: Peer>(cx: &Cx<'_, P>) -> Duration {
    let config = &cx.config.membership;
    (config.suspicion.patience * 2).min(config.probe_interval * 5)
}

/// Returns the time within which a connected node can expect a packet from some member.
pub(super) fn expected_receive_interval<P: Peer>(cx: &Cx<'_, P>) -> Duration {
    cx.config.membership.suspicion.patience + loop_interval(cx)
}

/// Returns the interval between iterations of a slow event loop, or zero if the driver meets its deadlines.
pub(super) fn loop_interval<P: Peer>(cx: &Cx<'_, P>) -> Duration {
    cx.table.paths.own_delay.turns.pace()
}

/// Returns how many times `period` fits into one event loop iteration, between 1 and `most`. A slow loop multiplies its
/// periodic work by this number to keep up.
pub(super) fn periods_per_iteration<P: Peer>(cx: &Cx<'_, P>, period: Duration, most: u32) -> u32 {
    (1..most).find(|count| period * (count + 1) > loop_interval(cx)).unwrap_or(most)
}

/// Whether the packets now being read may have been buffered during a stall of this process.
pub(super) fn is_input_stale<P: Peer>(cx: &Cx<'_, P>) -> bool {
    cx.table.paths.own_delay.turns.has_just_stalled(cx.now)
}

/// Whether this node's pings are waiting in its send queue because the transport cannot accept more packets.
pub(super) fn is_output_delayed<P: Peer>(cx: &Cx<'_, P>) -> bool {
    cx.table.paths.own_delay.is_backlogged
}

/// Whether a member is known to respond slowly. The delay may have been attributed to either the member or its path.
pub(super) fn is_peer_delayed<P: Peer>(cx: &Cx<'_, P>, index: MemberIndex) -> bool {
    !cx.table.ack_delay(index, cx.now).is_zero()
        || cx.table.response_timeout(index) > cx.config.membership.suspicion.patience
}

/// Returns how many consecutive pings must fail before packet loss is no longer a plausible explanation.
pub(super) fn conclusive_pings<P: Peer>(cx: &Cx<'_, P>) -> u32 {
    cx.table.loss.significant_streak()
}

/// Whether one missed ping justifies indirect probes, which is the case on a slow path with little loss.
pub(super) fn skips_direct_pings<P: Peer>(cx: &Cx<'_, P>, index: MemberIndex) -> bool {
    ack_timeout(cx, index) >= cx.config.membership.probe_timeout && cx.table.loss.is_low()
}

/// Records how slow a member is to respond, from an ack that arrived after the replies to the indirect probes. Those
/// replies came sooner, so the delay must be the member's and not this node's.
pub(super) fn measure_peer_delay<P: Peer>(cx: &mut Cx<'_, P>, index: MemberIndex, rtt: Duration) {
    let is_late = rtt > cx.config.membership.probe_timeout.max(cx.table.response_timeout(index));
    cx.table.state_mut(index).health_mut().ack_delay =
        if is_late { AckDelay::new(cx.now, rtt) } else { AckDelay::default() };
}

/// Updates the peer's delay with the round-trip time of an ack for a probe that is still in flight. Returns true if the
/// peer is still slow, in which case the sample does not reflect the path.
pub(super) fn renew_peer_delay<P: Peer>(cx: &mut Cx<'_, P>, index: MemberIndex, rtt: Duration) -> bool {
    cx.table.state_mut(index).existing_health_mut().is_some_and(|health| health.ack_delay.renew(cx.now, rtt))
}
