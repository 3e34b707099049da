//! The layer above a node: a member that has a seat, follows the committee, or only knows of it.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use arc_malachitebft_core_driver::Input;
use gossip_core::direct::DirectId;
use gossip_core::{Instant, KeyPair, Node, NodeId, Peer};

use crate::catching_up::{Gap, Unproven};
use crate::consensus::Consensus;
use crate::context::{Cx, Id};
use crate::finding::Rival;
use crate::founding::Founding;
use crate::history::Recent;
use crate::journal::{Journal, Write};
use crate::machine::{Machine, Moment};
use crate::message::Message;
use crate::mode::{Links, Mode};
use crate::notice::Notice;
use crate::own::{Own, Ticket};
use crate::pieces::{Lanes, Pieces};
use crate::pool::Pool;
use crate::proof::Proof;
use crate::reading::Reads;
use crate::record::Record;
use crate::refused::Refused;
use crate::roll_call::RollCall;
use crate::signing::{Faults, Signing};
use crate::state::{self, Answer, MAX_SEATS, Seat, State};
use crate::stats::{Stats, Turnout};
use crate::transfer::{Incoming, Outgoing};
use crate::versions::Versions;

/// Port of the committee's direct messages.
pub const PORT: u8 = gossip_core::reserved::port::COMMITTEE;
/// Maximum length of a command. Members of version 0.1.1 need a stream lane for those over about 800 bytes.
pub const MAX_COMMAND: usize = 16 << 10;

/// A member's part in the committee. It is a [`gossip_core::Layer`]: the program that drives the node drives it too.
///
/// The application has two duties. It makes each [`Write`] and calls [`Self::written`] once that is on disk. And it takes
/// the [`News`].
pub struct Committee<M: Machine> {
    pub(crate) me: NodeId,
    pub(crate) key: Option<Arc<KeyPair>>,
    pub(crate) own: Own,
    /// The state after the last decision that this member knows.
    pub(crate) state: Option<State<M>>,
    /// The generation in which the log of this member began, if it has one.
    pub(crate) born: Option<u64>,
    /// The decision in flight, if this member has a seat.
    pub(crate) consensus: Option<Consensus>,
    /// The log's records of the decision in flight. The consensus hears them before anything else.
    pub(crate) resume: Vec<Input<Cx>>,
    pub(crate) pool: Pool,
    /// The last decisions, for members that are late.
    pub(crate) recent: Recent,
    /// The height of the state with which the log begins.
    pub(crate) checkpointed: u64,
    /// When records that nothing waits for are written.
    pub(crate) flush_at: Option<Instant>,
    pub(crate) reads: Reads,
    pub(crate) roll_call: RollCall,
    /// Whether this member is about to stop.
    pub(crate) is_retiring: bool,
    /// Whether this member has stopped asking for decisions, so that its state may be far behind.
    pub(crate) is_dormant: bool,
    pub(crate) gap: Option<Gap>,
    pub(crate) stats: Stats,
    pub(crate) turnout: Turnout,
    pub(crate) versions: Versions,
    pub(crate) pieces: Pieces,
    pub(crate) lanes: Lanes,
    /// Messages that do not wait for the log. Each gets a datagram of its own.
    pub(crate) prompt: Vec<(NodeId, Message)>,
    /// Messages about heights to come.
    pub(crate) early: Vec<(NodeId, Message)>,
    pub(crate) notice: Option<Notice>,
    pub(crate) founding: Founding,
    pub(crate) rival: Option<Rival>,
    /// Number of beats without an answer from a seat, while the key-value store contradicts the state.
    pub(crate) unanswered: u8,
    /// The committee and the height of a state that was dropped. An older state could give back a vote of the past.
    pub(crate) dropped: Option<(u64, u64)>,
    /// Whether the application wants to follow the committee without a seat.
    pub(crate) follows: bool,
    /// Members without a seat that get each decision, and when they asked for it last.
    pub(crate) followers: BTreeMap<NodeId, Instant>,
    pub(crate) incoming: Option<Incoming>,
    pub(crate) unproven: Option<Unproven>,
    pub(crate) outgoing: Option<Outgoing>,
    /// Seats that do not answer, as the node sees it.
    pub(crate) down: Vec<NodeId>,
    /// Which seat this member turns to next.
    pub(crate) turn: usize,
    /// When the seat that this member turns to was heard last.
    pub(crate) heard_at: Instant,
    /// When this member last asked for decisions that it lacks.
    pub(crate) needed_at: Instant,
    /// The first of those decisions.
    pub(crate) needed_from: u64,
    /// The last member that said it was ahead of this one, and the height that it needs next.
    pub(crate) ahead: Option<(NodeId, u64)>,
    /// When this member last answered a late vote with decisions.
    pub(crate) helped_at: Instant,
    pub(crate) beat_at: Instant,
    pub(crate) ask_at: Instant,
    /// Whether there are commands that the committee was not asked for.
    pub(crate) has_new: bool,
    pub(crate) decided_at: Instant,
    /// When the decided time had its present value. It is the time of the last proposal, as far as this member knows.
    pub(crate) clock_at: Instant,
    /// When this member first saw the proposals for the decision in flight.
    pub(crate) seen: Vec<(Id, Instant)>,
    /// Members that this one has accused of lying.
    pub(crate) accused: BTreeSet<NodeId>,
    /// A moment, and the decided time then. The decided time may not run faster than this member's clock.
    pub(crate) clock: (Instant, u64),
    /// Whether the times above were read from this generation's clock. [`Self::open`] is not told the time.
    has_clock: bool,
    pub(crate) journal: Journal<Item<M>>,
    #[cfg(test)]
    pub(crate) lies: Option<crate::liars::Lies>,
    pub(crate) is_announced: bool,
    /// Messages in flight, with the checksums of their content.
    pub(crate) sent: BTreeMap<DirectId, u64>,
    pub(crate) links: Links,
    /// The mode that the application knows.
    pub(crate) reported: Mode,
    pub(crate) read_only_since: Option<Instant>,
    /// Since when a command of this member, or else a decision, is in flight without progress.
    pub(crate) waiting_since: Option<Instant>,
    /// Grows with each change of the state, the seats or the mode.
    pub(crate) revision: u64,
    pub(crate) news: VecDeque<News<M>>,
}

/// Something that may have to wait for the log.
pub(crate) enum Item<M: Machine> {
    /// A message, which shares a datagram with others.
    Send(NodeId, Arc<[u8]>),
    Datagram(NodeId, Vec<u8>),
    Notice(Notice),
    News(News<M>),
}

/// News for the application.
#[non_exhaustive]
pub enum News<M: Machine> {
    /// A command of this member is decided.
    Answer {
        /// The command.
        ticket: Ticket,
        /// The answer. `None` if it was decided while this member was out of touch, so that only the state can tell.
        answer: Option<Answer<M::Answer>>,
    },
    /// Changes that a decision made.
    Events(Moment, Vec<M::Event>),
    /// This member was out of touch and has the present state now. It has no events of what came between.
    Restored,
    /// The committee can decide again, or no longer.
    Mode(Mode),
    /// The committee that this member followed is gone, with its state. Commands in flight get no answer.
    Replaced,
}

impl<M: Machine> Committee<M> {
    /// Creates the part of a member that has no log.
    pub fn new<P: Peer>(node: &Node<P>) -> Self {
        let me = node.identity();
        Self {
            me: me.id,
            key: None,
            own: Own::new(me.generation),
            state: None,
            born: None,
            consensus: None,
            resume: Vec::new(),
            pool: Pool::default(),
            recent: Recent::default(),
            checkpointed: 0,
            flush_at: None,
            reads: Reads::default(),
            roll_call: RollCall::default(),
            is_retiring: false,
            is_dormant: false,
            gap: None,
            stats: Stats::default(),
            turnout: Turnout::default(),
            versions: Versions::default(),
            pieces: Pieces::default(),
            lanes: Lanes::default(),
            prompt: Vec::new(),
            early: Vec::new(),
            notice: Notice::find(node),
            founding: Founding::default(),
            rival: None,
            unanswered: 0,
            dropped: None,
            follows: false,
            followers: BTreeMap::new(),
            incoming: None,
            unproven: None,
            outgoing: None,
            down: Vec::new(),
            turn: 0,
            heard_at: Instant::ZERO,
            needed_at: Instant::ZERO,
            needed_from: 0,
            ahead: None,
            helped_at: Instant::ZERO,
            beat_at: Instant::FAR_FUTURE,
            ask_at: Instant::FAR_FUTURE,
            has_new: false,
            decided_at: Instant::ZERO,
            clock_at: Instant::ZERO,
            seen: Vec::new(),
            accused: BTreeSet::new(),
            clock: (Instant::ZERO, 0),
            has_clock: false,
            journal: Journal::default(),
            #[cfg(test)]
            lies: None,
            is_announced: true,
            sent: BTreeMap::new(),
            links: Links::default(),
            reported: Mode::None,
            read_only_since: None,
            waiting_since: None,
            revision: 0,
            news: VecDeque::new(),
        }
    }

    /// Sets the key pair of this member, by which it signs in a committee whose members may lie. In such a committee
    /// it does not vote before this call. A decision in flight keeps its votes.
    pub fn set_key_pair(&mut self, key: KeyPair) {
        self.key = Some(Arc::new(key));
        match &mut self.consensus {
            Some(consensus) => consensus.signing.key.clone_from(&self.key),
            None => self.begin_height(),
        }
    }

    /// Whether this member has the key pair that its committee needs, if it needs one.
    pub(crate) fn can_sign(&self) -> bool {
        self.key.is_some() || self.faults() == Faults::Crashes
    }

    /// Creates the part of a member from its log: the content of all [`Write`]s. A torn last write is dropped.
    ///
    /// # Errors
    /// [`Refused::BadLog`]. A member whose log is damaged has to start without one, so that it does not vote before
    /// the others have given it a new seat.
    pub fn open<P: Peer>(node: &Node<P>, log: &[u8]) -> Result<Self, Refused> {
        Self::replay(node, log, 0).map_err(|_| Refused::BadLog)
    }

    /// As [`Self::open`], for a log of which at least `synced` bytes were synced. The error is the offset of the damage.
    pub(crate) fn replay<P: Peer>(node: &Node<P>, log: &[u8], synced: usize) -> Result<Self, usize> {
        let mut committee = Self::new(node);
        let mut records = Record::read_all(log, synced)?.into_iter();
        let (born, bytes) = match records.next() {
            Some(Record::Checkpoint { born, state }) => (born, state),
            Some(Record::Consent(consent)) => {
                committee.store_consent(consent);
                committee.founding.due = Some(Instant::ZERO);
                return Ok(committee);
            }
            _ => return Err(0),
        };
        let state = State::<M>::read(&bytes).ok_or(0_usize)?;
        let may_lie = state.faults == Faults::Lies;
        (committee.born, committee.checkpointed) = (Some(born), state.now.height);
        committee.state = Some(state);
        if may_lie {
            committee.copy_state();
        }
        // Writing everything again clears the log of what the last write may have torn.
        committee.journal.replace(&Record::Checkpoint { born, state: bytes });
        let mut left = records.as_slice().iter().filter(|record| matches!(record, Record::Decided(_))).count() as u64;
        for record in records {
            if matches!(record, Record::Decided(_)) {
                committee.journal.append(&record);
            }
            match record {
                Record::Decided(decision) => {
                    let batch = crate::batch::Batch::decode(&decision.value).ok_or(0_usize)?;
                    let state = committee.state.as_mut().ok_or(0_usize)?;
                    state.apply(&batch, &mut Vec::new());
                    left -= 1;
                    // Only the last common state is needed.
                    if may_lie && state.is_common() && (left < state::COMMON || state.is_extended()) {
                        committee.copy_state();
                    }
                    committee.remember(decision);
                    committee.resume.clear();
                }
                Record::Told(input) => committee.resume.push(input),
                Record::Checkpoint { .. } | Record::Consent(_) => return Err(0),
            }
        }
        // The votes of decided heights are not needed again.
        committee.resume.iter().for_each(|input| committee.journal.append(&Record::Told(input.clone())));
        committee.begin_height();
        committee.beat_at = Instant::ZERO;
        (committee.versions.has_old_follower, committee.versions.unsure) = (true, 5);
        Ok(committee)
    }

    /// Founds the cluster's committee. It begins with this member, and the others join by themselves.
    ///
    /// It asks nobody, so only one member of the cluster may call it. [`crate::registry::Client::set_members`] takes the
    /// consent of all members first, and may be called anywhere.
    ///
    /// # Errors
    /// [`Refused::Exists`], [`Refused::Members`], [`Refused::NoKey`].
    pub fn found<P: Peer>(
        &mut self,
        node: &mut Node<P>,
        now: Instant,
        members: &[NodeId],
        faults: Faults,
    ) -> Result<(), Refused> {
        self.start_clock(now);
        self.look(node, now);
        if self.state.is_some() || self.notice.is_some() {
            return Err(Refused::Exists);
        }
        check_members(members)?;
        if faults == Faults::Lies && self.key.is_none() {
            return Err(Refused::NoKey);
        }
        let me = node.identity();
        let founder = Seat { id: self.me, born: me.generation };
        let (high, low) = self.me.as_bytes().split_at(8);
        let half = |bytes: &[u8]| bytes.iter().fold(0, |sum, byte| sum << 8 | u64::from(*byte));
        let committee = half(high) ^ half(low).rotate_left(32) ^ me.generation ^ (self.founding.attempts << 48);
        self.state = Some(State::found(committee, faults, founder, members.to_vec()));
        self.born = Some(founder.born);
        (self.decided_at, self.clock_at) = (now, now);
        self.clock = (now, 0);
        self.begin_log(now);
        self.is_announced = false;
        // The first decision removes the founder if it is not wanted.
        self.own.push(state::want(members));
        self.ask(now);
        self.finish(node, now);
        Ok(())
    }

    /// Asks for a committee of these members. Those that are no longer wanted leave once the new ones have joined.
    ///
    /// # Errors
    /// [`Refused::NoCommittee`], [`Refused::Members`], [`Refused::Busy`].
    pub fn set_members<P: Peer>(
        &mut self,
        node: &mut Node<P>,
        now: Instant,
        members: &[NodeId],
    ) -> Result<Ticket, Refused> {
        check_members(members)?;
        self.submit(node, now, state::want(members))
    }

    /// Asks for a decision about a command. [`News::Answer`] has the outcome. Until a majority of the seats is reachable,
    /// there is none. The command is decided at most once.
    ///
    /// # Errors
    /// [`Refused::NoCommittee`], [`Refused::TooLong`], [`Refused::Busy`].
    pub fn ask_for<P: Peer>(&mut self, node: &mut Node<P>, now: Instant, command: &[u8]) -> Result<Ticket, Refused> {
        self.submit(node, now, state::for_machine(command))
    }

    fn submit<P: Peer>(&mut self, node: &mut Node<P>, now: Instant, command: Vec<u8>) -> Result<Ticket, Refused> {
        self.start_clock(now);
        self.admit(node, now, command.len())?;
        self.follow(now, true);
        let ticket = self.own.push(command);
        self.ask(now);
        self.finish(node, now);
        Ok(ticket)
    }

    /// Checks that a command of this length can be asked for.
    pub(crate) fn admit<P: Peer>(&mut self, node: &Node<P>, now: Instant, len: usize) -> Result<(), Refused> {
        self.look(node, now);
        if self.id().is_none() {
            return Err(Refused::NoCommittee);
        }
        if !self.can_sign() {
            return Err(Refused::NoKey);
        }
        if len > MAX_COMMAND {
            return Err(Refused::TooLong);
        }
        if self.own.has_room() { Ok(()) } else { Err(Refused::Busy) }
    }

    /// Follows the committee without a seat, or no longer. A member that asks for a decision follows by itself.
    pub fn follow(&mut self, now: Instant, follows: bool) {
        if follows && !self.follows && self.consensus.is_none() {
            self.beat_at = now;
        }
        self.follows = follows;
    }

    /// Takes bytes that have to be added to the log, or replace it.
    pub fn take_write(&mut self) -> Option<Write> {
        self.journal.take_write()
    }

    /// Reports that all writes up to this number are on disk. Messages that waited for them are sent now.
    pub fn written<P: Peer>(&mut self, node: &mut Node<P>, now: Instant, number: u64) {
        self.start_clock(now);
        self.journal.written(number);
        self.finish(node, now);
    }

    /// Takes the next news.
    pub fn take_news(&mut self) -> Option<News<M>> {
        self.news.pop_front()
    }

    /// The machine after the last decision that this member knows. It may be ahead of the log: act on [`News`] only.
    pub fn machine(&self) -> Option<&M> {
        self.state.as_ref().map(|state| &state.machine)
    }

    /// The last decision that this member knows.
    pub fn moment(&self) -> Moment {
        self.state.as_ref().map_or(Moment::default(), |state| state.now)
    }

    /// The seats that this member knows of.
    pub fn seats(&self) -> Vec<NodeId> {
        let known = self.state.as_ref().map(|state| state.seats.iter().map(|seat| seat.id).collect());
        known.or_else(|| self.notice.as_ref().map(|notice| notice.seats.clone())).unwrap_or_default()
    }

    /// The members that shall have a seat.
    pub fn wanted(&self) -> &[NodeId] {
        let known = self.state.as_ref().map(|state| &state.wanted);
        known.or_else(|| self.notice.as_ref().map(|notice| &notice.wanted)).map_or(&[], Vec::as_slice)
    }

    /// The member that proposes the next decision, unless it fails.
    pub fn leader(&self) -> Option<NodeId> {
        self.state.as_ref().map(|state| state.leader)
    }

    /// The faults that the committee tolerates.
    pub fn faults(&self) -> Faults {
        let known = self.state.as_ref().map(|state| state.faults);
        known.or_else(|| self.notice.as_ref().map(|notice| notice.faults)).unwrap_or_default()
    }

    /// Proofs against members that have lied, one for each.
    pub fn proofs(&self) -> &[Proof] {
        self.state.as_ref().map_or(&[], |state| &state.proofs)
    }

    pub(crate) fn signing(&self) -> Signing {
        Signing { faults: self.faults(), committee: self.name(), key: self.key.clone() }
    }

    /// Whether this member may vote.
    pub fn has_vote(&self) -> bool {
        self.consensus.is_some()
    }

    /// The number that tells committees apart, if this member knows of one.
    pub fn id(&self) -> Option<u64> {
        let known = self.state.as_ref().map(|state| state.committee);
        known.or_else(|| self.notice.as_ref().map(|notice| notice.committee))
    }

    /// The number with which messages begin.
    pub(crate) fn name(&self) -> u64 {
        self.id().unwrap_or(0)
    }

    /// Measures decided time from the first call of this generation. A clock may begin anywhere, and the time since the
    /// last decision of the log is unknown. Counting none of it can only make a lease longer.
    pub(crate) fn start_clock(&mut self, now: Instant) {
        if !std::mem::replace(&mut self.has_clock, true) {
            (self.decided_at, self.clock_at, self.heard_at) = (now, now, now);
            self.clock = (now, self.moment().clock);
        }
    }

    /// Notes that the cluster has to hear of the validator set.
    pub(crate) fn announce(&mut self) {
        self.is_announced = false;
    }
}

pub(crate) fn check_members(members: &[NodeId]) -> Result<(), Refused> {
    let is_distinct = members.iter().enumerate().all(|(index, id)| !members[..index].contains(id));
    if is_distinct && (1..=MAX_SEATS).contains(&members.len()) { Ok(()) } else { Err(Refused::Members) }
}

impl<M: Machine> fmt::Debug for Committee<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut out = f.debug_struct("Committee");
        out.field("me", &self.me).field("moment", &self.moment()).field("has_vote", &self.has_vote());
        out.finish_non_exhaustive()
    }
}

/// Time between two heartbeats of a committee that has nothing to decide.
pub(crate) const BEAT: Duration = Duration::from_secs(2);
