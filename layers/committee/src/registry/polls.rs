//! Application-level voting: each proposal has a text, a list of eligible voters and an outcome.

use std::collections::BTreeMap;

use gossip_core::NodeId;

use super::{Change, Reply};
use crate::wire::bytes::{Put, Reader};

/// Maximum length of a text.
const MAX_TEXT: usize = 8192;
/// Maximum length of a reason.
const MAX_REASON: usize = 512;
/// Maximum number of voters of a proposal.
pub const MAX_VOTERS: usize = 64;
/// Maximum number of proposals without an outcome.
const MAX_OPEN: usize = 64;
/// Number of closed proposals that are retained.
const MAX_CLOSED: usize = 64;

/// The outcome of a proposal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// Voting is still open.
    Open,
    /// Enough voters agreed.
    Accepted,
    /// So many voters disagreed that the threshold can no longer be reached.
    Rejected,
    /// The deadline passed before enough voters agreed.
    Expired,
}

/// A vote.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ballot {
    /// Whether the voter agrees.
    pub yes: bool,
    /// The reason.
    pub reason: String,
}

/// A proposal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Poll {
    /// The member that made it.
    pub by: NodeId,
    /// The text.
    pub text: String,
    /// The percentage of voters that must agree, from 1 to 100.
    pub percent: u8,
    /// The deadline, in milliseconds of the committee's clock.
    pub until: u64,
    /// The members that may vote, and their votes.
    pub votes: BTreeMap<NodeId, Option<Ballot>>,
    /// The outcome.
    pub outcome: Outcome,
}

/// All open and recently closed proposals.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Polls {
    polls: BTreeMap<u64, Poll>,
    last: u64,
}

impl Poll {
    /// Number of voters that have agreed, and that have disagreed.
    pub fn count(&self) -> (usize, usize) {
        let count = |yes| self.votes.values().flatten().filter(|ballot| ballot.yes == yes).count();
        (count(true), count(false))
    }

    /// Number of voters that have to agree.
    pub fn needed(&self) -> usize {
        (self.votes.len() * usize::from(self.percent)).div_ceil(100)
    }

    fn decide(&mut self) {
        let (yes, no) = self.count();
        if yes >= self.needed() {
            self.outcome = Outcome::Accepted;
        } else if self.votes.len() - no < self.needed() {
            self.outcome = Outcome::Rejected;
        }
    }
}

impl Polls {
    /// The number of proposals without an outcome, and its limit.
    pub fn usage(&self) -> (usize, usize) {
        (self.polls.values().filter(|poll| poll.outcome == Outcome::Open).count(), MAX_OPEN)
    }

    /// The proposals, by their numbers.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = (u64, &Poll)> {
        self.polls.iter().map(|(id, poll)| (*id, poll))
    }

    /// A proposal.
    pub fn get(&self, id: u64) -> Option<&Poll> {
        self.polls.get(&id)
    }

    #[allow(clippy::too_many_arguments, reason = "these are the fields of a proposal")]
    pub(super) fn propose(
        &mut self,
        clock: u64,
        by: NodeId,
        text: String,
        percent: u8,
        time: u64,
        voters: Vec<NodeId>,
        events: &mut Vec<Change>,
    ) -> Reply {
        let votes: BTreeMap<NodeId, Option<Ballot>> = voters.into_iter().map(|voter| (voter, None)).collect();
        let is_valid =
            text.len() <= MAX_TEXT && (1..=100).contains(&percent) && (1..=MAX_VOTERS).contains(&votes.len());
        if !is_valid {
            return Reply::Invalid;
        }
        let open = self.polls.values().filter(|poll| poll.outcome == Outcome::Open).count();
        if open >= MAX_OPEN {
            return Reply::Full;
        }
        let closed = self.polls.iter().find(|(_, poll)| poll.outcome != Outcome::Open).map(|(id, _)| *id);
        closed.filter(|_| self.polls.len() - open >= MAX_CLOSED).map(|id| self.polls.remove(&id));
        self.last += 1;
        let until = clock.saturating_add(time);
        self.polls.insert(self.last, Poll { by, text, percent, until, votes, outcome: Outcome::Open });
        events.push(Change::Poll { id: self.last, outcome: Outcome::Open });
        Reply::Done(self.last)
    }

    pub(super) fn vote(&mut self, from: NodeId, id: u64, yes: bool, reason: String, events: &mut Vec<Change>) -> Reply {
        let Some(poll) = self.polls.get_mut(&id) else { return Reply::Unknown };
        if reason.len() > MAX_REASON {
            return Reply::Invalid;
        }
        match poll.votes.get_mut(&from) {
            Some(vote) if poll.outcome == Outcome::Open => *vote = Some(Ballot { yes, reason }),
            _ => return Reply::Closed,
        }
        poll.decide();
        if poll.outcome != Outcome::Open {
            events.push(Change::Poll { id, outcome: poll.outcome });
        }
        Reply::Done(id)
    }

    pub(super) fn expire(&mut self, clock: u64, events: &mut Vec<Change>) {
        for (id, poll) in &mut self.polls {
            if poll.outcome == Outcome::Open && poll.until <= clock {
                poll.outcome = Outcome::Expired;
                events.push(Change::Poll { id: *id, outcome: Outcome::Expired });
            }
        }
    }

    pub(super) fn deadline(&self) -> Option<u64> {
        self.polls.values().filter(|poll| poll.outcome == Outcome::Open).map(|poll| poll.until).min()
    }

    pub(super) fn write(&self, out: &mut Vec<u8>) {
        out.put_integer(self.last);
        out.put_integer(self.polls.len() as u64);
        for (id, poll) in &self.polls {
            out.put_integer(*id);
            out.put_node(poll.by);
            out.put_block(poll.text.as_bytes());
            out.push(poll.percent);
            out.put_integer(poll.until);
            out.push(poll.outcome as u8);
            out.put_integer(poll.votes.len() as u64);
            for (voter, ballot) in &poll.votes {
                out.put_node(*voter);
                out.push(ballot.as_ref().map_or(0, |ballot| 1 + u8::from(ballot.yes)));
                ballot.iter().for_each(|ballot| out.put_block(ballot.reason.as_bytes()));
            }
        }
    }

    pub(super) fn read(reader: &mut Reader<'_>) -> Option<Self> {
        let last = reader.counter()?;
        let mut polls = BTreeMap::new();
        for _ in 0..reader.count(22)? {
            let (id, by, text) = (reader.integer()?, reader.node()?, reader.text()?.to_owned());
            let (percent, until) = (reader.byte()?, reader.integer()?);
            let outcomes = [Outcome::Open, Outcome::Accepted, Outcome::Rejected, Outcome::Expired];
            let outcome = *outcomes.get(usize::from(reader.byte()?))?;
            let mut votes = BTreeMap::new();
            for _ in 0..reader.count(17)? {
                let voter = reader.node()?;
                let ballot = match reader.byte()? {
                    0 => None,
                    vote @ 1..=2 => Some(Ballot { yes: vote == 2, reason: reader.text()?.to_owned() }),
                    _ => return None,
                };
                votes.insert(voter, ballot);
            }
            polls.insert(id, Poll { by, text, percent, until, votes, outcome });
        }
        Some(Self { polls, last })
    }
}
