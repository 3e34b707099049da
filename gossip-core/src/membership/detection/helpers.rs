//! Indirect probing, the second stage of a [check](super::detect), for both the requester and its *helpers*. In each
//! *round*, the requester pings the unresponsive member and asks a few helpers to do the same.
//!
//! Replies from helpers show that the requester is not isolated. Without such replies, the requester *abstains* from
//! reporting the member (Lifeguard, arXiv 1707.00788 §IV-A), which protects the cluster from false reports. The
//! application still sees the member as suspect, and the rounds continue until the member responds, helpers reply, or
//! the requester [declares it down alone](Membership::try_declare_down_alone).

use core::time::Duration;

use super::checks::Stage;
use super::indirect::{IndirectStep, Requester};
use super::quorum::Evidence;
use super::timing::{self, ack_timeout};
use crate::config::Safeguard;
use crate::explain::explain;
use crate::lane::Lane;
use crate::membership::table::row::MemberIndex;
use crate::membership::table::sample::Sample;
use crate::membership::{Intent, Membership, Status};
use crate::peer::Peer;
use crate::protocol::{Cx, Source, Target};
use crate::relay::Signal;
use crate::wire::membership::{PingReply, PingRequest};

/// Number of replies from helpers (the members asked to ping the target) that are required before a member is reported
/// as suspect. Replies from the same helper in different rounds count separately.
const MIN_REPLIES: usize = 2;
/// After this many rounds of indirect probes with too few replies, this node assumes that it may be isolated and
/// *abstains* from reporting the target.
///
/// If its event loop is slow, the node abstains after the first round.
const ROUNDS_BEFORE_ABSTENTION: u8 = 3;
/// Minimum number of rounds of indirect probes in a cluster that uses relays, to allow time for finding a relay.
const MIN_ROUNDS_WITH_RELAYS: u8 = 2;
/// Replaces `MIN_ROUNDS_WITH_RELAYS` while this node is still fetching member profiles, because one of those profiles
/// may list a relay that can reach the target.
const MIN_ROUNDS_WITHOUT_PROFILES: u8 = 6;
/// The duration of a relay search, in ack timeouts. The search sends its last probes after two timeouts, and their
/// responses take two more.
const RELAY_SEARCH_ACK_TIMEOUTS: u32 = 4;

/// Whether one iteration of this node's event loop takes longer than the probe interval.
///
/// A round of indirect probes would then last several suspicion timeouts, so failure detection takes two shortcuts. Any
/// recent response counts as proof that this node is not isolated, and the suspect's observers start probing without
/// waiting for the helpers to finish.
fn is_loop_slow<P: Peer>(cx: &Cx<'_, P>) -> bool {
    timing::loop_interval(cx) > cx.config.membership.probe_interval
}

impl<P: Peer> Membership<P> {
    /// Starts a round of indirect probes.
    pub(super) fn ask_helpers(&mut self, cx: &mut Cx<'_, P>, index: MemberIndex) {
        #[cfg(feature = "access")]
        if cx.now < self.key_changes_until {
            return self.await_new_key(cx, index);
        }
        let helpers = self.choose_helpers(cx, index);
        let Some(check) = self.checks.get_mut(cx.table, index) else { return };
        check.stage = Stage::Indirect;
        if check.helpers.rounds == 0 {
            check.helpers.request_number = cx.rng.u32();
        }
        check.helpers.rounds = check.helpers.rounds.saturating_add(1);
        check.helpers.pending = helpers.len() as u8;
        let is_repeated = (2..=ROUNDS_BEFORE_ABSTENTION).contains(&check.helpers.rounds);
        let is_unheard = is_repeated && usize::from(check.helpers.replies) < MIN_REPLIES && !check.is_roll_call;
        let age = check.age(cx.now);
        let request = PingRequest { number: check.helpers.request_number, target: check.member.id };

        // A member other than the helpers may be able to reach the target and relay for it. Make the first round long
        // enough for the relay search.
        let config = &cx.config.membership;
        let mut longest_timeout = ack_timeout(cx, index);
        let awaits_relay_search = check.helpers.rounds == 1 && cx.table.live().len() > config.indirect_probes + 2;
        let search_time =
            if awaits_relay_search { longest_timeout * RELAY_SEARCH_ACK_TIMEOUTS } else { Duration::ZERO };
        check.helpers.earliest_end = cx.now + search_time;

        self.queue_ping(cx, index, None);
        self.ping_by_stream(cx, index);
        cx.table.signals.raise(Signal::Silent(index));
        if is_unheard {
            cx.table.signals.raise(Signal::NoHelperReplies);
        }
        for helper in helpers {
            // Use the longest ack timeout, because a helper that is far from this node may be equally far from the
            // target. Ignore helpers that are slow to read their packets, or whose ack timeout exceeds the suspicion
            // timeout.
            let timeout = ack_timeout(cx, helper);
            if !timing::is_peer_delayed(cx, helper) && timeout <= config.suspicion.patience {
                longest_timeout = longest_timeout.max(timeout);
            }
            let to = Target::member(cx.table, helper);
            self.intents.push(cx.stats, to, Intent::PingRequest(request));
        }

        // Wait for the round trip to a helper, the pause between its two pings, and the timeout of its second ping.
        let half_probe_timeout = config.probe_timeout / 2;
        let mut timeout = longest_timeout + half_probe_timeout + longest_timeout.max(half_probe_timeout);
        if cx.table.row(index).status == Status::Suspect {
            timeout = timeout.max(config.probe_interval);
        } else if is_loop_slow(cx) {
            timeout = ack_timeout(cx, index).saturating_sub(age);
        }
        self.set_check_timer(cx, index, timeout);
    }

    /// Retries the direct ping without escalating, because either side may not have the new cluster key yet. Traffic
    /// from helpers, relays and observers would congest the link that delivers the key.
    #[cfg(feature = "access")]
    fn await_new_key(&mut self, cx: &mut Cx<'_, P>, index: MemberIndex) {
        let Some(check) = self.checks.get_mut(cx.table, index) else { return };
        check.silent_since = cx.now;
        self.queue_ping(cx, index, None);
        self.set_check_timer(cx, index, cx.config.membership.probe_interval);
    }

    /// Whether any member has responded within the last two iterations of this node's event loop. This is meaningful
    /// only if the loop is slow.
    fn has_recent_response(&self, cx: &Cx<'_, P>) -> bool {
        let recently = cx.now.saturating_sub(timing::loop_interval(cx) * 2);
        self.responders.since(recently).next().is_some()
    }

    /// Selects the *helpers*: the members to ask for an indirect ping in the next round.
    ///
    /// Random members cover the most paths, but recently responsive members are preferred if earlier helpers did not
    /// reply or many members are probably down.
    fn choose_helpers(&self, cx: &mut Cx<'_, P>, index: MemberIndex) -> Sample {
        let mut helpers = Sample::new();
        let Some(check) = self.checks.get(cx.table, index) else { return helpers };
        let count = cx.config.membership.indirect_probes;
        let table = &*cx.table;
        let can_help = |other| other != index && table.get(other).is_some_and(|row| row.status == Status::Alive);

        let lacks_replies = check.helpers.rounds > 0 && usize::from(check.helpers.replies) < MIN_REPLIES;
        if lacks_replies || check.is_roll_call {
            let recently = cx.now.saturating_sub(cx.config.membership.suspicion.patience + table.typical_round_trip());
            helpers.extend(self.responders.since(recently).filter(|other| can_help(*other)).take(count));
        }
        if !check.is_roll_call && table.row(index).status == Status::Alive {
            let random =
                table.sample(cx.rng, count - helpers.len(), |other| can_help(other) && !helpers.contains(&other));
            helpers.extend(random);
        }
        helpers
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

    /// Handles a round of indirect probes that ended without an ack, by suspecting the member, starting another round,
    /// or abstaining from a report because this node may be isolated.
    ///
    /// The member is not suspected if a ping or another response has arrived from it since its ack was due.
    pub(super) fn on_round_timeout(&mut self, cx: &mut Cx<'_, P>, index: MemberIndex) {
        let is_suspect = cx.table.row(index).status == Status::Suspect;
        if is_suspect && !self.is_slow_but_alive(cx, index) && self.try_declare_down_alone(cx, index) {
            return;
        }

        let Some(check) = self.checks.get(cx.table, index) else { return };
        let rounds = check.helpers.rounds;
        let possible_helpers = cx.config.membership.indirect_probes.min(cx.table.live().len().saturating_sub(2));
        let is_connected = usize::from(check.helpers.replies) >= MIN_REPLIES.min(possible_helpers)
            || is_loop_slow(cx) && self.has_recent_response(cx)
            || !cx.config.has_safeguard(Safeguard::Abstention);
        if is_connected && self.is_slow_but_alive(cx, index) {
            return self.confirm_alive(cx, index, Evidence::Fresh);
        }

        // Finding a relay takes longer than one round. The extra rounds count towards the suspicion timeout.
        let lacks_profiles = self.profiles.requests() > 0;
        let min_rounds = if lacks_profiles { MIN_ROUNDS_WITHOUT_PROFILES } else { MIN_ROUNDS_WITH_RELAYS };
        let awaits_relay = rounds < min_rounds && cx.table.paths.connectivity.uses_relays();

        if is_connected && !awaits_relay {
            self.suspect(cx, index);
        } else if awaits_relay || rounds < ROUNDS_BEFORE_ABSTENTION && timing::loop_interval(cx).is_zero() {
            self.ask_helpers(cx, index);
        } else {
            self.abstain(cx, index);
        }
    }

    /// Keeps probing the member without reporting it to others, because this node may itself be isolated or overloaded.
    fn abstain(&mut self, cx: &mut Cx<'_, P>, index: MemberIndex) {
        if cx.table.row(index).status == Status::Alive {
            cx.stats.abstentions += 1;
        }
        if self.is_slow_but_alive(cx, index) {
            self.checks.close_unanswered(cx.table, cx.now, index);
            return self.mark_alive(cx, index);
        }

        if cx.table.row(index).status == Status::Alive {
            explain!(
                INFO,
                member = %cx.table.row(index).member.id,
                addr = ?cx.table.row(index).addr,
                "member suspected locally only: other members are also unresponsive, so this node may be partitioned"
            );
        }
        self.mark_suspect(cx, index);
        if let Some(check) = self.checks.get_mut(cx.table, index) {
            // The lost pings may be this node's fault, so restart the suspicion timeout.
            check.silent_since = cx.now;
        }
        self.ask_helpers(cx, index);
    }

    /// Handles a helper's reply, which reports whether it got an ack from the target.
    pub(in crate::membership) fn handle_ping_reply(
        &mut self,
        cx: &mut Cx<'_, P>,
        from: &Source<'_, P>,
        reply: PingReply,
    ) {
        let Some(helper) = from.row else { return };
        let Some(check) = self.checks.find_by_request(reply.number) else {
            return self.on_recheck_reply(cx, reply);
        };
        self.responders.insert(cx.now, helper);
        check.helpers.replies = check.helpers.replies.saturating_add(1);
        check.helpers.pending = check.helpers.pending.saturating_sub(1);

        let index = check.index;
        let have_all_helpers_replied = check.helpers.pending == 0 && check.stage == Stage::Indirect;
        let time_until_earliest_end = check.helpers.earliest_end.min(check.deadline).since(cx.now);
        if reply.answered {
            // A successful indirect ping counts at any stage of the probe, so even a late reply ends a suspicion.
            cx.table.signals.raise(Signal::Reached { row: index, helper });
            self.confirm_alive(cx, index, Evidence::Fresh);
        } else if have_all_helpers_replied {
            self.set_check_timer(cx, index, time_until_earliest_end);
        }
    }

    /// Acts as a helper by pinging a member on the requester's behalf.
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

        let retry_at = cx.now + timing::ping_spacing(cx);
        let number = cx.rng.u32();
        let row = cx.table.row(index);
        let requester = Requester { addr: from.addr.clone(), request_number: request.number };
        // Drop the request if this node's own pings and acks are still waiting to be sent. The requested ping would be
        // sent too late to help, and would delay this node's acks further.
        if !timing::is_output_delayed(cx) && self.indirect.begin(index, row.member, requester, number, retry_at) {
            self.intents.push(cx.stats, Target::to(row.addr.clone()), Intent::Ping { number, promise: 0 });
        } else {
            cx.stats.dropped_intents += 1;
        }
    }

    /// Handles the timeouts of pings that this node sent as a helper. This node retries each ping once, and then
    /// reports the failure to the requester.
    pub(in crate::membership) fn handle_indirect_timeouts(&mut self, cx: &mut Cx<'_, P>) {
        loop {
            let ack_deadline = |target| cx.now + ack_timeout(cx, target);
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
}
