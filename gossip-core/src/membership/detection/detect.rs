//! Detection of silent members: SWIM's direct and indirect probes (Das, Gupta, Motivala, DSN 2002 §3.1, §4.3), and
//! promised pings that do not arrive. A node that cannot reach its helpers either abstains (Lifeguard, arXiv 1707.00788
//! §IV-A). The module `quorum` decides what follows from the silence.

use core::time::Duration;

use gossip_collections::SmallVec;

use super::checks::Stage;
use super::indirect::Need;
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

/// Number of pings sent before helpers are asked.
const DIRECT_PINGS: u32 = 2;
/// Number of helpers that must reply before a member's silence counts against it.
const MIN_HELPER_REPLIES: usize = 2;
/// Number of times that helpers are asked, different ones each time, before this node blames itself.
const HELPER_ASKS: u8 = 3;
/// Number of times that helpers are asked where relays are in use, while profiles are missing.
const ASKS_WITHOUT_PROFILES: u8 = 6;
/// Time in which a search finds a relay, in waits for an ack: two until its last wide round, and two for the answer.
const SEARCH_WAITS: u32 = 4;
/// In a cluster of up to `SMALL` members a node that hears nobody may suspect a member after `DEAF_TRIES` abandoned
/// checks, since there is nobody else to ask.
const SMALL: usize = 4;
const DEAF_TRIES: u8 = 2;
/// Delay allowed for a promised ping, beyond the variation of its path.
const PROMISE_SLACK: Duration = Duration::from_millis(20);

/// How long to wait for a member's answer: as long as its path needs, but at least a quarter of `probe_timeout`,
/// because a delay in the scheduler is not loss.
pub(super) fn patience_for_ack<P: Peer>(table: &Table<P>, config: &MembershipConfig, index: MemberIndex) -> Duration {
    table.patience(index).max(config.probe_timeout / 4)
}

impl<P: Peer> Membership<P> {
    pub(super) fn patience_for_ack(&self, cx: &Cx<'_, P>, index: MemberIndex) -> Duration {
        patience_for_ack(cx.table, &cx.config.membership, index)
    }

    /// Time between two pings if the second does not wait for an answer to the first.
    pub(super) fn spacing(&self, cx: &Cx<'_, P>, index: MemberIndex) -> Duration {
        self.patience_for_ack(cx, index).min(cx.config.membership.probe_timeout / 4)
    }

    /// Pings a live member, and opens a check that follows up if there is no answer.
    pub(in crate::membership) fn ask(&mut self, cx: &mut Cx<'_, P>, index: MemberIndex, promise: Option<Duration>) {
        if self.checks.get(cx.table, index).is_none() {
            let number = cx.rng.u32();
            if self.checks.open(cx.table, cx.now, index, number).is_none() {
                cx.stats.dropped_intents += 1;
                return;
            }
            let wait = self.patience_for_ack(cx, index);
            self.wait(cx, index, wait);
        }
        self.ping(cx, index, promise);
    }

    /// Sends another ping of an open check.
    pub(in crate::membership) fn ping(&mut self, cx: &mut Cx<'_, P>, index: MemberIndex, promise: Option<Duration>) {
        let Some(check) = self.checks.get_mut(cx.table, index) else { return };
        let number = check.ping(cx.now);
        #[cfg(feature = "sealed")]
        if check.claim.is_none() && check.stage != Stage::Direct {
            self.intents.push(cx.stats, Target::member(cx.table, index), Intent::PingAnyLife(number));
        }
        cx.stats.probes += 1;
        let hundredths = |after: Duration| u16::try_from(after.as_millis().div_ceil(10)).unwrap_or(0) % Ping::DEAF;
        let promise = if self.is_deaf(cx) { Ping::DEAF } else { promise.map_or(0, hundredths) };
        let to = Target::member(cx.table, index);
        self.intents.push(cx.stats, to, Intent::Ping { number, promise });
    }

    pub(in crate::membership) fn wait(&mut self, cx: &Cx<'_, P>, index: MemberIndex, wait: Duration) {
        let until = cx.now + wait;
        if let Some(check) = self.checks.get_mut(cx.table, index) {
            check.until = until;
        }
        self.checks.wake(until);
    }

    /// Takes the next step of every check that is due.
    pub(in crate::membership) fn run_checks(&mut self, cx: &mut Cx<'_, P>) {
        while let Some(index) = self.checks.due(cx.now) {
            let row = cx.table.row(index);
            let Some(check) = self.checks.get(cx.table, index) else { return };
            if row.member != check.member || !row.status.is_live() {
                self.checks.close(cx.table, index);
                continue;
            }
            let (stage, attempts, claimed) = (check.stage, check.attempts, check.claim.is_some());
            // A missing answer from a member that others report down does not count as packet loss.
            if stage == Stage::Direct && attempts == 1 && !claimed {
                cx.table.loss.sample(false);
            }
            // On a slow path helpers are asked after the first ping: a second wait would take as long again.
            let slow = check.age(cx.now) >= cx.config.membership.probe_timeout;
            let pings = if claimed { 2 + cx.table.loss.unlikely() / 4 } else { DIRECT_PINGS - u32::from(slow) };
            match stage {
                Stage::Direct if attempts < pings => {
                    self.ping(cx, index, None);
                    // Pings that test a claim do not wait for each other. Only the last one waits for its answer.
                    let last = !claimed || attempts + 1 >= pings;
                    let wait = match (last, claimed) {
                        (false, _) => self.spacing(cx, index),
                        (true, false) => self.patience_for_ack(cx, index),
                        (true, true) => {
                            cx.table.patience_with_accused(index).max(cx.config.membership.probe_timeout / 4)
                        }
                    };
                    self.wait(cx, index, wait);
                }
                Stage::Direct if !claimed => self.ask_helpers(cx, index),
                Stage::Direct | Stage::Indirect => self.conclude(cx, index),
                Stage::Suspected => self.next_round(cx, index),
            }
        }
    }

    pub(super) fn ask_helpers(&mut self, cx: &mut Cx<'_, P>, index: MemberIndex) {
        let Some(check) = self.checks.get_mut(cx.table, index) else { return };
        check.stage = Stage::Indirect;
        self.ping(cx, index, None);
        self.ping_by_stream(cx, index);
        cx.table.signals.raise(Signal::Silent(index));
        let Some(check) = self.checks.get_mut(cx.table, index) else { return };
        let request = PingRequest { number: cx.rng.u32(), target: check.member.id };
        let count = cx.config.membership.indirect_probes;
        let table = &cx.table;
        let helpers = table.sample(cx.rng, count, |at| at != index && table.row(at).status == Status::Alive);
        check.helpers.number = request.number;
        check.helpers.times += 1;
        check.helpers.missing = helpers.len() as u8;
        let mut answer = patience_for_ack(cx.table, &cx.config.membership, index);
        // Another member than the helpers may be the only one that reaches it. The search for a relay tries others.
        let has_others = check.helpers.times == 1 && cx.table.live().len() > count + 2;
        check.helpers.earliest_end = cx.now + answer * if has_others { SEARCH_WAITS } else { 0 };
        for helper in helpers {
            // A helper far away may need as long for the member as for this node.
            answer = answer.max(self.patience_for_ack(cx, helper));
            let to = Target::member(cx.table, helper);
            self.intents.push(cx.stats, to, Intent::PingRequest(request));
        }
        // A helper pings twice, and its reply takes time, too.
        let half = cx.config.membership.probe_timeout / 2;
        let wait = answer + half + answer.max(half);
        self.wait(cx, index, wait);
    }

    /// Repeats the last ping over the stream lane, if both ends have one. A member whose datagrams are lost on the way
    /// can still answer there (memberlist's TCP fallback).
    fn ping_by_stream(&mut self, cx: &mut Cx<'_, P>, index: MemberIndex) {
        if cx.config.transport.stream.is_none() || !cx.table.takes_frames(index, cx.now) {
            return;
        }
        let Some(check) = self.checks.get(cx.table, index) else { return };
        let number = check.last_number();
        let to = Target { lane: Lane::Stream, ..Target::member(cx.table, index) };
        self.intents.push(cx.stats, to, Intent::Ping { number, promise: 0 });
    }

    /// Decides what follows when neither a ping nor a helper brought an answer.
    fn conclude(&mut self, cx: &mut Cx<'_, P>, index: MemberIndex) {
        let live = cx.table.live().len();
        let Some(check) = self.checks.get_mut(cx.table, index) else { return };
        if let Some(claimed) = check.claim {
            return self.believe(cx, index, claimed);
        }
        let helpers = cx.config.membership.indirect_probes.min(live.saturating_sub(2));
        let alone = live <= SMALL && check.helpers.heard == 0 && self.unheard_rounds >= DEAF_TRIES;
        let abstains = cx.config.keeps(Safeguard::Abstention);
        let heard = !abstains || usize::from(check.helpers.heard) >= MIN_HELPER_REPLIES.min(helpers);
        let (asked, asks) = (check.helpers.times, if self.unheard_rounds > 0 { 1 } else { HELPER_ASKS });
        if heard && self.speaks(cx, index) {
            return self.clear(cx, index, true);
        }
        // The search for another way needs longer than the helpers, and a missing profile may name the only way. The
        // time until a verdict runs meanwhile.
        let relay_asks = if self.profiles.requests() > 0 { ASKS_WITHOUT_PROFILES } else { 2 };
        if asked < relay_asks && cx.table.paths.connectivity.uses_relays() {
            return self.ask_helpers(cx, index);
        }
        if heard || alone {
            self.unheard_rounds = 0;
            return self.suspect(cx, index);
        }
        if asked < asks {
            return self.ask_helpers(cx, index);
        }
        // This node may be the one that is not heard, or it may read late.
        self.unheard_rounds = self.unheard_rounds.saturating_add(1);
        self.checks.abandon(cx.table, index);
        cx.stats.abstentions += 1;
        self.suspect_partition(cx);
        self.rejoin_if_deaf(cx);
    }

    /// Whether the member missed a ping of an open check, or others report it down. Updates sent to it may be lost.
    pub(crate) fn doubts(&self, table: &Table<P>, index: MemberIndex) -> bool {
        self.checks.get(table, index).is_some_and(|check| check.claim.is_some() || check.attempts > 1)
    }

    /// Sends a member the claim that it is down or has left, so that it can refute it. This is done only after the
    /// first ping of the check, and not while many such claims prove false.
    pub(crate) fn accuse(&self, now: Instant, table: &Table<P>, index: MemberIndex, packet: &mut Writer<'_>) {
        let check = self.checks.get(table, index);
        if check.is_some_and(|check| check.claim.is_some() && check.attempts == 1) && !self.wariness.is_wary(now) {
            _ = packet.section(tag::UPDATES, |w| self.write_news(table, index, w));
        }
    }

    /// Whether the member sends packets although it does not answer in time: it reads late, or cannot send much. Pings
    /// that say that their sender hears nobody do not count.
    pub(in crate::membership) fn speaks(&self, cx: &Cx<'_, P>, index: MemberIndex) -> bool {
        let Some(check) = self.checks.get(cx.table, index) else { return false };
        let late = check.since + self.patience_for_ack(cx, index).max(cx.config.membership.probe_timeout);
        check.answered.is_some_and(|at| at > late) || cx.table.notes(index).was_heard_after(late)
    }

    /// Notes an answer. However late it is, its sender reads packets and sends some, so it is not gone.
    pub(in crate::membership) fn hear_answer(&mut self, cx: &Cx<'_, P>, from: &Source<'_, P>) {
        let check = from.row.and_then(|index| self.checks.get_mut(cx.table, index));
        if let Some(check) = check.filter(|check| check.member == from.sender) {
            check.answered = Some(cx.now);
        }
    }

    /// Handles a ping. If it promises another one that does not arrive, this node will ping its sender.
    pub(in crate::membership) fn pinged(&mut self, cx: &mut Cx<'_, P>, from: &Source<'_, P>, ping: Ping) {
        let Some(index) = from.row.filter(|_| ping.promise != Ping::DEAF) else { return };
        let row = cx.table.row(index);
        if row.member != from.sender || row.addr != *from.addr || !row.status.is_live() {
            return;
        }
        let member = row.member;
        cx.table.notes_mut(index).hear(cx.now);
        if ping.promise > 0 {
            // The time runs from the arrival of this ping, so only the variation of the path matters.
            let variation = cx.table.patience(index).saturating_sub(cx.table.round_trip(index));
            let grace = variation.max(cx.config.membership.probe_timeout / 4) + PROMISE_SLACK;
            let expected = cx.now + Duration::from_millis(u64::from(ping.promise) * 10);
            self.promises.note(index, member, expected, grace);
        }
    }

    /// Pings the members whose promised pings did not arrive.
    pub(in crate::membership) fn check_promises(&mut self, cx: &mut Cx<'_, P>) {
        while let Some(promise) = self.promises.broken(cx.now) {
            if self.unheard_rounds > 0 {
                // This node may be the one that is cut off, so a missing ping proves nothing.
                continue;
            }
            let same = cx.table.get(promise.index).is_some_and(|row| row.member == promise.member);
            if same
                && cx.table.row(promise.index).status.is_live()
                && self.checks.get(cx.table, promise.index).is_none()
            {
                self.ask(cx, promise.index, None);
                // The silence began with the ping that did not arrive.
                if let Some(check) = self.checks.get_mut(cx.table, promise.index) {
                    check.since = promise.expected;
                }
                // On a slow path with little loss, a missing ping is reason enough to ask helpers at the same time.
                let slow = self.patience_for_ack(cx, promise.index) >= cx.config.membership.probe_timeout;
                if slow && cx.table.loss.is_low() {
                    self.ask_helpers(cx, promise.index);
                }
            }
        }
    }

    /// Handles an answer to one of this node's own pings. Returns whether it was one.
    pub(in crate::membership) fn answered(&mut self, cx: &mut Cx<'_, P>, from: &Source<'_, P>, number: u32) -> bool {
        let Some(index) = from.row else { return false };
        let check = self.checks.get(cx.table, index);
        // Another generation of the member says nothing about this one, but it disproves a claim of its death.
        let check = check.filter(|check| check.member == from.sender || check.claim.is_some());
        let Some((attempts, rtt)) = check.and_then(|check| Some((check.attempts, check.round_trip(cx.now, number)?)))
        else {
            let late = self.checks.late_round_trip(cx.now, from.sender, number);
            if let Some(rtt) = late.filter(|_| from.lane == Lane::Datagram) {
                self.measured(cx, index, rtt);
            }
            return late.is_some();
        };
        let fresh = rtt <= cx.config.membership.probe_interval.max(self.patience_for_ack(cx, index));
        if attempts == 1 {
            cx.table.loss.sample(fresh);
        }
        if fresh {
            self.unheard_rounds = 0;
        }
        // The stream lane may have had to connect first, so its answers do not measure the path of datagrams.
        if from.lane == Lane::Datagram {
            self.measured(cx, index, rtt);
            if fresh {
                self.coordinates.measured(index);
            }
        }
        self.clear(cx, index, fresh);
        true
    }

    /// Takes in the round trip of a ping. If it ends a lag of this node, open checks stop waiting as long as that took.
    fn measured(&mut self, cx: &mut Cx<'_, P>, index: MemberIndex, rtt: Duration) {
        if cx.table.measured(cx.now, index, rtt) {
            let soon = cx.now + cx.table.typical_patience() + cx.config.membership.probe_timeout;
            self.checks.iter_mut().for_each(|check| check.until = check.until.min(soon));
            self.checks.wake(soon);
        }
        cx.answered(index, rtt);
    }

    /// Handles a helper's report on the probe that it was asked for.
    pub(in crate::membership) fn handle_ping_reply(
        &mut self,
        cx: &mut Cx<'_, P>,
        from: &Source<'_, P>,
        reply: PingReply,
    ) {
        if from.row.is_none() {
            return;
        }
        let Some(check) = self.checks.asked_under(reply.number) else { return };
        check.helpers.heard = check.helpers.heard.saturating_add(1);
        check.helpers.missing = check.helpers.missing.saturating_sub(1);
        // A late reply may still clear a member that is suspected already.
        let (index, all) = (check.index, check.helpers.missing == 0 && check.stage == Stage::Indirect);
        let rest = check.helpers.earliest_end.min(check.until).since(cx.now);
        if let Some(helper) = from.row.filter(|_| reply.answered) {
            cx.table.signals.raise(Signal::Reached { row: index, helper });
            self.clear(cx, index, true);
        } else if all {
            self.wait(cx, index, rest);
        }
    }

    /// Pings a member on behalf of another one that got no answer from it.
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
        let until = cx.now + self.spacing(cx, index);
        let (number, row) = (cx.rng.u32(), cx.table.row(index));
        if self.indirect.begin((index, row.member), (from.addr.clone(), request.number), number, until) {
            self.intents.push(cx.stats, Target::to(row.addr.clone()), Intent::Ping { number, promise: 0 });
        } else {
            cx.stats.dropped_intents += 1;
        }
    }

    /// Takes the next steps of the probes made for other members.
    pub(in crate::membership) fn handle_indirect(&mut self, cx: &mut Cx<'_, P>) {
        loop {
            let (table, config) = (&cx.table, &cx.config.membership);
            match self.indirect.due(cx.now, |target| cx.now + patience_for_ack(table, config, target)) {
                Some(Need::Retry(target, number)) => {
                    let Some(row) = cx.table.get(target) else { continue };
                    self.intents.push(cx.stats, Target::to(row.addr.clone()), Intent::Ping { number, promise: 0 });
                }
                Some(Need::Refuse(asker, number)) => {
                    let reply = PingReply { number, answered: false };
                    self.intents.push(cx.stats, Target::to(asker), Intent::PingReply(reply));
                }
                None => return,
            }
        }
    }

    /// Postpones all doubts to `until`, because this node slept and the answers may still wait in its socket. Checks
    /// that would be due by then begin anew.
    pub(crate) fn put_off(&mut self, cx: &mut Cx<'_, P>, until: Instant) {
        self.promises.put_off(until);
        self.waking_until = until;
        self.checks.forget_abandoned();
        let mut doubted: SmallVec<[MemberIndex; 8]> = SmallVec::new();
        for check in self.checks.iter_mut().filter(|check| check.until <= until) {
            if check.stage == Stage::Suspected {
                doubted.push(check.index);
            }
            check.case = None;
            check.since = cx.now;
            check.restart(until);
        }
        for index in doubted {
            cx.table.set_doubt(index, false);
            self.tell(cx, index, MemberChange::Up);
        }
    }

    /// Handles an address that the transport could not reach. A direct check of the member there goes on at once.
    pub(crate) fn unreachable(&mut self, cx: &Cx<'_, P>, addr: &P) {
        let Some(index) = cx.table.find_addr(addr) else { return };
        if self.checks.get(cx.table, index).is_some_and(|check| check.stage == Stage::Direct) {
            self.wait(cx, index, Duration::ZERO);
        }
    }
}
