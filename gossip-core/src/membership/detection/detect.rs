//! Probes members, and notices those that do not respond (SWIM: Das, Gupta, Motivala, DSN 2002 §3.1, §4.3).
//!
//! A *check* is the state of one probe, from its first ping until an ack or a decision. It has three stages:
//!
//! 1. Direct: this node pings the member, usually twice.
//! 2. Indirect: it asks a few *helpers*, random other members, to ping the member and to report the result.
//! 3. Suspected: the helpers got no ack either. The members that watch it then decide whether it is down.
//!
//! If the helpers do not reply either, this node may be the one that is cut off. It then *abstains*: it shows the member
//! as suspect, but tells nobody. See [`super::helpers`].
//!
//! Besides the schedule, two things open a check. One is a *claim*: gossip that a member is down or has left, which
//! this node verifies with its own pings. The other is a broken *promise*: a ping can say when its sender will ping
//! again, and that ping did not arrive.
//!
//! An `index` is the row of a member. A node is *deaf* if it receives from nobody.
//!
//! See [`crate::membership`] for the other terms, and [`crate::protocol::Cx`] for `cx` and the uplink.

use core::time::Duration;

use super::checks::{Claimed, Stage};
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

/// Number of direct pings before other members are asked to ping the silent one.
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

    /// Queues the next ping of the member's open check. Does nothing without a check.
    pub(in crate::membership) fn queue_ping(
        &mut self,
        cx: &mut Cx<'_, P>,
        index: MemberIndex,
        promise: Option<Duration>,
    ) {
        let Some(check) = self.checks.get_mut(cx.table, index) else { return };
        let number = check.record_ping(cx.now);
        cx.stats.probes += 1;

        // The member may have restarted, and then cannot decrypt a ping that is encrypted for its former generation.
        #[cfg(feature = "sealed")]
        if check.claim.is_none() && check.stage != Stage::Direct {
            self.intents.push(cx.stats, Target::member(cx.table, index), Intent::PingAnyGeneration(number));
        }

        // On the wire a promise is in hundredths of a second, and 0 is none. `DEAF` says that this node hears nobody.
        let to_hundredths = |time| u16::try_from(millis(time).div_ceil(10)).unwrap_or(0) % Ping::DEAF;
        let promise_field = if self.is_deaf(cx) { Ping::DEAF } else { promise.map_or(0, to_hundredths) };
        let to = Target::member(cx.table, index);
        self.intents.push(cx.stats, to, Intent::Ping { number, promise: promise_field });
    }

    /// Schedules the next step of the member's check for `timeout` from now.
    pub(super) fn set_check_timer(&mut self, cx: &Cx<'_, P>, index: MemberIndex, timeout: Duration) {
        let deadline = cx.now + timeout;
        if let Some(check) = self.checks.get_mut(cx.table, index) {
            check.deadline = deadline;
        }
        self.checks.wake_by(deadline);
    }

    /// Advances every check whose deadline has passed without an ack.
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

    /// Handles the timeout of a direct ping: pings again, or asks helpers.
    fn on_ping_timeout(&mut self, cx: &mut Cx<'_, P>, index: MemberIndex) {
        let Some(check) = self.checks.get(cx.table, index) else { return };
        // The ping may not have left yet. More pings and helpers would lengthen the queue that has caused the timeout.
        if timing::is_output_delayed(cx) && check.age(cx.now) < cx.config.membership.suspicion.patience {
            return self.set_check_timer(cx, index, ack_timeout(cx, index));
        }

        // An unanswered first ping counts as packet loss, unless a roll call expects many members to be down.
        if check.pings_sent == 1 && !check.is_roll_call {
            cx.table.loss.sample(false);
        }

        // A slow path gets one ping less, because a second timeout would delay the helpers for too long.
        let is_slow_path = check.age(cx.now) >= cx.config.membership.probe_timeout;
        if check.pings_sent < DIRECT_PINGS - u32::from(is_slow_path) {
            self.queue_ping(cx, index, None);
            self.set_check_timer(cx, index, ack_timeout(cx, index));
        } else {
            self.ask_helpers(cx, index);
        }
    }

    /// Sends the next ping that verifies a claim, or accepts the claim after the last one.
    fn verify_claim(&mut self, cx: &mut Cx<'_, P>, index: MemberIndex, claimed: Claimed) {
        let Some(check) = self.checks.get(cx.table, index) else { return };
        // A claim is verified without helpers. So it needs more direct pings, and still more on a lossy network.
        let max_pings = DIRECT_PINGS + timing::conclusive_pings(cx) / 4;
        // The pings go in a burst. Only the last one gets a full timeout.
        let timeout = match max_pings.saturating_sub(check.pings_sent) {
            0 => return self.accept_claim(cx, index, claimed),
            1 => timing::verification_timeout(cx, index),
            _ => timing::ping_spacing(cx),
        };
        self.queue_ping(cx, index, None);
        self.set_check_timer(cx, index, timeout);
    }

    /// Whether the member missed a ping of an open check, or others report it down. Gossip sent to it may then be
    /// wasted.
    pub(crate) fn may_be_down(&self, table: &Table<P>, index: MemberIndex) -> bool {
        let Some(check) = self.checks.get(table, index) else { return false };
        check.claim.is_some() || check.pings_sent > 1
    }

    /// Writes the claim that a member is down or has left into a packet for that member, so that the member can refute
    /// it. It writes only between the first and the second ping of the check. It writes nothing while many recent
    /// claims have proved false.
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
            _ = packet.section(tag::UPDATES, |w| self.write_news(table, index, w));
        }
    }

    /// Whether the member is overloaded rather than down: its ack is overdue, but a ping or response from it has
    /// arrived since the ack was due. Pings from a deaf member do not count.
    pub(in crate::membership) fn is_slow_but_alive(&self, cx: &Cx<'_, P>, index: MemberIndex) -> bool {
        let Some(check) = self.checks.get(cx.table, index) else { return false };
        let timeout = ack_timeout(cx, index).max(cx.config.membership.probe_timeout);
        let ack_due = check.silent_since.min(check.opened_at) + timeout;
        check.last_response.is_some_and(|at| at > ack_due) || cx.table.notes(index).was_heard_after(ack_due)
    }

    /// Records a response in its sender's open check. Even a late response shows that the sender receives and sends.
    pub(in crate::membership) fn record_response(&mut self, cx: &Cx<'_, P>, from: &Source<'_, P>) {
        let check = from.row.and_then(|index| self.checks.get_mut(cx.table, index));
        if let Some(check) = check.filter(|check| check.member == from.sender) {
            check.last_response = Some(cx.now);
        }
    }

    /// Records that a live member has pinged this node, and when it promises to send its next ping.
    pub(in crate::membership) fn record_incoming_ping(&mut self, cx: &mut Cx<'_, P>, from: &Source<'_, P>, ping: Ping) {
        let Some(index) = from.row.filter(|_| ping.promise != Ping::DEAF) else { return };
        let row = cx.table.row(index);
        if row.member != from.sender || row.addr != *from.addr || !row.status.is_live() {
            return;
        }

        let member = row.member;
        cx.table.notes_mut(index).hear(cx.now);
        if ping.promise > 0 {
            let expected = cx.now + Duration::from_millis(u64::from(ping.promise) * 10);
            self.promises.insert(index, member, expected, timing::promise_grace(cx, index));
        }
    }

    /// Probes each member that promised a ping which did not arrive in time.
    pub(in crate::membership) fn check_promises(&mut self, cx: &mut Cx<'_, P>) {
        while let Some(promise) = self.promises.pop_broken(cx.now) {
            let index = promise.index;
            let is_live = cx.table.get(index).is_some_and(|row| row.member == promise.member && row.status.is_live());
            if !is_live || self.checks.get(cx.table, index).is_some() {
                continue;
            }

            self.probe(cx, index, None);
            // The member has been silent since its ping was due, not only since this probe.
            if let Some(check) = self.checks.get_mut(cx.table, index) {
                check.silent_since = promise.expected;
            }

            if timing::skips_direct_pings(cx, index) {
                self.ask_helpers(cx, index);
            }
        }
    }

    /// Handles an ack if it belongs to a check: measures the round trip, and closes the check if it is open.
    /// Returns whether the ack belonged to a check.
    pub(in crate::membership) fn on_check_ack(
        &mut self,
        cx: &mut Cx<'_, P>,
        from: &Source<'_, P>,
        number: u32,
    ) -> bool {
        let Some(index) = from.row else { return false };
        let check = self.checks.get(cx.table, index);
        // An ack from another generation (run) of the member counts only against a claim that the member is gone.
        let check = check.filter(|check| check.member == from.sender || check.claim.is_some());
        let rtt = check.and_then(|check| check.round_trip(cx.now, number));
        let (Some(check), Some(rtt)) = (check, rtt) else { return self.on_late_ack(cx, from, index, number) };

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

        // An ack over a stream may include the time to connect, so only datagrams measure the round trip.
        if !timing::renew_peer_delay(cx, index, rtt) && from.lane == Lane::Datagram {
            self.on_rtt_sample(cx, index, rtt);
            if is_fresh {
                self.coordinates.mark_rtt_measured(index);
            }
        }

        self.confirm_alive(cx, index, if is_fresh { Evidence::Fresh } else { Evidence::Stale });
        true
    }

    /// Handles an ack if it belongs to a check that was closed without it. Returns whether it did.
    fn on_late_ack(&mut self, cx: &mut Cx<'_, P>, from: &Source<'_, P>, index: MemberIndex, number: u32) -> bool {
        let Some((check, rtt)) = self.checks.find_closed(cx.now, from.sender, number) else { return false };
        if from.lane != Lane::Datagram || check.is_from_before_stall(number) {
            return true;
        }
        if check.helpers.replies == 0 {
            // Nobody answered in time, so all paths may be this slow.
            self.on_rtt_sample(cx, index, rtt);
        } else {
            timing::measure_peer_delay(cx, index, rtt);
        }
        true
    }

    /// Updates the estimates of the path and of this node's uplink with the round trip of a ping.
    fn on_rtt_sample(&mut self, cx: &mut Cx<'_, P>, index: MemberIndex, rtt: Duration) {
        let has_caught_up = cx.table.record_rtt(cx.now, index, rtt);
        if has_caught_up {
            // This node had been reading all packets late, which inflated the timeouts of open checks. Shorten them.
            let deadline = cx.now + cx.table.typical_response_timeout() + cx.config.membership.probe_timeout;
            for check in self.checks.iter_mut() {
                check.deadline = check.deadline.min(deadline);
            }
            self.checks.wake_by(deadline);
        }
        cx.record_uplink_rtt(index, rtt);
    }

    /// Handles the transport's report that an address is unreachable. If a direct ping to that address awaits its ack,
    /// the ping times out at once.
    pub(crate) fn handle_unreachable(&mut self, cx: &Cx<'_, P>, addr: &P) {
        let Some(index) = cx.table.find_addr(addr) else { return };
        if self.checks.get(cx.table, index).is_some_and(|check| check.stage == Stage::Direct) {
            self.set_check_timer(cx, index, Duration::ZERO);
        }
    }
}
