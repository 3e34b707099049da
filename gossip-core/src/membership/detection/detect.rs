//! Probes members, and notices those that do not respond (SWIM: Das, Gupta, Motivala, DSN 2002 §3.1, §4.3).
//!
//! A *check* is the state of one probe, from its first ping until an ack or a decision. It has three stages:
//!
//! 1. Direct: this node pings the member, usually twice.
//! 2. Indirect: it asks a few *helpers*, random other members, to ping the member and to report the result.
//! 3. Suspected: the helpers got no ack either. The members that watch it then decide whether it is down.
//!
//! If the helpers do not reply either, this node may be the one that is cut off. It then *abandons* the check, and
//! suspects nobody (Lifeguard, arXiv 1707.00788 §IV-A).
//!
//! Besides the schedule, two things open a check. One is a *claim*: gossip that a member is down or has left, which
//! this node verifies with its own pings. The other is a broken *promise*: a ping can say when its sender will ping
//! again, and that ping did not arrive.
//!
//! An `index` is the row of a member in the member table. An *intent* is a queued request to send a packet. A *relay*
//! forwards packets to a member that cannot be reached directly. A member's *profile* lists the relays that reach it.
//! The *uplink* is this node's own network link. A *generation* is one run of a member. A node is *deaf* if it receives
//! from nobody.
//!
//! `cx` holds what all protocols share: the time, this node's identity, the configuration, the member table, the random
//! generator, the event queue, the counters, and the estimates of the uplink.

use core::time::Duration;

use gossip_collections::SmallVec;

use super::checks::Stage;
use super::indirect::{IndirectStep, Requester};
use super::quorum::Evidence;
use crate::config::{MembershipConfig, Safeguard};
use crate::event::MemberChange;
use crate::lane::Lane;
use crate::membership::table::Table;
use crate::membership::table::row::MemberIndex;
use crate::membership::{Intent, Membership, Status};
use crate::peer::Peer;
use crate::protocol::{Cx, Source, Target};
use crate::relay::Signal;
use crate::time::Instant;
use crate::wire::membership::{Ping, PingReply, PingRequest};
use crate::wire::{Writer, tag};

/// Number of direct pings before other members are asked to ping the silent one.
const DIRECT_PINGS: u32 = 2;
/// Number of helpers that must reply before a member is suspected. Their replies show that this node is not cut off.
const MIN_HELPER_REPLIES: usize = 2;
/// Number of rounds after which a check with too few replies is abandoned. In a *round*, this node sends ping requests
/// to newly drawn helpers.
const MAX_HELPER_ROUNDS: u8 = 3;
/// Minimum number of rounds of ping requests in a cluster that uses relays. They leave time to find a relay.
const MIN_HELPER_ROUNDS_WITH_RELAYS: u8 = 2;
/// Minimum number of rounds of ping requests in a cluster that uses relays, while this node still fetches profiles.
const MIN_HELPER_ROUNDS_WITHOUT_PROFILES: u8 = 6;
/// Time that the search for a relay needs, in ack timeouts. It sends its last requests after two timeouts, and their
/// responses take two more.
const RELAY_SEARCH_ACK_TIMEOUTS: u32 = 4;
/// A cluster is *small* if this node lists at most this many members as live. All possible helpers may then have failed
/// together, so this node cannot always wait for their replies.
const MAX_SMALL_CLUSTER_SIZE: usize = 4;
/// Number of abandoned checks after which a node in a small cluster suspects a member without any helper's reply.
const MAX_ABANDONED_IN_SMALL_CLUSTER: u8 = 2;
/// How late a promised ping may arrive, in addition to the jitter of its path.
const PROMISE_GRACE: Duration = Duration::from_millis(20);

/// Returns how long to wait for a member's ack: the retransmission timeout of its path, but at least a quarter of
/// `probe_timeout`. The minimum keeps a scheduling delay on a fast path from counting as loss.
pub(super) fn ack_timeout<P: Peer>(table: &Table<P>, config: &MembershipConfig, index: MemberIndex) -> Duration {
    table.response_timeout(index).max(config.probe_timeout / 4)
}

impl<P: Peer> Membership<P> {
    pub(super) fn ack_timeout(&self, cx: &Cx<'_, P>, index: MemberIndex) -> Duration {
        ack_timeout(cx.table, &cx.config.membership, index)
    }

    /// Returns the time between two pings that are sent in a burst, without waiting for the first ack.
    pub(super) fn ping_spacing(&self, cx: &Cx<'_, P>, index: MemberIndex) -> Duration {
        self.ack_timeout(cx, index).min(cx.config.membership.probe_timeout / 4)
    }

    /// Pings a live member, and opens a check for it unless one is open. `promise` is the time until this node will
    /// ping that member again.
    pub(in crate::membership) fn probe(&mut self, cx: &mut Cx<'_, P>, index: MemberIndex, promise: Option<Duration>) {
        if self.checks.get(cx.table, index).is_none() {
            let number = cx.rng.u32();
            if self.checks.open(cx.table, cx.now, index, number).is_none() {
                cx.stats.dropped_intents += 1;
                return;
            }
            let timeout = self.ack_timeout(cx, index);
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
        let to_hundredths = |time: Duration| u16::try_from(time.as_millis().div_ceil(10)).unwrap_or(0) % Ping::DEAF;
        let promise_field = if self.is_deaf(cx) { Ping::DEAF } else { promise.map_or(0, to_hundredths) };
        let to = Target::member(cx.table, index);
        self.intents.push(cx.stats, to, Intent::Ping { number, promise: promise_field });
    }

    /// Schedules the next step of the member's check for `timeout` from now.
    fn set_check_timer(&mut self, cx: &Cx<'_, P>, index: MemberIndex, timeout: Duration) {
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

            let stage = check.stage;
            let pings_sent = check.pings_sent;
            let has_claim = check.claim.is_some();
            // An unanswered first ping counts as packet loss, unless others already report the member down.
            if stage == Stage::Direct && pings_sent == 1 && !has_claim {
                cx.table.loss.sample(false);
            }

            let max_direct_pings = if has_claim {
                // A claim is verified without helpers. So it needs more direct pings, and still more on a lossy
                // network.
                2 + cx.table.loss.significant_streak() / 4
            } else {
                // A slow path gets one ping less, because a second timeout would delay the helpers for too long.
                let is_slow_path = check.age(cx.now) >= cx.config.membership.probe_timeout;
                DIRECT_PINGS - u32::from(is_slow_path)
            };

            match stage {
                Stage::Direct if pings_sent < max_direct_pings => {
                    self.queue_ping(cx, index, None);
                    let timeout = if !has_claim {
                        self.ack_timeout(cx, index)
                    } else if pings_sent + 1 < max_direct_pings {
                        // The pings that verify a claim go in a burst. Only the last one gets a full timeout.
                        self.ping_spacing(cx, index)
                    } else {
                        cx.table.timeout_for_accused(index).max(cx.config.membership.probe_timeout / 4)
                    };
                    self.set_check_timer(cx, index, timeout);
                }
                Stage::Direct if !has_claim => self.ask_helpers(cx, index),
                Stage::Direct | Stage::Indirect => self.on_probe_failed(cx, index),
                Stage::Suspected => self.advance_suspicion(cx, index),
            }
        }
    }

    /// Starts a round of indirect probing: pings the member once more, and asks random other members to ping it, too.
    pub(super) fn ask_helpers(&mut self, cx: &mut Cx<'_, P>, index: MemberIndex) {
        let Some(check) = self.checks.get_mut(cx.table, index) else { return };
        check.stage = Stage::Indirect;
        self.queue_ping(cx, index, None);
        self.ping_by_stream(cx, index);
        cx.table.signals.raise(Signal::Silent(index));

        let Some(check) = self.checks.get_mut(cx.table, index) else { return };
        let request = PingRequest { number: cx.rng.u32(), target: check.member.id };
        let helper_count = cx.config.membership.indirect_probes;
        let table = &cx.table;
        let can_help = |other| other != index && table.row(other).status == Status::Alive;
        let helpers = table.sample(cx.rng, helper_count, can_help);
        check.helpers.request_number = request.number;
        check.helpers.rounds += 1;
        check.helpers.pending = helpers.len() as u8;

        // Some member other than the helpers may still reach the silent one, and could be its relay. The first round
        // lasts long enough for the search for such a relay.
        let mut longest_timeout = ack_timeout(cx.table, &cx.config.membership, index);
        let awaits_relay_search = check.helpers.rounds == 1 && cx.table.live().len() > helper_count + 2;
        let search_time =
            if awaits_relay_search { longest_timeout * RELAY_SEARCH_ACK_TIMEOUTS } else { Duration::ZERO };
        check.helpers.earliest_end = cx.now + search_time;

        for helper in helpers {
            // A helper that is far from this node may be just as far from the silent member.
            longest_timeout = longest_timeout.max(self.ack_timeout(cx, helper));
            let to = Target::member(cx.table, helper);
            self.intents.push(cx.stats, to, Intent::PingRequest(request));
        }

        // Wait for the round trip to a helper, the pause between its two pings, and the timeout of its second ping.
        let half_probe_timeout = cx.config.membership.probe_timeout / 2;
        let timeout = longest_timeout + half_probe_timeout + longest_timeout.max(half_probe_timeout);
        self.set_check_timer(cx, index, timeout);
    }

    /// Repeats the last ping over the stream transport, such as TCP, if both ends have one. A member whose datagrams
    /// are lost can still ack there (memberlist's TCP fallback).
    fn ping_by_stream(&mut self, cx: &mut Cx<'_, P>, index: MemberIndex) {
        if cx.config.transport.stream.is_none() || !cx.table.takes_frames(index, cx.now) {
            return;
        }
        let Some(check) = self.checks.get(cx.table, index) else { return };
        let number = check.last_number();
        let to = Target { lane: Lane::Stream, ..Target::member(cx.table, index) };
        self.intents.push(cx.stats, to, Intent::Ping { number, promise: 0 });
    }

    /// Handles a check that got no ack in time, directly or through helpers. If the check verifies a claim, the claim
    /// is accepted. Otherwise this node suspects the member, asks more helpers, or abandons the check. A member that
    /// has shown other signs of life is not suspected.
    fn on_probe_failed(&mut self, cx: &mut Cx<'_, P>, index: MemberIndex) {
        let live_count = cx.table.live().len();
        let Some(check) = self.checks.get_mut(cx.table, index) else { return };
        if let Some(claimed) = check.claim {
            return self.accept_claim(cx, index, claimed);
        }

        let rounds = check.helpers.rounds;
        let replies = usize::from(check.helpers.replies);
        let possible_helpers = cx.config.membership.indirect_probes.min(live_count.saturating_sub(2));
        let has_enough_replies =
            !cx.config.keeps(Safeguard::Abstention) || replies >= MIN_HELPER_REPLIES.min(possible_helpers);
        if has_enough_replies && self.is_slow_but_alive(cx, index) {
            return self.confirm_alive(cx, index, Evidence::Fresh);
        }

        // Finding a relay to the member takes longer than one round of helpers. The extra rounds count towards the
        // silence after which the member is declared down.
        let lacks_profiles = self.profiles.requests() > 0;
        let min_rounds =
            if lacks_profiles { MIN_HELPER_ROUNDS_WITHOUT_PROFILES } else { MIN_HELPER_ROUNDS_WITH_RELAYS };
        if rounds < min_rounds && cx.table.paths.connectivity.uses_relays() {
            return self.ask_helpers(cx, index);
        }

        let has_nobody_to_ask = live_count <= MAX_SMALL_CLUSTER_SIZE
            && replies == 0
            && self.abandoned_checks >= MAX_ABANDONED_IN_SMALL_CLUSTER;
        if has_enough_replies || has_nobody_to_ask {
            self.abandoned_checks = 0;
            return self.suspect(cx, index);
        }

        let max_rounds = if self.abandoned_checks > 0 { 1 } else { MAX_HELPER_ROUNDS };
        if rounds < max_rounds {
            return self.ask_helpers(cx, index);
        }

        // Too few helpers replied. This node may be cut off or overloaded itself, so it suspects nobody.
        self.abandoned_checks = self.abandoned_checks.saturating_add(1);
        self.checks.abandon(cx.table, index);
        cx.stats.abstentions += 1;
        self.suspect_partition(cx);
        self.rejoin_if_deaf(cx);
    }

    /// Whether the member missed a ping of an open check, or others report it down. Gossip sent to it may then be
    /// wasted.
    pub(crate) fn may_be_down(&self, table: &Table<P>, index: MemberIndex) -> bool {
        self.checks.get(table, index).is_some_and(|check| check.claim.is_some() || check.pings_sent > 1)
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
        if check.is_some_and(|check| check.claim.is_some() && check.pings_sent == 1) && !self.wariness.is_wary(now) {
            _ = packet.section(tag::UPDATES, |w| self.write_news(table, index, w));
        }
    }

    /// Whether the member is overloaded rather than down: its ack is overdue, but a ping or response from it has
    /// arrived since the ack was due. Pings from a deaf member do not count.
    pub(in crate::membership) fn is_slow_but_alive(&self, cx: &Cx<'_, P>, index: MemberIndex) -> bool {
        let Some(check) = self.checks.get(cx.table, index) else { return false };
        let timeout = self.ack_timeout(cx, index).max(cx.config.membership.probe_timeout);
        let ack_due = check.silent_since + timeout;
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
            // The promised time counts from the arrival of this ping, so only jitter can make the next one late.
            let jitter = cx.table.response_timeout(index).saturating_sub(cx.table.round_trip(index));
            let grace = jitter.max(cx.config.membership.probe_timeout / 4) + PROMISE_GRACE;
            let expected = cx.now + Duration::from_millis(u64::from(ping.promise) * 10);
            self.promises.insert(index, member, expected, grace);
        }
    }

    /// Probes each member that promised a ping which did not arrive in time.
    pub(in crate::membership) fn check_promises(&mut self, cx: &mut Cx<'_, P>) {
        while let Some(promise) = self.promises.pop_broken(cx.now) {
            if self.abandoned_checks > 0 {
                // This node may be the one that is cut off, so a missing ping proves nothing.
                continue;
            }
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

            // On a slow path with little loss, the missing ping is reason enough to start indirect probing at once.
            let is_slow_path = self.ack_timeout(cx, index) >= cx.config.membership.probe_timeout;
            if is_slow_path && cx.table.loss.is_low() {
                self.ask_helpers(cx, index);
            }
        }
    }

    /// Handles an ack if it belongs to an open or abandoned check: measures the round trip, and closes an open check.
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
        let (Some(check), Some(rtt)) = (check, rtt) else {
            let late_rtt = self.checks.late_round_trip(cx.now, from.sender, number);
            if let Some(rtt) = late_rtt.filter(|_| from.lane == Lane::Datagram) {
                self.on_rtt_sample(cx, index, rtt);
            }
            return late_rtt.is_some();
        };

        let is_fresh = rtt <= cx.config.membership.probe_interval.max(self.ack_timeout(cx, index));
        if check.pings_sent == 1 {
            cx.table.loss.sample(is_fresh);
        }
        if is_fresh {
            self.abandoned_checks = 0;
        }

        // An ack over a stream may include the time to connect, so only datagrams measure the round trip.
        if from.lane == Lane::Datagram {
            self.on_rtt_sample(cx, index, rtt);
            if is_fresh {
                self.coordinates.mark_rtt_measured(index);
            }
        }

        self.confirm_alive(cx, index, if is_fresh { Evidence::Fresh } else { Evidence::Stale });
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

    /// Handles the reply to a ping request of this node. It says whether the helper got an ack from the silent member.
    pub(in crate::membership) fn handle_ping_reply(
        &mut self,
        cx: &mut Cx<'_, P>,
        from: &Source<'_, P>,
        reply: PingReply,
    ) {
        if from.row.is_none() {
            return;
        }
        let Some(check) = self.checks.find_by_request(reply.number) else { return };
        check.helpers.replies = check.helpers.replies.saturating_add(1);
        check.helpers.pending = check.helpers.pending.saturating_sub(1);

        let index = check.index;
        let have_all_helpers_replied = check.helpers.pending == 0 && check.stage == Stage::Indirect;
        let time_until_earliest_end = check.helpers.earliest_end.min(check.deadline).since(cx.now);
        if let Some(helper) = from.row.filter(|_| reply.answered) {
            // A helper's success counts in any stage of the check, so a late reply also ends a suspicion.
            cx.table.signals.raise(Signal::Reached { row: index, helper });
            self.confirm_alive(cx, index, Evidence::Fresh);
        } else if have_all_helpers_replied {
            self.set_check_timer(cx, index, time_until_earliest_end);
        }
    }

    /// Acts as a helper: pings a member on behalf of another one that got no ack from it.
    pub(in crate::membership) fn handle_ping_request(
        &mut self,
        cx: &mut Cx<'_, P>,
        from: &Source<'_, P>,
        request: PingRequest,
    ) {
        if !from.is_known() || !self.is_running() {
            return;
        }
        let Some(index) = cx.table.find(request.target) else { return };

        let retry_at = cx.now + self.ping_spacing(cx, index);
        let number = cx.rng.u32();
        let row = cx.table.row(index);
        let requester = Requester { addr: from.addr.clone(), request_number: request.number };
        if self.indirect.begin(index, row.member, requester, number, retry_at) {
            self.intents.push(cx.stats, Target::to(row.addr.clone()), Intent::Ping { number, promise: 0 });
        } else {
            cx.stats.dropped_intents += 1;
        }
    }

    /// Handles the timeouts of pings that this node sent as a helper. After the first timeout it pings again. After the
    /// second it reports the failure to the requester.
    pub(in crate::membership) fn handle_indirect_timeouts(&mut self, cx: &mut Cx<'_, P>) {
        loop {
            let ack_deadline = |target| cx.now + ack_timeout(cx.table, &cx.config.membership, target);
            match self.indirect.poll_step(cx.now, ack_deadline) {
                Some(IndirectStep::PingAgain { target, number }) => {
                    let Some(row) = cx.table.get(target) else { continue };
                    self.intents.push(cx.stats, Target::to(row.addr.clone()), Intent::Ping { number, promise: 0 });
                }
                Some(IndirectStep::ReportFailure(requester)) => {
                    let reply = PingReply { number: requester.request_number, answered: false };
                    self.intents.push(cx.stats, Target::to(requester.addr), Intent::PingReply(reply));
                }
                None => return,
            }
        }
    }

    /// Postpones failure detection to `until` after this process was stalled, because acks may still wait in its
    /// socket. Checks that are due by then start again, and their suspicions are withdrawn.
    pub(crate) fn postpone_checks(&mut self, cx: &mut Cx<'_, P>, until: Instant) {
        self.promises.postpone(until);
        self.stall_grace_until = until;
        self.checks.forget_abandoned();

        let mut suspects: SmallVec<[MemberIndex; 8]> = SmallVec::new();
        for check in self.checks.iter_mut().filter(|check| check.deadline <= until) {
            if check.stage == Stage::Suspected {
                suspects.push(check.index);
            }
            check.case = None;
            check.silent_since = cx.now;
            check.restart(until);
        }

        for index in suspects {
            cx.table.set_doubt(index, false);
            self.tell(cx, index, MemberChange::Up);
        }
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
