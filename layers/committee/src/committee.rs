//! [`Committee`], one member's state in the consensus protocol. Other modules add the methods for each role.
//!
//! The committee is a small group of members that replicates a state machine for the whole cluster.
//!
//! - A *seat* is a voter. A member without a seat can *follow*: it receives the decisions and applies them too.
//! - A *decision* is a batch of commands that a quorum of seats has committed. Its *height* is its log index.
//! - The *state* is the result of all decisions so far: the state machine and the list of seats.
//! - The *notice* is an entry in the gossiped key-value store, from which members without a state learn the seats.
//! - A *generation* is one run of a member's process.

use std::collections::VecDeque;
use std::fmt;
use std::sync::Arc;

use gossip_core::{Instant, KeyPair, Node, NodeId, Peer};

use crate::catch_up::feed::Feeds;
use crate::catch_up::receiver::CatchUpReceiver;
use crate::catch_up::server::CatchUpServer;
use crate::catch_up::source::Source;
use crate::census::table::Census;
use crate::clock::Clock;
use crate::discovery::Discovery;
use crate::discovery::notice::Notice;
use crate::follower::Follower;
use crate::heartbeat::Heartbeat;
use crate::history::History;
use crate::links::batch_size::BatchSize;
use crate::links::in_flight::{Content, InFlight};
use crate::links::outbox::Outbox;
use crate::links::{Links, Mode};
use crate::log::Log;
use crate::log::journal::{Journal, Write};
use crate::machine::{Machine, Moment};
use crate::proof::Proof;
use crate::refused::Refused;
use crate::requests::Requests;
use crate::requests::pending::Ticket;
use crate::requests::reads::Reads;
use crate::signing::{Faults, Signing};
use crate::state::{self, Answer, MAX_SEATS, State};
use crate::voter::Voter;

/// Port of the committee's direct messages.
pub const PORT: u8 = gossip_core::reserved::port::COMMITTEE;
/// Maximum size of a command in bytes.
pub const MAX_COMMAND: usize = 16 << 10;

/// One member's state in the consensus protocol. As a [`gossip_core::Layer`], it is driven together with the node.
///
/// The application must persist each [`Write`] and call [`Self::written`] once it is on disk. It must also drain the
/// [`News`] events.
pub struct Committee<M: Machine> {
    pub(crate) me: NodeId,
    /// Signs votes and commands. Only a committee that tolerates Byzantine faults needs it.
    pub(crate) key: Option<Arc<KeyPair>>,
    /// The replicated state after the last decision that this member knows.
    pub(crate) state: Option<State<M>>,
    /// The generation in which this member created its log, if it has one. A seat is bound to this number, so a member
    /// that has lost its log cannot vote in its old seat.
    pub(crate) log_generation: Option<u64>,
    /// A counter that increases whenever the state, the seats or the availability of a quorum changes.
    pub(crate) revision: u64,
    /// Buffers records for the log, and holds output back until they are on disk.
    pub(crate) journal: Journal<HeldOutput<M>>,
    /// Events that are ready for the application.
    pub(crate) news: VecDeque<News<M>>,

    // The member's roles. Each one's fields are private to its module.
    /// Proposes and votes, if this member has a seat.
    pub(crate) voter: Voter,
    /// Keeps the state current, if this member has no seat.
    pub(crate) follower: Follower,
    /// Fetches missed decisions, or a snapshot, from other members.
    pub(crate) receiver: CatchUpReceiver,
    /// Selects the member to fetch them from.
    pub(crate) source: Source,
    /// Serves recent decisions, or a snapshot, to lagging members.
    pub(crate) server: CatchUpServer,
    /// Sends them as fast as the link to each member allows.
    pub(crate) feeds: Feeds,
    /// This member's own commands, from their submission to their result.
    pub(crate) requests: Requests,
    /// This member's linearizable reads, which usually need no decision.
    pub(crate) reads: Reads,

    // Components shared by all roles.
    /// Discovers the cluster's committee, or bootstraps one.
    pub(crate) discovery: Discovery,
    /// Schedules the periodic messages by which members notice that they are behind.
    pub(crate) heartbeat: Heartbeat,
    /// Detects members whose sequence of decisions differs from this member's.
    pub(crate) history: History,
    /// Relates the committee's agreed time to this member's clock.
    pub(crate) clock: Clock,
    /// Schedules the checkpoints and flushes of the log.
    pub(crate) log: Log,
    /// Tracks which seats are reachable.
    pub(crate) links: Links,
    /// Tracks which seats are able to vote.
    pub(crate) census: Census,
    /// Packs messages into datagrams.
    pub(crate) outbox: Outbox,
    /// Tracks the messages that the node is still delivering.
    pub(crate) in_flight: InFlight,
    /// Adapts the size of batches to the bandwidth between the seats.
    pub(crate) batch_size: BatchSize,
}

/// Output that the journal holds back until the log records before it are on disk.
pub(crate) enum HeldOutput<M: Machine> {
    /// An encoded message to a member. It may share a datagram with other messages.
    Send(NodeId, Arc<[u8]>, Content),
    /// Permission to send a member the decisions and snapshots up to this height.
    Feed(NodeId, u64),
    /// A complete datagram to a member.
    Datagram(NodeId, Vec<u8>),
    /// The list of seats, to be published in the key-value store.
    Notice(Notice),
    /// An event for the application, and the height of the last decision before it.
    News(u64, News<M>),
    /// This member's request for a seat. It becomes a command once the new log is on disk.
    SeatRequest,
}

/// An event for the application, from [`Committee::take_news`].
#[non_exhaustive]
pub enum News<M: Machine> {
    /// A command submitted by this member was decided.
    Answer {
        /// The ticket returned when the command was submitted.
        ticket: Ticket,
        /// The result, or `None` if this member missed the decision. In that case, inspect the state to see what the
        /// command did.
        answer: Option<Answer<M::Answer>>,
    },
    /// Changes that a decision made.
    Events(Moment, Vec<M::Event>),
    /// This member fell behind and installed a snapshot. No events are emitted for the skipped decisions.
    Restored,
    /// The committee has lost or regained its quorum.
    Mode(Mode),
    /// The committee that this member followed no longer exists, and its state is gone. Commands in flight get no
    /// result.
    Replaced,
}

impl<M: Machine> Committee<M> {
    /// Creates the layer for a member that has no log.
    pub fn new<P: Peer>(node: &Node<P>) -> Self {
        let me = node.identity();
        Self {
            me: me.id,
            key: None,
            state: None,
            log_generation: None,
            revision: 0,
            journal: Journal::default(),
            news: VecDeque::new(),
            voter: Voter::default(),
            follower: Follower::default(),
            receiver: CatchUpReceiver::default(),
            source: Source::default(),
            server: CatchUpServer::default(),
            feeds: Feeds::default(),
            requests: Requests::new(me.generation),
            reads: Reads::default(),
            discovery: Discovery::new(node),
            heartbeat: Heartbeat::default(),
            history: History::default(),
            clock: Clock::default(),
            log: Log::default(),
            links: Links::default(),
            census: Census::default(),
            outbox: Outbox::default(),
            in_flight: InFlight::default(),
            batch_size: BatchSize::default(),
        }
    }

    /// Whether this member has the key pair that its committee needs, if it needs one.
    pub(crate) fn can_sign(&self) -> bool {
        self.key.is_some() || self.faults() == Faults::Crashes
    }

    /// Submits a reconfiguration to these members. The other seats are removed once all of them have joined.
    ///
    /// # Errors
    /// [`Refused::NoCommittee`], [`Refused::Members`], [`Refused::Busy`], [`Refused::SecondCommittee`].
    pub fn set_members<P: Peer>(
        &mut self,
        node: &mut Node<P>,
        now: Instant,
        members: &[NodeId],
    ) -> Result<Ticket, Refused> {
        check_members(members)?;
        self.submit(node, now, state::reconfigure_command(members))
    }

    /// Takes the next write to the log, if one is due.
    pub fn take_write(&mut self) -> Option<Write> {
        self.journal.take_write()
    }

    /// Takes the next event.
    pub fn take_news(&mut self) -> Option<News<M>> {
        self.news.pop_front()
    }

    /// Returns the state machine as of the last decision that this member knows. That decision may not be on disk yet,
    /// so act only on [`News`].
    pub fn machine(&self) -> Option<&M> {
        self.state.as_ref().map(|state| &state.machine)
    }

    /// The height and the agreed time of the last decision that this member knows.
    pub fn moment(&self) -> Moment {
        self.state.as_ref().map_or(Moment::default(), |state| state.now)
    }

    /// Estimates the committee's clock in milliseconds, as if a decision were made now. The estimate is too low on a
    /// member that did not observe the last decision being made.
    pub fn decided_time(&self, now: Instant) -> u64 {
        self.moment().clock.saturating_add(self.clock.elapsed(now))
    }

    /// Returns the current voters, from this member's state or else from the key-value store.
    pub fn seats(&self) -> Vec<NodeId> {
        let from_state = self.state.as_ref().map(|state| state.seats.iter().map(|seat| seat.id).collect());
        from_state.or_else(|| self.discovery.notice().map(|notice| notice.seats.clone())).unwrap_or_default()
    }

    /// The target membership of the committee. It differs from [`Self::seats`] during a reconfiguration.
    pub fn wanted(&self) -> &[NodeId] {
        let from_state = self.state.as_ref().map(|state| &state.wanted);
        from_state.or_else(|| self.discovery.notice().map(|notice| &notice.wanted)).map_or(&[], Vec::as_slice)
    }

    /// The member that proposes the next decision, unless it fails.
    pub fn leader(&self) -> Option<NodeId> {
        self.state.as_ref().map(|state| state.leader)
    }

    /// The faults that the committee tolerates.
    pub fn faults(&self) -> Faults {
        let from_state = self.state.as_ref().map(|state| state.faults);
        from_state.or_else(|| self.discovery.notice().map(|notice| notice.faults)).unwrap_or_default()
    }

    /// Proofs that a member has signed conflicting votes, at most one for each member.
    pub fn proofs(&self) -> &[Proof] {
        self.state.as_ref().map_or(&[], |state| &state.proofs)
    }

    pub(crate) fn signing(&self) -> Signing {
        Signing { faults: self.faults(), committee: self.wire_id(), key: self.key.clone() }
    }

    /// The committee's id, if this member knows of a committee.
    pub fn id(&self) -> Option<u64> {
        let from_state = self.state.as_ref().map(|state| state.committee);
        from_state.or_else(|| self.discovery.notice().map(|notice| notice.committee))
    }

    /// The committee id that prefixes each datagram, or 0 if no committee is known.
    pub(crate) fn wire_id(&self) -> u64 {
        self.id().unwrap_or(0)
    }
}

/// Checks that a list of seats has no duplicates, and from 1 to [`MAX_SEATS`] entries.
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
