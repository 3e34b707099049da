//! Probes members to detect failures (SWIM: Das, Gupta, Motivala, DSN 2002 §3.1, §4.3).
//!
//! A *check* is the state of one probe, from its first ping until an ack or a decision. It has three stages:
//!
//! 1. Direct: this node pings the member, usually twice.
//! 2. Indirect: it asks a few random members (*helpers*) to ping the member and report the result.
//! 3. Suspected: the helpers got no ack either, so the member's observers decide whether it is down.
//!
//! If the helpers do not reply at all, this node may itself be isolated. It then *abstains*: it marks the member as
//! suspect locally, but does not report it. See [`super::helpers`].
//!
//! Apart from the probe schedule, two things start a check. One is a *claim*, a gossiped report that a member is down
//! or has left, which this node verifies with its own pings. The other is a missed heartbeat: a ping can *promise* when
//! its sender will ping again, and a check starts if the promised ping does not arrive.
//!
//! An `index` identifies a member's table row. A node is *isolated* if it receives no packets from any member.
//!
//! See [`crate::membership`] for other terms, and [`crate::protocol::Cx`] for `cx` and the uplink.

use core::time::Duration;

use super::checks::{PendingClaim, Stage};
use super::quorum::Evidence;
use super::timing::{self, ack_timeout};
use crate::lane::Lane;
use crate::membership::table::Table;
use crate::membership::table::row::MemberIndex;
use crate::membership::{Intent, Membership};
use crate::peer::Peer;
use crate::protocol::{Cx, Source, Target};
use crate::time::{Instant, millis};
use crate::wire::membership::Ping;
use crate::wire::{Writer, tag};

/// Number of direct pings before indirect probing starts.
const DIRECT_PINGS: u32 = 2;

impl<P: Peer> Membership<P> {
    /// Pings a live member, and opens a check for it unless one is open. `promise` is the time until this node will
    /// ping that member again.
    pub(crate) fn probe(&mut self, cx: &mut Cx<'_, P>, index: MemberIndex, promise: Option<Duration>) {
        if self.checks.get(cx.table, index).is_none() {
            let number = cx.rng.u32();
            if self.checks.open(cx.table, cx.now, index, number).is_none() {
                cx.stats.dropped_intents += 1;
                return;
            }
            let timeout = ack_timeout(cx, index);
            self.set_check_timer(cx, index, timeout);
        }
        self.queue_ping(cx, index, promise);
    }

    /// Queues the next ping of the in-flight probe of this member. Does nothing if there is no such probe.
    pub(in crate::membership) fn queue_ping(
        &mut self,
        cx: &mut Cx<'_, P>,
        index: MemberIndex,
        promise: Option<Duration>,
    ) {
        let Some(check) = self.checks.get_mut(cx.table, index) else { return };
        let number = check.record_ping(cx.now);
        cx.stats.probes += 1;

        // If the member has restarted, it cannot decrypt a ping addressed to its previous generation.
        #[cfg(feature = "sealed")]
        if check.claim.is_none() && check.stage != Stage::Direct {
            self.intents.push(cx.stats, Target::member(cx.table, index), Intent::PingAnyGeneration(number));
        }

        // The promised time until the next ping is encoded in hundredths of a second, with 0 for none. `DEAF` is sent
        // instead if this node is receiving no packets.
        let to_hundredths = |time| u16::try_from(millis(time).div_ceil(10)).unwrap_or(0) % Ping::DEAF;
        let promise_field = if self.is_isolated(cx) { Ping::DEAF } else { promise.map_or(0, to_hundredths) };
        let to = Target::member(cx.table, index);
        self.intents.push(cx.stats, to, Intent::Ping { number, promise: promise_field });
    }

    /// Schedules the next step of the in-flight probe of this member for `timeout` from now.
    pub(super) fn set_check_timer(&mut self, cx: &Cx<'_, P>, index: MemberIndex, timeout: Duration) {
        let deadline = cx.now + timeout;
        if let Some(check) = self.checks.get_mut(cx.table, index) {
            check.deadline = deadline;
        }
        self.checks.wake_by(deadline);
    }

    /// Advances every in-flight probe whose deadline has passed without an ack.
    pub(in crate::membership) fn run_checks(&mut self, cx: &mut Cx<'_, P>) {
        while let Some(index) = self.checks.due(cx.now) {
            let row = cx.table.row(index);
            let Some(check) = self.checks.get(cx.table, index) else { return };
            if row.member != check.member || !row.status.is_live() {
                self.checks.close(cx.table, index);
                continue;
            }

            match (check.claim, check.stage) {
                (Some(claimed), _) => self.verify_claim(cx, index, claimed),
                (None, Stage::Direct) => self.on_ping_timeout(cx, index),
                (None, Stage::Indirect) => self.on_round_timeout(cx, index),
                (None, Stage::Suspected) => self.advance_suspicion(cx, index),
            }
        }
    }

    /// Handles the timeout of a direct ping by retrying or by starting indirect probes.
    fn on_ping_timeout(&mut self, cx: &mut Cx<'_, P>, index: MemberIndex) {
        let Some(check) = self.checks.get(cx.table, index) else { return };
        // The ping may still be queued locally. More pings and indirect probes would only lengthen that queue.
        if timing::is_output_delayed(cx) && check.age(cx.now) < cx.config.membership.suspicion.patience {
            return self.set_check_timer(cx, index, ack_timeout(cx, index));
        }

        // An unanswered first ping counts as packet loss, except in a roll call (a probe of all members after a mass
        // failure), where many targets are expected to be down.
        if check.pings_sent == 1 && !check.is_roll_call {
            cx.table.loss.sample(false);
        }

        // On a slow path, skip the second direct ping, because waiting for its timeout would delay the indirect probes
        // for too long.
        let is_slow_path = check.age(cx.now) >= cx.config.membership.probe_timeout;
        if check.pings_sent < DIRECT_PINGS - u32::from(is_slow_path) {
            self.queue_ping(cx, index, None);
            self.set_check_timer(cx, index, ack_timeout(cx, index));
        } else {
            self.ask_helpers(cx, index);
        }
    }

    /// Sends the next ping to verify a report that a member is down or has left. If the last ping has gone unanswered,
    /// accepts the report instead.
    fn verify_claim(&mut self, cx: &mut Cx<'_, P>, index: MemberIndex, claimed: PendingClaim) {
        let Some(check) = self.checks.get(cx.table, index) else { return };
        // Failure and leave reports are verified without indirect probes, so they need more direct pings, especially on
        // a lossy network.
        let max_pings = DIRECT_PINGS + timing::conclusive_pings(cx) / 4;
        // The pings are sent in a burst, and only the last one gets a full timeout.
        let timeout = match max_pings.saturating_sub(check.pings_sent) {
            0 => return self.accept_claim(cx, index, claimed),
            1 => timing::verification_timeout(cx, index),
            _ => timing::ping_spacing(cx),
        };
        self.queue_ping(cx, index, None);
        self.set_check_timer(cx, index, timeout);
    }

    /// Whether the member has missed a ping of an in-flight probe, or has been reported down. If so, gossip sent to the
    /// member may be wasted.
    pub(crate) fn may_be_down(&self, table: &Table<P>, index: MemberIndex) -> bool {
        let Some(check) = self.checks.get(table, index) else { return false };
        check.claim.is_some() || check.pings_sent > 1
    }

    /// Adds the report that a member is down or has left to a packet for that member, so that the member can refute it.
    /// This node verifies such a report with several pings, and adds it only between the first and the second. Nothing
    /// is added while false reports are frequent.
    pub(crate) fn write_claim_against(
        &self,
        now: Instant,
        table: &Table<P>,
        index: MemberIndex,
        packet: &mut Writer<'_>,
    ) {
        let check = self.checks.get(table, index);
        if check.is_some_and(|check| check.claim.is_some() && check.pings_sent == 1)
            && !self.false_verdicts.are_frequent(now)
        {
            _ = packet.section(tag::UPDATES, |w| self.write_update(table, index, w));
        }
    }

    /// Whether the member is overloaded rather than down: its ack is overdue, but a ping or another response has
    /// arrived from it since the ack was due.
    ///
    /// A ping marked as `DEAF` does not count, because that flag means that its sender is receiving no packets.
    pub(in crate::membership) fn is_slow_but_alive(&self, cx: &Cx<'_, P>, index: MemberIndex) -> bool {
        let Some(check) = self.checks.get(cx.table, index) else { return false };
        let timeout = ack_timeout(cx, index).max(cx.config.membership.probe_timeout);
        let ack_due = check.silent_since.min(check.opened_at) + timeout;
        check.last_response.is_some_and(|at| at > ack_due) || cx.table.state(index).was_heard_after(ack_due, cx.now)
    }

    /// Records a response from a member that this node is probing. Even a late response proves that the member can
    /// receive and send packets.
    pub(in crate::membership) fn record_response(&mut self, cx: &Cx<'_, P>, from: &Source<'_, P>) {
        let check = from.row.and_then(|index| self.checks.get_mut(cx.table, index));
        if let Some(check) = check.filter(|check| check.member == from.sender) {
            check.last_response = Some(cx.now);
        }
    }

    /// Records a ping from a live member. If the ping promises another one, also records when that next ping is due.
    pub(in crate::membership) fn record_incoming_ping(&mut self, cx: &mut Cx<'_, P>, from: &Source<'_, P>, ping: Ping) {
        let Some(index) = from.row.filter(|_| ping.promise != Ping::DEAF) else { return };
        let row = cx.table.row(index);
        if row.member != from.sender || row.addr != *from.addr || !row.status.is_live() {
            return;
        }

        let member = row.member;
        cx.table.state_mut(index).record_ping(cx.now);
        if ping.promise > 0 {
            let expected = cx.now + Duration::from_millis(u64::from(ping.promise) * 10);
            self.promises.insert(index, member, expected, timing::promise_grace(cx, index));
        }
    }

    /// Probes each member whose promised heartbeat is overdue.
    pub(in crate::membership) fn check_promises(&mut self, cx: &mut Cx<'_, P>) {
        while let Some(promise) = self.promises.pop_broken(cx.now) {
            let index = promise.index;
            let is_live = cx.table.get(index).is_some_and(|row| row.member == promise.member && row.status.is_live());
            if !is_live || self.checks.get(cx.table, index).is_some() {
                continue;
            }

            self.probe(cx, index, None);
            // Count the member as unresponsive from when its heartbeat was due, not from the start of this probe.
            if let Some(check) = self.checks.get_mut(cx.table, index) {
                check.silent_since = promise.expected;
            }

            if timing::skips_direct_pings(cx, index) {
                self.ask_helpers(cx, index);
            }
        }
    }

    /// If an ack belongs to a check (a probe of one member), records its round-trip time and closes the check. Returns
    /// whether the ack belonged to a check.
    pub(in crate::membership) fn on_check_ack(
        &mut self,
        cx: &mut Cx<'_, P>,
        from: &Source<'_, P>,
        number: u32,
    ) -> bool {
        let Some(index) = from.row else { return false };
        let check = self.checks.get(cx.table, index);
        // An ack from another generation of the member counts only if this node is verifying a report that the member
        // is down or has left.
        let check = check.filter(|check| check.member == from.sender || check.claim.is_some());
        let rtt = check.and_then(|check| check.round_trip(cx.now, number));
        let (Some(check), Some(rtt)) = (check, rtt) else { return self.on_late_ack(cx, from, index, number) };

        #[cfg(feature = "broadcast")]
        cx.table.loss.sample_first_ack(number != check.number);
        if check.is_from_before_stall(number) {
            self.confirm_alive(cx, index, Evidence::Stale);
            return true;
        }

        let is_fresh = rtt <= cx.config.membership.probe_interval.max(ack_timeout(cx, index));
        if check.pings_sent == 1 || check.is_roll_call {
            cx.table.loss.sample(is_fresh && check.pings_sent == 1);
        }
        if is_fresh {
            self.responders.insert(cx.now, index);
        }

        // An ack over a stream may include connection setup, so only datagrams yield round-trip samples.
        if !timing::renew_peer_delay(cx, index, rtt) && from.lane == Lane::Datagram {
            self.on_rtt_sample(cx, index, rtt);
            if is_fresh {
                self.coordinates.mark_rtt_measured(index);
            }
        }

        self.confirm_alive(cx, index, if is_fresh { Evidence::Fresh } else { Evidence::Stale });
        true
    }

    /// Handles an ack that arrives after its probe has ended. Returns whether the ack matched such a probe.
    fn on_late_ack(&mut self, cx: &mut Cx<'_, P>, from: &Source<'_, P>, index: MemberIndex, number: u32) -> bool {
        let Some((check, rtt)) = self.checks.find_closed(cx.now, from.sender, number) else { return false };
        if from.lane != Lane::Datagram || check.is_from_before_stall(number) {
            return true;
        }
        if check.helpers.replies == 0 {
            // None of the members asked for an indirect probe replied in time either, so the delay may affect all
            // paths. Count it as network latency instead of blaming the target.
            self.on_rtt_sample(cx, index, rtt);
        } else {
            timing::measure_peer_delay(cx, index, rtt);
        }
        true
    }

    /// Feeds a ping's round-trip time into the estimates for the path and for this node's uplink.
    fn on_rtt_sample(&mut self, cx: &mut Cx<'_, P>, index: MemberIndex, rtt: Duration) {
        let has_caught_up = cx.table.record_rtt(cx.now, index, rtt);
        if has_caught_up {
            // This node was slow to read its incoming packets and has just caught up. That lag inflated the timeouts of
            // the in-flight probes, so shorten them.
            let deadline = cx.now + cx.table.typical_response_timeout() + cx.config.membership.probe_timeout;
            for check in self.checks.iter_mut() {
                check.deadline = check.deadline.min(deadline);
            }
            self.checks.wake_by(deadline);
        }
        cx.record_uplink_rtt(index, rtt);
    }

    /// Handles the transport's report that an address is unreachable, by immediately timing out any direct ping to it.
    pub(crate) fn handle_unreachable(&mut self, cx: &Cx<'_, P>, addr: &P) {
        let Some(index) = cx.table.find_addr(addr) else { return };
        if self.checks.get(cx.table, index).is_some_and(|check| check.stage == Stage::Direct) {
            self.set_check_timer(cx, index, Duration::ZERO);
        }
    }
}
