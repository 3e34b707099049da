//! The registry: a replicated state machine with locks, leader election, voting on proposals, and linearizable
//! (*agreed*) keys.
//!
//! The committee totally orders [`Command`]s, and each replica applies them to its [`Registry`]. A command returns a
//! [`Reply`] to its sender, and reports its effects to all replicas as [`Change`]s. Members use the registry through a
//! [`Client`]. The *height* of a decision is its position in the log.
//!
//! - A *role* is a lock whose holder is the leader of an election.
//! - A *claim* is a member's request for a lock or a role. Each lock has a queue of claims, and the first one holds it.
//! - Each new holder gets a *fencing token*, a number that is higher than all earlier ones.
//! - All claims of a member belong to one *session*, which has a *lease*. Each accepted claim, release or renewal
//!   extends the lease. If it expires, all claims of the session end.
//! - To *found* a committee is to bootstrap the cluster's first one.

mod checks;
mod claims;
mod client;
mod command;
mod founding;
mod health;
mod keys;
mod locks;
mod polls;
mod restore;

use gossip_core::NodeId;

pub use checks::Check;
pub use claims::Held;
pub use client::{Client, ClientNews};
pub use command::{Command, Condition};
pub use keys::{Agreed, Keys};
pub use locks::{Claim, ClaimId, Kind, LEASE_MS, Lock, Locks, Name};
pub use polls::{Ballot, MAX_VOTERS, Outcome, Poll, Polls};

use crate::machine::{Machine, Moment};
use crate::wire::bytes::{Put, Reader};

/// Keeps tokens within the range of an encoded counter, regardless of the founder's wall clock.
const MAX_FIRST_TOKEN: u64 = 1 << 59;

/// The replicated state machine that holds locks, proposals and agreed keys.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Registry {
    /// Locks and elections.
    pub locks: Locks,
    /// Proposals and their votes.
    pub polls: Polls,
    /// Keys that only the committee writes.
    pub keys: Keys,
    /// The last fencing token or key version that was handed out. Both come from this counter.
    token: u64,
}

/// A change of the registry.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Change {
    /// A claim has acquired a lock or a role.
    Granted {
        /// The lock or role.
        name: Name,
        /// The claim.
        claim: ClaimId,
        /// The fencing token. It is higher than every token before, and never below the height of the decision.
        token: u64,
    },
    /// A claim has ended.
    Ended {
        /// The lock or role.
        name: Name,
        /// The claim.
        claim: ClaimId,
        /// True if the member's lease expired or it started a new session. False if it released the claim.
        expired: bool,
    },
    /// A proposal is new, or has an outcome.
    Poll {
        /// Number of the proposal.
        id: u64,
        /// Its outcome so far.
        outcome: Outcome,
    },
    /// An agreed key was set or deleted.
    Key(String),
}

/// The answer to a command.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Reply {
    /// The command succeeded. The number depends on the command:
    ///
    /// - A claim: the fencing token, or 0 if the claim waits.
    /// - A proposal or a vote: the number of the proposal.
    /// - A write: the key's new version, or 0 if the key is deleted.
    /// - Any other command: 0.
    Done(u64),
    /// The value of an agreed key.
    Value(Agreed),
    /// The key's version differs from the expected one.
    Conflict(u64),
    /// The key, claim or proposal does not exist.
    Unknown,
    /// The proposal is already closed, or the member is not one of its voters.
    Closed,
    /// A limit is reached.
    Full,
    /// The command is not valid.
    Invalid,
}

/// Issues fencing tokens and key versions. Each is higher than the last, and at least the height of its decision.
struct Tokens<'a> {
    height: u64,
    last: &'a mut u64,
}

impl Tokens<'_> {
    fn next(&mut self) -> u64 {
        *self.last = self.height.max(*self.last + 1);
        *self.last
    }
}

impl Registry {
    fn read_key(&self, key: &str) -> Reply {
        self.keys.get(key).cloned().map_or(Reply::Unknown, Reply::Value)
    }
}

impl Machine for Registry {
    type Answer = Reply;
    type Event = Change;

    /// Starts tokens at the Unix time in microseconds. This exceeds the tokens of any previous committee, because none
    /// issues a million per second.
    fn handle_founding(&mut self, unix_ms: u64) {
        self.token = unix_ms.saturating_mul(1000).min(MAX_FIRST_TOKEN);
    }

    fn advance(&mut self, now: Moment, events: &mut Vec<Change>) {
        let mut tokens = Tokens { height: now.height, last: &mut self.token };
        self.locks.expire_sessions(now.clock, &mut tokens, events);
        self.polls.expire(now.clock, events);
    }

    fn apply(&mut self, now: Moment, from: NodeId, command: &[u8], events: &mut Vec<Change>) -> Reply {
        let mut tokens = Tokens { height: now.height, last: &mut self.token };
        match Command::read(&mut Reader::new(command)) {
            Some(Command::Read { key }) => self.read_key(&key),
            Some(Command::Renew { life }) => self.locks.renew(now.clock, from, life, &mut tokens, events),
            Some(Command::Claim { life, number, name, note }) => {
                let id = ClaimId { member: from, life, number };
                self.locks.claim(now.clock, id, name, note, &mut tokens, events)
            }
            Some(Command::Release { life, number, name }) => {
                self.locks.release(now.clock, ClaimId { member: from, life, number }, &name, &mut tokens, events)
            }
            Some(Command::Propose { text, percent, time, voters }) => {
                self.polls.propose(now.clock, from, text, percent, time, voters, events)
            }
            Some(Command::Vote { id, yes, reason }) => self.polls.vote(from, id, yes, reason, events),
            Some(Command::Write { key, value, condition }) => {
                self.keys.write(from, key, value, condition, &mut tokens, events)
            }
            None => Reply::Invalid,
        }
    }

    fn deadline(&self) -> Option<u64> {
        self.locks.next_expiry_ms().into_iter().chain(self.polls.deadline()).min()
    }

    fn write(&self, out: &mut Vec<u8>) {
        out.put_integer(self.token);
        self.locks.write(out);
        self.polls.write(out);
        self.keys.write_all(out);
    }

    fn read(reader: &mut Reader<'_>) -> Option<Self> {
        let token = reader.counter()?;
        let locks = Locks::read(reader)?;
        let polls = Polls::read(reader)?;
        let keys = Keys::read(reader)?;
        Some(Self { locks, polls, keys, token })
    }

    fn query(&self, command: &[u8]) -> Option<Reply> {
        let Command::Read { key } = Command::read(&mut Reader::new(command))? else { return None };
        Some(self.read_key(&key))
    }

    fn size(&self) -> usize {
        self.keys.size()
    }

    fn needs_extension(&self, len: usize) -> bool {
        self.keys.needs_extension(len)
    }

    fn extend(&mut self) {
        self.keys.is_extended = true;
    }
}
