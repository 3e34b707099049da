//! Resolves id conflicts, in which two live nodes (*namesakes*) use the same id.
//!
//! The node with the higher generation keeps the id. If the generations are equal, the node with the lower address
//! keeps it. The loser stops without announcing a departure, but only after it has heard from the winner directly. A
//! record alone is not enough, because it may be forged or describe a dead generation at a previous address.
//!
//! - The loser receives a record with its id and another address. It pings that address, and stops if it gets an ack.
//! - The winner is pinged by the loser and pings back. If it gets an ack, it supersedes all other records for its id.
//! - A third member is pinged from an address that differs from the sender's entry in its table, and pings back. If it
//!   gets an ack, it sends that node the conflicting record.

use gossip_collections::{SmallVec, VecDeque};

use super::leave::Phase;
use crate::event::{Claimant, Event};
use crate::identity::NodeId;
use crate::membership::table::row::{ME, MemberIndex};
use crate::membership::{Intent, Membership};
use crate::peer::Peer;
use crate::protocol::{Cx, Source, Target};
use crate::time::{Instant, earliest};
use crate::wire;
use crate::wire::membership::{Record, Section};

/// Number of pings sent to the address in a conflicting record.
const TRIES: u8 = 5;
/// A conflict is reported at most once in this many seconds, even if the two nodes never reach each other.
const REPORT_INTERVAL_S: u64 = 60;
/// Maximum number of recently reported ids that are tracked.
const MAX_REPORTED: usize = 32;

/// A probe that checks whether the node at an address is using an id.
#[derive(Debug)]
struct ConflictProbe<P> {
    id: NodeId,
    addr: P,
    number: u32,
    until: Instant,
    tries: u8,
    /// Whether the probe was triggered by a join request, in which a second node claimed the id from another address.
    stated: bool,
    /// The highest incarnation in the conflicting records for this node's id that this node has not refuted yet.
    heard: Option<u64>,
}

/// The state of id conflict detection.
#[derive(Debug)]
pub(in crate::membership) struct Namesakes<P> {
    /// The pending probe for a conflict with this node's id.
    own: Option<ConflictProbe<P>>,
    /// The pending probe for a conflict with another member's id.
    other: Option<ConflictProbe<P>>,
    /// When this node last probed for a conflict with its own id.
    asked: Option<Instant>,
    /// When a node whose conflict has already been reported may be probed again.
    repeat_at: Instant,
    /// The node described by the most recent record that had this node's id but another address.
    rival: Option<Claimant<P>>,
    /// The ids whose conflicts were recently reported to the application, each with the time of its report.
    reported: VecDeque<(NodeId, Instant)>,
}

impl<P: Peer> Namesakes<P> {
    pub(in crate::membership) fn new() -> Self {
        Self { own: None, other: None, asked: None, repeat_at: Instant::ZERO, rival: None, reported: VecDeque::new() }
    }

    pub(in crate::membership) fn poll_timeout(&self) -> Option<Instant> {
        earliest([&self.own, &self.other].map(|pending| pending.as_ref().map(|pending| pending.until)))
    }

    /// Removes and returns the probe that this ack belongs to.
    fn answered(&mut self, from: &Source<'_, P>, number: u32) -> Option<ConflictProbe<P>> {
        let fits = |pending: &mut ConflictProbe<P>| {
            pending.number == number && pending.addr == *from.addr && pending.id == from.sender.id
        };
        self.own.take_if(fits).or_else(|| self.other.take_if(fits))
    }

    fn record_rival(&mut self, record: &Record<P>) {
        self.rival = Some(Claimant { generation: record.member.generation, addr: record.addr.clone() });
    }

    fn was_reported(&mut self, now: Instant, id: NodeId) -> bool {
        while self.reported.front().is_some_and(|(_, at)| now.since(*at).as_secs() >= REPORT_INTERVAL_S) {
            self.reported.pop_front();
        }
        self.reported.iter().any(|(reported, _)| *reported == id)
    }

    /// Returns whether to report a conflict for this id now, and if so marks it as reported.
    fn should_report(&mut self, now: Instant, id: NodeId) -> bool {
        if self.was_reported(now, id) {
            return false;
        }
        if self.reported.len() == MAX_REPORTED {
            self.reported.pop_front();
        }
        self.reported.push_back((id, now));
        true
    }
}

impl<P: Peer> Membership<P> {
    /// Handles a record that has this node's id but may describe another node. Returns true if this node must wait for
    /// the result of a conflict probe before it refutes the record.
    pub(in crate::membership) fn check_id_conflict(&mut self, cx: &mut Cx<'_, P>, record: &Record<P>) -> bool {
        let mine = cx.table.row(ME);
        let later = (record.member.generation, record.incarnation) >= (cx.me.generation, mine.incarnation);
        if !later || record.addr == mine.addr || !self.is_running() {
            return false;
        }
        self.namesakes.record_rival(record);
        let same = record.member.generation == cx.me.generation;
        if let Some(pending) = &mut self.namesakes.own {
            if same {
                pending.heard = pending.heard.max(Some(record.incarnation));
            }
            return same;
        }
        // Refute the first conflicting record immediately. If more such records follow, the two nodes may be overriding
        // each other's records, so wait for the result of a probe before each further refutation.
        let first = self.namesakes.asked.is_none_or(|at| cx.now.since(at).as_secs() >= REPORT_INTERVAL_S);
        let waits = same && !(first && record.incarnation > mine.incarnation);
        self.namesakes.asked = Some(cx.now);
        let pending = self.new_conflict_probe(cx, cx.me.id, record.addr.clone(), TRIES);
        let to = Target::to(record.addr.clone());
        self.intents.push(cx.stats, to, Intent::ConflictProbe(pending.number));
        self.namesakes.own = Some(ConflictProbe { heard: waits.then_some(record.incarnation), ..pending });
        waits
    }

    /// Handles a ping whose sender uses either this node's id or the id of a member that the table lists at another
    /// address. Returns true if this node responded with a ping of its own, in which case no ack is sent because the
    /// address is unverified.
    #[cfg_attr(feature = "fast", inline)]
    pub(in crate::membership) fn pinged_by_namesake(&mut self, cx: &mut Cx<'_, P>, from: &Source<'_, P>) -> bool {
        let Some(index) = from.row.filter(|_| self.is_running()) else { return false };
        let row = cx.table.row(index);
        let elsewhere = row.status.is_live() && row.addr != *from.addr;
        if !elsewhere || index != ME && from.sender.generation > row.member.generation {
            return false;
        }
        self.ping_namesake(cx, from, index)
    }

    /// Pings back a node that may be using a duplicate id, unless a probe is pending or the conflict has been reported.
    /// Returns whether it did.
    #[cold]
    fn ping_namesake(&mut self, cx: &mut Cx<'_, P>, from: &Source<'_, P>, index: MemberIndex) -> bool {
        let asked = if index == ME { &self.namesakes.own } else { &self.namesakes.other };
        // Probe an older generation again even if the conflict has been reported, because its continued pings suggest
        // that it never received the newer record.
        let is_older = from.sender.generation < cx.table.row(index).member.generation;
        let repeats = index != ME && is_older && cx.now >= self.namesakes.repeat_at;
        if asked.is_some() || self.namesakes.was_reported(cx.now, from.sender.id) && !repeats {
            return false;
        }
        self.namesakes.repeat_at = cx.now + cx.config.membership.reconnect_interval;
        let pending = self.new_conflict_probe(cx, from.sender.id, from.addr.clone(), 1);
        self.intents.push(cx.stats, Target::answer(from), Intent::Ping { number: pending.number, promise: 0 });
        *(if index == ME { &mut self.namesakes.own } else { &mut self.namesakes.other }) = Some(pending);
        true
    }

    /// Handles a JOIN from a node whose id belongs to a live member at another address, by pinging that member.
    pub(in crate::membership) fn check_duplicate_id(
        &mut self,
        cx: &mut Cx<'_, P>,
        index: MemberIndex,
        record: &Record<P>,
    ) {
        let row = cx.table.row(index);
        if index == ME || !row.status.is_live() || row.addr == record.addr || self.namesakes.other.is_some() {
            return;
        }
        let pending = self.new_conflict_probe(cx, row.member.id, row.addr.clone(), TRIES);
        let to = Target::to(pending.addr.clone());
        self.intents.push(cx.stats, to, Intent::ConflictProbe(pending.number));
        self.namesakes.other = Some(ConflictProbe { stated: true, ..pending });
    }

    /// Handles a packet whose sender has this node's identity. Returns whether it came from another node.
    pub(crate) fn handle_own_identity_packet<'a>(
        &mut self,
        cx: &mut Cx<'_, P>,
        from: &Source<'_, P>,
        sections: impl Iterator<Item = wire::Section<'a, P>>,
    ) -> bool {
        let mut heard = false;
        if cx.table.row(ME).addr == *from.addr {
            return heard;
        }
        for section in sections {
            let wire::Section::Membership(section) = section else { continue };
            match section {
                Section::Ping(ping) if self.is_own_probe(ping.probe.number) => self.namesakes.own = None,
                Section::Ping(ping) => {
                    if !self.pinged_by_namesake(cx, from) {
                        self.intents.push(
                            cx.stats,
                            Target::answer(from),
                            Intent::Ack { number: ping.probe.number, with_coordinate: false },
                        );
                    }
                    heard = true;
                }
                #[cfg(feature = "identities")]
                Section::Updates(records) => {
                    if let Some(record) = records.iter().next().filter(|record| self.is_signed_by_namesake(cx, record))
                    {
                        self.namesakes.record_rival(&record);
                    }
                }
                Section::Ack(probe) => heard |= self.on_conflict_probe_ack(cx, from, probe.number),
                _ => (),
            }
        }
        heard
    }

    /// Resolves an id conflict if this ack responds to a conflict probe. Returns whether the ack belonged to such a
    /// probe.
    pub(in crate::membership) fn on_conflict_probe_ack(
        &mut self,
        cx: &mut Cx<'_, P>,
        from: &Source<'_, P>,
        number: u32,
    ) -> bool {
        let Some(pending) = self.namesakes.answered(from, number) else { return false };
        let Some(index) = cx.table.find(pending.id) else { return true };
        let row = cx.table.row(index);
        let theirs = Claimant { generation: from.sender.generation, addr: from.addr.clone() };
        let held = Claimant { generation: row.member.generation, addr: row.addr.clone() };
        if theirs.addr == held.addr {
            return true;
        }
        let known = theirs.generation != held.generation || pending.stated || index == ME;
        let wins = held.generation > theirs.generation
            || held.generation == theirs.generation && (index != ME || held.addr < theirs.addr);
        if index != ME {
            if !wins {
                return true;
            }
            // The ack has verified the address of the node that loses the id conflict. Send that node the winner's
            // record, so that it pings the winner itself.
            let to = Target::to(from.addr.clone());
            self.intents.push(cx.stats, to, Intent::Records(SmallVec::from([index])));
        } else if !wins {
            // Any member could respond with this node's id, so give up the id only if a signed record proves that the
            // other node has the key pair.
            if self.signing.is_on() && self.namesakes.rival.as_ref() != Some(&theirs) {
                return true;
            }
            self.yield_id(cx);
        } else if held.generation == theirs.generation {
            let mine = cx.table.row(ME).incarnation;
            self.refute(cx, pending.heard.map_or(mine, |heard| heard.max(mine)));
        }
        // If this node has lost and is stopping, it always tells the application why, even if it has just reported the
        // same conflict.
        if self.namesakes.should_report(cx.now, pending.id) && known || !wins {
            let (winner, loser) = if wins { (held, theirs) } else { (theirs, held) };
            cx.events.push(Event::Namesake { id: pending.id, winner, loser });
        }
        true
    }

    /// Retries the conflict probes that have timed out. After the last attempt, the other address is assumed to be
    /// unused and the conflicting record is refuted.
    pub(in crate::membership) fn retry_conflict_probes(&mut self, cx: &mut Cx<'_, P>) {
        let now = cx.now;
        let due = |pending: &mut ConflictProbe<P>| pending.until <= now;
        for own in [true, false] {
            let slot = if own { &mut self.namesakes.own } else { &mut self.namesakes.other };
            let Some(mut pending) = slot.take_if(due) else { continue };
            pending.tries -= 1;
            if pending.tries > 0 {
                pending.until = cx.now + cx.config.membership.probe_timeout;
                let (to, number) = (Target::to(pending.addr.clone()), pending.number);
                *slot = Some(pending);
                self.intents.push(cx.stats, to, Intent::ConflictProbe(number));
            } else if let Some(heard) = pending.heard.filter(|heard| *heard >= cx.table.row(ME).incarnation) {
                self.refute(cx, heard);
            }
        }
    }

    fn new_conflict_probe(&self, cx: &mut Cx<'_, P>, id: NodeId, addr: P, tries: u8) -> ConflictProbe<P> {
        let until = cx.now + cx.config.membership.probe_timeout;
        ConflictProbe { id, addr, number: cx.rng.u32(), until, tries, stated: false, heard: None }
    }

    fn is_own_probe(&self, number: u32) -> bool {
        self.namesakes.own.as_ref().is_some_and(|pending| pending.number == number)
    }

    /// Stops this node after it has lost an id conflict. It sends no leave announcement, which would also remove the
    /// winner, and keeps answering pings for a short time.
    fn yield_id(&mut self, cx: &Cx<'_, P>) {
        self.phase = Phase::Yielding { until: cx.now + cx.config.membership.probe_timeout * 2 };
        self.updates.remove(ME);
        self.gossip_at = None;
    }
}
