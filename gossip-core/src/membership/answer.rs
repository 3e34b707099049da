//! Handlers of pings and joins, and of the answers to them.

use core::time::Duration;

use gossip_collections::SmallVec;

use super::updates::repair::PageIntent;
use super::{Applied, Intent, MemberIndex, Membership, Status};
use crate::event::Event;
use crate::lane::Lane;
use crate::peer::Peer;
use crate::protocol::{Cx, Source, Target};
#[cfg(feature = "sealed")]
use crate::wire::membership::Section;
use crate::wire::membership::{Claim, Join, Ping, PingReply, Probe, Welcome};
use crate::wire::{Writer, tag};

/// Number of members that a joiner hears of if it cannot get a part of the table now.
const FALLBACK_MEMBERS: usize = 8;
/// Maximum number of live members for which a joiner receives the whole table.
const SMALL_TABLE: u64 = 64;

impl<P: Peer> Membership<P> {
    pub(super) fn handle_ping(&mut self, cx: &mut Cx<'_, P>, from: &Source<'_, P>, ping: Ping) {
        self.answer_ping(cx, from, ping);
        self.pinged(cx, from, ping);
        self.compare(cx, from, ping.probe.fingerprint);
    }

    fn answer_ping(&mut self, cx: &mut Cx<'_, P>, from: &Source<'_, P>, ping: Ping) {
        if !self.says_goodbye(cx, from) && !self.pinged_by_namesake(cx, from) {
            let place = from.is_known() && self.coordinates.is_told(ping);
            // The answer takes the lane of the question, because the other lane may not work.
            let lane = if from.is_known() { from.lane } else { Lane::Datagram };
            let to = Target { lane, ..Target::answer(from) };
            self.intents.push(cx.stats, to, Intent::Ack { number: ping.probe.number, place });
        }
    }

    /// Handles a section of a sealed packet that may be a recorded one. Questions are answered, and change nothing.
    #[cfg(feature = "sealed")]
    pub(crate) fn handle_question(&mut self, cx: &mut Cx<'_, P>, from: &Source<'_, P>, section: Section<'_, P>) {
        match section {
            Section::Ping(ping) => self.answer_ping(cx, from, ping),
            // The earlier of two generations sends only such packets. The number shows that its answer is no recording.
            Section::Ack(probe) if self.namesake_answered(cx, from, probe.number) => (),
            Section::Join(join) => self.handle_join(cx, from, &join),
            Section::WhoAreYou => self.handle_who_are_you(cx, from),
            _ => cx.stats.ignored_sections += 1,
        }
    }

    pub(super) fn handle_ack(&mut self, cx: &mut Cx<'_, P>, from: &Source<'_, P>, probe: Probe) {
        if self.answered(cx, from, probe.number) {
            self.knows_me(cx, from);
        } else if cx.uplink.measured(cx.now, probe.number, from.row.map(MemberIndex::number), usual(cx, from.row)) {
            // It told how long the queue of the uplink is.
        } else if self.goodbye_answered(probe.number) {
            // The sender knows that this node leaves.
        } else if self.size_prober.handle_answer(probe.number) {
            // It told which packets the path carries.
        } else if let Some((asker, number)) = self.indirect.answered(probe.number, from.sender) {
            let reply = PingReply { number, answered: true };
            self.intents.push(cx.stats, Target::to(asker), Intent::PingReply(reply));
        } else {
            self.namesake_answered(cx, from, probe.number);
        }
        self.compare(cx, from, probe.fingerprint);
    }

    /// Asks a member for an answer that shows how long the queue of the uplink is: the member that answered last, because
    /// a difference between two paths would look like a queue, or else `to`.
    pub(crate) fn measure_queue(&mut self, cx: &mut Cx<'_, P>, to: &Target<P>) {
        let last = cx.uplink.sounding.filter(|_| !cx.uplink.backlog.is_asking());
        let last = last.and_then(|last| cx.table.get(MemberIndex(last.peer as u32)));
        let is_limited = to.max_len.is_some();
        let to = last.filter(|row| row.status.is_live()).map_or(&to.addr, |row| &row.addr).clone();
        let row = cx.table.find_addr(&to);
        if is_limited && row.is_none() {
            // An unknown sender gets one answer and nothing else, because its address may be forged.
            return;
        }
        let patience = patience(cx, row);
        if let Some(number) = cx.uplink.backlog.ask(cx.now, patience, cx.rng) {
            // A packet of limited length carries no gossip, which would go to the same member each time.
            // A member that leaves needs each ping to show which writes the others lack.
            let to =
                Target { max_len: self.takes_commands().then_some(crate::path::size::SHORT as u32), ..Target::to(to) };
            self.intents.push(cx.stats, to, Intent::Ping { number, promise: 0 });
        }
    }

    /// Measures the queue of the uplink while no packet leaves whose receiver could be asked.
    pub(crate) fn measure_queue_again(&mut self, cx: &mut Cx<'_, P>) {
        if let Some(row) = cx.table.sample(cx.rng, 1, |_| true).first() {
            self.measure_queue(cx, &Target::member(cx.table, *row));
        }
    }

    /// Writes the answer to a ping. `place` adds this node's network coordinate.
    pub(super) fn write_ack(&self, probe: Probe, place: bool, packet: &mut Writer<'_>) {
        let written = packet.short_section(tag::ACK, probe.to_bytes());
        if written.is_ok() && place {
            _ = packet.short_section(tag::COORDINATE, self.coordinates.coordinate().to_bytes());
        }
    }

    /// Handles a JOIN. The joiner first proves its address by a cookie: nobody can direct a table to a third party.
    pub(super) fn handle_join(&mut self, cx: &mut Cx<'_, P>, from: &Source<'_, P>, join: &Join<P>) {
        if !self.is_running() || join.record.member != from.sender || join.record.claim != Claim::Alive {
            return;
        }
        // The joiner may have answered pings without knowing this node. It could not read an answer with a short name.
        self.handle_who_are_you(cx, from);
        if !self.cookies.proves(cx.now, from.addr, from.sender.id, join.cookie) {
            let cookie = self.cookies.make(cx.now, from.addr, from.sender.id);
            self.intents.push(cx.stats, Target::answer(from), Intent::Cookie(cookie));
            return;
        }
        if !self.lets_in(cx, from) {
            return;
        }
        if let Some(index) = cx.table.find(from.sender.id) {
            self.joins_elsewhere(cx, index, &join.record);
        }
        let applied = self.apply(cx, &join.record, true);
        let Some(index) = cx.table.find(from.sender.id) else { return };
        self.found_cluster(cx);
        let to = Target::to(from.addr.clone());
        let elsewhere = applied == Applied::Same && cx.table.row(index).addr != join.record.addr;
        if applied == Applied::Older || elsewhere {
            // The joiner is declared down, or known in a later generation or elsewhere. This record shows what to
            // outrank.
            self.intents.push(cx.stats, to.clone(), Intent::Records(SmallVec::from_slice(&[index])));
        }
        let generation = cx.table.row(index).member.generation;
        let live = cx.table.live().len() as u64;
        self.intents.push(cx.stats, to.clone(), Intent::Welcome { live, generation });
        // The joiner gets a small table, or a random part of a large one. It asks others for the rest.
        let (first, pages) = if live <= SMALL_TABLE { (0, 2) } else { (cx.rng.u32(), 1) };
        let intent = if self.repair.may_serve(cx.now) {
            Intent::Page(PageIntent { first, last: u32::MAX, answer: false, pages })
        } else {
            Intent::Records(cx.table.sample(cx.rng, FALLBACK_MEMBERS, |_| true).into_iter().collect())
        };
        self.intents.push(cx.stats, to, intent);
    }

    pub(super) fn handle_cookie(&mut self, cx: &mut Cx<'_, P>, from: &Source<'_, P>, cookie: u64) {
        if self.is_running() && self.joining.takes_cookie(cx.now, &cx.config.membership, from.addr) {
            if from.row.is_some() {
                self.joining.has_returned(from.addr);
            }
            // A contact that is held down may have no other way to hear of that, and to refute it in its welcome.
            self.tell_verdict(cx, from);
            self.intents.push(cx.stats, Target::to(from.addr.clone()), Intent::Join { cookie });
        }
    }

    pub(super) fn handle_welcome(&mut self, cx: &mut Cx<'_, P>, from: &Source<'_, P>, welcome: Welcome) {
        if !self.is_running() || !self.joining.is_contact(from.addr) {
            return;
        }
        if welcome.generation > cx.me.generation {
            if !self.signing.has_heard(welcome.generation) {
                return;
            }
            // The clock that gave the generation went back, and others still remember a former generation of this node.
            self.outlive(cx, welcome.generation);
            self.joining.again(cx.now);
            return;
        }
        self.knows_me(cx, from);
        self.joined_cluster(from);
        self.profiles.contact = cx.table.find(from.sender.id);
        self.absent.remove(from.addr);
        let live = usize::try_from(welcome.live).unwrap_or(usize::MAX);
        self.repair.catch_up(cx.now, &cx.config.membership, live.min(cx.config.membership.max_members));
        if self.joining.welcomed(from.addr) {
            cx.events.push(Event::Join { contact: from.addr.clone(), result: Ok(live) });
        }
    }

    pub(super) fn handle_who_are_you(&mut self, cx: &mut Cx<'_, P>, from: &Source<'_, P>) {
        if let Some(index) = cx.table.find_addr(from.addr) {
            cx.table.row_mut(index).knows_me = false;
        }
    }

    /// Notes that the sender knows this node's generation, so that the short name is enough from now on.
    fn knows_me(&mut self, cx: &mut Cx<'_, P>, from: &Source<'_, P>) {
        if let Some(index) = from.row.filter(|_| from.is_known() || !self.signing.is_on()) {
            cx.table.row_mut(index).knows_me = true;
        }
    }

    /// Compares the sender's table with this node's, and informs the sender if it is declared down.
    fn compare(&mut self, cx: &mut Cx<'_, P>, from: &Source<'_, P>, fingerprint: u32) {
        let known = from.row.map_or(0, |index| cx.table.row(index).member.generation);
        if self.is_running() && (from.row.is_none() || known < from.sender.generation) {
            self.joining.notice(cx.now, &cx.config.membership, from.sender, from.addr);
        }
        if !from.is_known() || !self.is_running() {
            return;
        }
        if fingerprint == cx.table.fingerprint() {
            // Equal tables both contain this node's row.
            self.knows_me(cx, from);
        } else {
            self.repair.mismatch(cx.now, &cx.config.membership, from.addr, cx.rng);
            if self.repair.may_tell_newest(cx.now, cx.config.membership.gossip_interval) {
                self.intents.push(cx.stats, Target::to(from.addr.clone()), Intent::Notices(cx.table.newest()));
            }
        }
        self.tell_verdict(cx, from);
    }

    /// Tells the sender at once if it is declared down, so that it can refute that (Lifeguard's buddy system, §IV-C).
    pub(super) fn tell_verdict(&mut self, cx: &mut Cx<'_, P>, from: &Source<'_, P>) {
        let Some(index) = from.row else { return };
        let row = cx.table.row(index);
        if row.member == from.sender && row.status == Status::Down {
            let lane = if from.is_known() { from.lane } else { Lane::Datagram };
            let to = Target { lane, ..Target::to(from.addr.clone()) };
            self.intents.push(cx.stats, to, Intent::Records(SmallVec::from_slice(&[index])));
        }
    }
}

/// Returns how long an answer of a member usually takes, and how long at most.
fn usual<P: Peer>(cx: &Cx<'_, P>, row: Option<MemberIndex>) -> (Duration, Duration) {
    let patience = patience(cx, row);
    (row.map_or(patience, |row| cx.table.round_trip(row)), patience)
}

/// Returns how long an answer takes at most if there is no queue.
fn patience<P: Peer>(cx: &Cx<'_, P>, row: Option<MemberIndex>) -> Duration {
    row.map_or_else(|| cx.table.typical_patience(), |row| cx.table.patience(row))
}
