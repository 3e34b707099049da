//! Two live nodes that claim one id. The node with the higher generation keeps it, or the one at the lower address if
//! their generations are equal. The other stops without a goodbye, but only once it has heard the winner itself. A
//! restart at another address, whose former generation is dead, and a forged record look the same from afar.
//!
//! ```text
//! the loser     receives a record of its id with another address, pings that address, and yields if answered
//! the winner    is pinged by the loser, pings back, and if answered outranks all that was said about its id
//! an observer   is pinged by a node that its table holds elsewhere, pings back, and if answered sends the other record
//! ```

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

/// Number of pings sent to an address that a record names.
const TRIES: u8 = 5;
/// Time in seconds in which an id is reported only once, even if its two nodes never reach each other.
const MEMORY_S: u64 = 60;
/// Maximum number of reported ids remembered.
const MAX_TOLD: usize = 32;

/// A ping that finds out whether a node at an address claims an id.
#[derive(Debug)]
struct Question<P> {
    id: NodeId,
    addr: P,
    number: u32,
    until: Instant,
    tries: u8,
    /// Whether the other node said itself that it is at another address.
    stated: bool,
    /// Highest incarnation of this node that was received from elsewhere and is not refuted yet.
    heard: Option<u64>,
}

/// Open questions about other nodes with this node's id, or with another member's.
#[derive(Debug)]
pub(in crate::membership) struct Namesakes<P> {
    own: Option<Question<P>>,
    other: Option<Question<P>>,
    /// When this node last asked about its own id.
    asked: Option<Instant>,
    /// When a node may be asked again whose id was reported.
    repeat_at: Instant,
    /// The node that the last record of this node's id with another address named.
    rival: Option<Claimant<P>>,
    /// The reported ids, and when each was reported.
    told: VecDeque<(NodeId, Instant)>,
}

impl<P: Peer> Namesakes<P> {
    pub(in crate::membership) fn new() -> Self {
        Self { own: None, other: None, asked: None, repeat_at: Instant::ZERO, rival: None, told: VecDeque::new() }
    }

    pub(in crate::membership) fn poll_timeout(&self) -> Option<Instant> {
        earliest([&self.own, &self.other].map(|question| question.as_ref().map(|question| question.until)))
    }

    /// Takes the question that this packet answers.
    fn answered(&mut self, from: &Source<'_, P>, number: u32) -> Option<Question<P>> {
        let fits = |question: &mut Question<P>| {
            question.number == number && question.addr == *from.addr && question.id == from.sender.id
        };
        self.own.take_if(fits).or_else(|| self.other.take_if(fits))
    }

    fn note_rival(&mut self, record: &Record<P>) {
        self.rival = Some(Claimant { generation: record.member.generation, addr: record.addr.clone() });
    }

    fn was_told(&mut self, now: Instant, id: NodeId) -> bool {
        while self.told.front().is_some_and(|(_, at)| now.since(*at).as_secs() >= MEMORY_S) {
            self.told.pop_front();
        }
        self.told.iter().any(|(told, _)| *told == id)
    }

    /// Returns whether to report this id now. If so, it counts as reported.
    fn is_news(&mut self, now: Instant, id: NodeId) -> bool {
        if self.was_told(now, id) {
            return false;
        }
        if self.told.len() == MAX_TOLD {
            self.told.pop_front();
        }
        self.told.push_back((id, now));
        true
    }
}

impl<P: Peer> Membership<P> {
    /// Handles a record of this node that may come from another node with its id. Returns whether the answer from there
    /// has to be awaited before the record is refuted.
    pub(in crate::membership) fn meets_namesake(&mut self, cx: &mut Cx<'_, P>, record: &Record<P>) -> bool {
        let mine = cx.table.row(ME);
        let later = (record.member.generation, record.incarnation) >= (cx.me.generation, mine.incarnation);
        if !later || record.addr == mine.addr || !self.is_running() {
            return false;
        }
        self.namesakes.note_rival(record);
        let same = record.member.generation == cx.me.generation;
        if let Some(question) = &mut self.namesakes.own {
            if same {
                question.heard = question.heard.max(Some(record.incarnation));
            }
            return same;
        }
        // The first such record is refuted at once. While records go back and forth, each one waits for an answer.
        let first = self.namesakes.asked.is_none_or(|at| cx.now.since(at).as_secs() >= MEMORY_S);
        let waits = same && !(first && record.incarnation > mine.incarnation);
        self.namesakes.asked = Some(cx.now);
        let question = self.question(cx, cx.me.id, record.addr.clone(), TRIES);
        let to = Target::to(record.addr.clone());
        self.intents.push(cx.stats, to, Intent::AskNamesake(question.number));
        self.namesakes.own = Some(Question { heard: waits.then_some(record.incarnation), ..question });
        waits
    }

    /// Handles a ping from a node that claims this node's id, or an id that the table holds at another address. Returns
    /// whether it was answered by a ping: then no acknowledgement is sent, because the address is not proved.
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

    /// Answers such a ping with a ping, unless the question is open or settled. Returns whether it did.
    #[cold]
    fn ping_namesake(&mut self, cx: &mut Cx<'_, P>, from: &Source<'_, P>, index: MemberIndex) -> bool {
        let asked = if index == ME { &self.namesakes.own } else { &self.namesakes.other };
        // An older generation that still pings may have lost the record that it was sent.
        let is_older = from.sender.generation < cx.table.row(index).member.generation;
        let repeats = index != ME && is_older && cx.now >= self.namesakes.repeat_at;
        if asked.is_some() || self.namesakes.was_told(cx.now, from.sender.id) && !repeats {
            return false;
        }
        self.namesakes.repeat_at = cx.now + cx.config.membership.reconnect_interval;
        let question = self.question(cx, from.sender.id, from.addr.clone(), 1);
        self.intents.push(cx.stats, Target::answer(from), Intent::Ping { number: question.number, promise: 0 });
        *(if index == ME { &mut self.namesakes.own } else { &mut self.namesakes.other }) = Some(question);
        true
    }

    /// Handles a JOIN under an id that the table holds live at another address, by a ping to that address.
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
        let question = self.question(cx, row.member.id, row.addr.clone(), TRIES);
        let to = Target::to(question.addr.clone());
        self.intents.push(cx.stats, to, Intent::AskNamesake(question.number));
        self.namesakes.other = Some(Question { stated: true, ..question });
    }

    /// Handles a packet that bears this node's own identity. Returns whether another node sent it.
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
                Section::Ping(ping) if self.is_own_question(ping.probe.number) => self.namesakes.own = None,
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
                    if let Some(record) = records.iter().next().filter(|record| self.is_by_namesake(cx, record)) {
                        self.namesakes.note_rival(&record);
                    }
                }
                Section::Ack(probe) => heard |= self.namesake_answered(cx, from, probe.number),
                _ => (),
            }
        }
        heard
    }

    /// Handles an answer to a question. Returns whether it was one.
    pub(in crate::membership) fn namesake_answered(
        &mut self,
        cx: &mut Cx<'_, P>,
        from: &Source<'_, P>,
        number: u32,
    ) -> bool {
        let Some(question) = self.namesakes.answered(from, number) else { return false };
        let Some(index) = cx.table.find(question.id) else { return true };
        let row = cx.table.row(index);
        let theirs = Claimant { generation: from.sender.generation, addr: from.addr.clone() };
        let held = Claimant { generation: row.member.generation, addr: row.addr.clone() };
        if theirs.addr == held.addr {
            return true;
        }
        let known = theirs.generation != held.generation || question.stated || index == ME;
        let wins = held.generation > theirs.generation
            || held.generation == theirs.generation && (index != ME || held.addr < theirs.addr);
        if index != ME {
            if !wins {
                return true;
            }
            // The other node will then ping the winner itself. Its answer has proved its address.
            let to = Target::to(from.addr.clone());
            self.intents.push(cx.stats, to, Intent::Records(SmallVec::from_slice(&[index])));
        } else if !wins {
            // Any member can answer under this node's id. Only a signed record shows that the other has its key pair.
            if self.signing.is_on() && self.namesakes.rival.as_ref() != Some(&theirs) {
                return true;
            }
            self.yields(cx);
        } else if held.generation == theirs.generation {
            let mine = cx.table.row(ME).incarnation;
            self.refute(cx, question.heard.map_or(mine, |heard| heard.max(mine)));
        }
        // A node that stops always says why, even if it has reported its id a moment ago.
        if self.namesakes.is_news(cx.now, question.id) && known || !wins {
            let (winner, loser) = if wins { (held, theirs) } else { (theirs, held) };
            cx.events.push(Event::Namesake { id: question.id, winner, loser });
        }
        true
    }

    /// Asks again, or gives up. Then nobody is at the other address, and the record of this node is refuted.
    pub(in crate::membership) fn ask_namesakes(&mut self, cx: &mut Cx<'_, P>) {
        let now = cx.now;
        let due = |question: &mut Question<P>| question.until <= now;
        for own in [true, false] {
            let slot = if own { &mut self.namesakes.own } else { &mut self.namesakes.other };
            let Some(mut question) = slot.take_if(due) else { continue };
            question.tries -= 1;
            if question.tries > 0 {
                question.until = cx.now + cx.config.membership.probe_timeout;
                let (to, number) = (Target::to(question.addr.clone()), question.number);
                *slot = Some(question);
                self.intents.push(cx.stats, to, Intent::AskNamesake(number));
            } else if let Some(heard) = question.heard.filter(|heard| *heard >= cx.table.row(ME).incarnation) {
                self.refute(cx, heard);
            }
        }
    }

    fn question(&self, cx: &mut Cx<'_, P>, id: NodeId, addr: P, tries: u8) -> Question<P> {
        let until = cx.now + cx.config.membership.probe_timeout;
        Question { id, addr, number: cx.rng.u32(), until, tries, stated: false, heard: None }
    }

    fn is_own_question(&self, number: u32) -> bool {
        self.namesakes.own.as_ref().is_some_and(|question| question.number == number)
    }

    /// Stops without a goodbye, which would count for the winner. Pings are still answered for a while.
    fn yields(&mut self, cx: &Cx<'_, P>) {
        self.phase = Phase::Yielding { until: cx.now + cx.config.membership.probe_timeout * 2 };
        self.updates.remove(ME);
        self.gossip_at = None;
    }
}
