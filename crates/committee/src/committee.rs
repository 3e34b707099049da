//! The layer above a node: a member that has a seat, follows the committee, or only knows of it.

use std::collections::VecDeque;
use std::fmt;
use std::sync::Arc;

use gossip_core::{Instant, KeyPair, Node, NodeId, Peer};

use crate::catch_up::helper::Helper;
use crate::catch_up::learner::Learner;
use crate::clock::Clock;
use crate::discovery::Discovery;
use crate::discovery::notice::Notice;
use crate::follower::Follower;
use crate::heartbeat::Heartbeat;
use crate::history::History;
use crate::links::outbox::Outbox;
use crate::links::versions::Versions;
use crate::links::{Links, Mode};
use crate::log::Log;
use crate::log::journal::{Journal, Write};
use crate::machine::{Machine, Moment};
use crate::proof::Proof;
use crate::refused::Refused;
use crate::requests::Requests;
use crate::requests::own::Ticket;
use crate::requests::reading::Reads;
use crate::signing::{Faults, Signing};
use crate::state::{self, Answer, MAX_SEATS, State};
use crate::voter::Voter;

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
    /// The state after the last decision that this member knows.
    pub(crate) state: Option<State<M>>,
    /// The generation in which the log of this member began, if it has one.
    pub(crate) born: Option<u64>,
    /// Grows with each change of the state, the seats or the mode.
    pub(crate) revision: u64,
    pub(crate) journal: Journal<Item<M>>,
    pub(crate) news: VecDeque<News<M>>,

    // The roles. Only its own module sees the fields of each.
    pub(crate) voter: Voter,
    pub(crate) follower: Follower,
    pub(crate) learner: Learner,
    pub(crate) helper: Helper,
    pub(crate) requests: Requests,
    pub(crate) reads: Reads,

    // The parts that serve all roles.
    pub(crate) discovery: Discovery,
    pub(crate) heartbeat: Heartbeat,
    pub(crate) history: History,
    pub(crate) clock: Clock,
    pub(crate) log: Log,
    pub(crate) links: Links,
    pub(crate) outbox: Outbox,
    pub(crate) versions: Versions,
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
            state: None,
            born: None,
            revision: 0,
            journal: Journal::default(),
            news: VecDeque::new(),
            voter: Voter::default(),
            follower: Follower::default(),
            learner: Learner::default(),
            helper: Helper::default(),
            requests: Requests::new(me.generation),
            reads: Reads::default(),
            discovery: Discovery::new(node),
            heartbeat: Heartbeat::default(),
            history: History::default(),
            clock: Clock::default(),
            log: Log::default(),
            links: Links::default(),
            outbox: Outbox::default(),
            versions: Versions::default(),
        }
    }

    /// Whether this member has the key pair that its committee needs, if it needs one.
    pub(crate) fn can_sign(&self) -> bool {
        self.key.is_some() || self.faults() == Faults::Crashes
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

    /// Takes bytes that have to be added to the log, or replace it.
    pub fn take_write(&mut self) -> Option<Write> {
        self.journal.take_write()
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

    /// An estimate of the decided time in milliseconds, if a decision were made now. It is too low at a member that
    /// has not seen the last decision being made.
    pub fn decided_time(&self, now: Instant) -> u64 {
        self.moment().clock.saturating_add(self.clock.elapsed(now))
    }

    /// The seats that this member knows of.
    pub fn seats(&self) -> Vec<NodeId> {
        let known = self.state.as_ref().map(|state| state.seats.iter().map(|seat| seat.id).collect());
        known.or_else(|| self.discovery.notice().map(|notice| notice.seats.clone())).unwrap_or_default()
    }

    /// The members that shall have a seat.
    pub fn wanted(&self) -> &[NodeId] {
        let known = self.state.as_ref().map(|state| &state.wanted);
        known.or_else(|| self.discovery.notice().map(|notice| &notice.wanted)).map_or(&[], Vec::as_slice)
    }

    /// The member that proposes the next decision, unless it fails.
    pub fn leader(&self) -> Option<NodeId> {
        self.state.as_ref().map(|state| state.leader)
    }

    /// The faults that the committee tolerates.
    pub fn faults(&self) -> Faults {
        let known = self.state.as_ref().map(|state| state.faults);
        known.or_else(|| self.discovery.notice().map(|notice| notice.faults)).unwrap_or_default()
    }

    /// Proofs against members that have lied, one for each.
    pub fn proofs(&self) -> &[Proof] {
        self.state.as_ref().map_or(&[], |state| &state.proofs)
    }

    pub(crate) fn signing(&self) -> Signing {
        Signing { faults: self.faults(), committee: self.name(), key: self.key.clone() }
    }

    /// The number that tells committees apart, if this member knows of one.
    pub fn id(&self) -> Option<u64> {
        let known = self.state.as_ref().map(|state| state.committee);
        known.or_else(|| self.discovery.notice().map(|notice| notice.committee))
    }

    /// The number with which messages begin.
    pub(crate) fn name(&self) -> u64 {
        self.id().unwrap_or(0)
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
