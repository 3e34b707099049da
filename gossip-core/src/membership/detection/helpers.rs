//! The indirect stage of a [check](super::detect), for the member that asks and for its helpers. In each *round*, this
//! node pings the silent member, and asks a few helpers to do the same.
//!
//! The replies of helpers show that this node is not cut off. Without them it abstains (Lifeguard, arXiv 1707.00788
//! §IV-A). That protects the cluster, and hides nothing from the application: the member is shown as suspect, and the
//! rounds go on until it answers, helpers reply, or this node [decides alone](Membership::try_declare_down_alone).

use core::time::Duration;

use super::checks::Stage;
use super::indirect::{IndirectStep, Requester};
use super::quorum::Evidence;
use super::timing::{self, ack_timeout};
use crate::config::Safeguard;
use crate::explain::explain;
use crate::lane::Lane;
use crate::membership::table::draw::Sample;
use crate::membership::table::row::MemberIndex;
use crate::membership::{Intent, Membership, Status};
use crate::peer::Peer;
use crate::protocol::{Cx, Source, Target};
use crate::relay::Signal;
use crate::wire::membership::{PingReply, PingRequest};

/// Number of replies that this node needs before it accuses a member. One helper may give them in several rounds.
const MIN_REPLIES: usize = 2;
/// Number of rounds with too few replies after which this node abstains. A slow loop does so after the first.
const ROUNDS_BEFORE_ABSTENTION: u8 = 3;
/// Minimum number of rounds in a cluster that uses relays. They leave time to find a relay.
const MIN_ROUNDS_WITH_RELAYS: u8 = 2;
/// Minimum number of rounds in a cluster that uses relays, while this node still fetches profiles.
const MIN_ROUNDS_WITHOUT_PROFILES: u8 = 6;
/// Time that the search for a relay needs, in ack timeouts. It sends its last requests after two timeouts, and their
/// responses take two more.
const RELAY_SEARCH_ACK_TIMEOUTS: u32 = 4;

/// Whether this node's loop is so slow that a round would take several times the patience. Other responses then show
/// that this node is not cut off, and the helpers work beside the observers.
fn is_loop_slow<P: Peer>(cx: &Cx<'_, P>) -> bool {
    timing::turn_interval(cx) > cx.config.membership.probe_interval
}

impl<P: Peer> Membership<P> {
    /// Starts a round.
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

        // Some member other than the helpers may still reach the silent one, and could be its relay. The first round
        // lasts long enough for the search for such a relay.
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
            cx.table.signals.raise(Signal::Unheard);
        }
        for helper in helpers {
            // A helper that is far from this node may be just as far from the silent member. No round waits for a
            // helper that reads late, or that is slower than a suspect may be.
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

    /// Only pings again, because one of the two may lack the new key. Helpers, relays and observers would fill the link on
    /// which that key arrives.
    #[cfg(feature = "access")]
    fn await_new_key(&mut self, cx: &mut Cx<'_, P>, index: MemberIndex) {
        let Some(check) = self.checks.get_mut(cx.table, index) else { return };
        check.silent_since = cx.now;
        self.queue_ping(cx, index, None);
        self.set_check_timer(cx, index, cx.config.membership.probe_interval);
    }

    /// Whether a member has responded in the last turns of a slow loop.
    fn has_recent_response(&self, cx: &Cx<'_, P>) -> bool {
        let lately = cx.now.saturating_sub(timing::turn_interval(cx) * 2);
        self.responders.since(lately).next().is_some()
    }

    /// Chooses the helpers of the next round. Random members find the most paths. Where those have not replied, or are
    /// likely to be down, the members that were heard lately come first.
    fn choose_helpers(&self, cx: &mut Cx<'_, P>, index: MemberIndex) -> Sample {
        let mut helpers = Sample::new();
        let Some(check) = self.checks.get(cx.table, index) else { return helpers };
        let count = cx.config.membership.indirect_probes;
        let table = &*cx.table;
        let can_help = |other| other != index && table.get(other).is_some_and(|row| row.status == Status::Alive);

        let lacks_replies = check.helpers.rounds > 0 && usize::from(check.helpers.replies) < MIN_REPLIES;
        if lacks_replies || check.is_roll_call {
            let lately = cx.now.saturating_sub(cx.config.membership.suspicion.patience + table.typical_round_trip());
            helpers.extend(self.responders.since(lately).filter(|other| can_help(*other)).take(count));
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

    /// Ends a round that brought no ack. This node accuses the member, asks more helpers, or abstains. A member that
    /// has shown other signs of life is not suspected.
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
            || !cx.config.keeps(Safeguard::Abstention);
        if is_connected && self.is_slow_but_alive(cx, index) {
            return self.confirm_alive(cx, index, Evidence::Fresh);
        }

        // Finding a relay to the member takes longer than one round. The extra rounds count towards the silence after
        // which the member is declared down.
        let lacks_profiles = self.profiles.requests() > 0;
        let min_rounds = if lacks_profiles { MIN_ROUNDS_WITHOUT_PROFILES } else { MIN_ROUNDS_WITH_RELAYS };
        let awaits_relay = rounds < min_rounds && cx.table.paths.connectivity.uses_relays();

        if is_connected && !awaits_relay {
            self.suspect(cx, index);
        } else if awaits_relay || rounds < ROUNDS_BEFORE_ABSTENTION && timing::turn_interval(cx).is_zero() {
            self.ask_helpers(cx, index);
        } else {
            self.abstain(cx, index);
        }
    }

    /// Goes on with a check without accusing its member, because this node may be cut off or overloaded itself.
    fn abstain(&mut self, cx: &mut Cx<'_, P>, index: MemberIndex) {
        if cx.table.row(index).status == Status::Alive {
            cx.stats.abstentions += 1;
        }
        if self.is_slow_but_alive(cx, index) {
            self.checks.close_unanswered(cx.table, cx.now, index);
            return self.show_as_alive(cx, index);
        }

        if cx.table.row(index).status == Status::Alive {
            explain!(
                INFO,
                member = %cx.table.row(index).member.id,
                addr = ?cx.table.row(index).addr,
                "member suspected only here: other members are silent too, so this node may be cut off"
            );
        }
        self.show_as_suspect(cx, index);
        if let Some(check) = self.checks.get_mut(cx.table, index) {
            // The silence so far may be this node's fault, so it does not count towards a verdict of the observers.
            check.silent_since = cx.now;
        }
        self.ask_helpers(cx, index);
    }

    /// Handles the reply to a ping request of this node. It says whether the helper got an ack from the silent member.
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

        let retry_at = cx.now + timing::ping_spacing(cx);
        let number = cx.rng.u32();
        let row = cx.table.row(index);
        let requester = Requester { addr: from.addr.clone(), request_number: request.number };
        // A node that cannot send its own probes would help too late, and delay its acks further.
        if !timing::is_output_delayed(cx) && self.indirect.begin(index, row.member, requester, number, retry_at) {
            self.intents.push(cx.stats, Target::to(row.addr.clone()), Intent::Ping { number, promise: 0 });
        } else {
            cx.stats.dropped_intents += 1;
        }
    }

    /// Handles the timeouts of pings that this node sent as a helper. After the first timeout it pings again. After the
    /// second it reports the failure to the requester.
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
