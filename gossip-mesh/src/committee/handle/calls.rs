//! The async API for locks, leader election, votes and agreed (linearizable) keys.

use std::time::Duration;

use gossip_committee::Answer;
use gossip_committee::registry::{Agreed, Command, Condition, Kind, Name, Outcome, Poll, Reply};
use gossip_core::{NodeId, Peer};

use super::CommitteeHandle;
use super::claim::Claim;
use super::error::CommitteeError;

impl<P: Peer> CommitteeHandle<P> {
    /// Acquires a lock, waiting behind earlier requests. Dropping the returned claim releases it.
    ///
    /// # Errors
    /// As [`Self::claim`].
    pub async fn lock(&self, name: &str) -> Result<Claim<P>, CommitteeError> {
        self.obtain(Kind::Lock, name).await
    }

    /// Takes part in the election for a role, and returns once this claim is elected. Dropping the claim resigns.
    ///
    /// # Errors
    /// As [`Self::claim`].
    pub async fn elect(&self, role: &str) -> Result<Claim<P>, CommitteeError> {
        self.obtain(Kind::Role, role).await
    }

    async fn obtain(&self, kind: Kind, name: &str) -> Result<Claim<P>, CommitteeError> {
        loop {
            let mut claim = self.claim(Name { kind, text: name.into() }, String::new()).await?;
            if claim.granted().await.is_some() {
                return Ok(claim);
            }
        }
    }

    /// Returns the leader for a role and its fencing token, according to this member's local state.
    ///
    /// # Errors
    /// [`CommitteeError::Stopped`].
    pub async fn leader(&self, role: &str) -> Result<Option<(NodeId, u64)>, CommitteeError> {
        let name = Name { kind: Kind::Role, text: role.into() };
        let leader =
            self.known(|it, _| it.locks.get(&name).and_then(|lock| Some((lock.claims.front()?.id.member, lock.token))));
        Ok(leader.await?.flatten())
    }

    /// Opens a vote among the committee's members and returns the proposal id. The proposal is accepted once `percent`
    /// of them have agreed, and fails if `time` elapses first.
    ///
    /// # Errors
    /// As [`Self::ask`], and [`CommitteeError::Denied`].
    pub async fn propose(&self, text: &str, percent: u8, time: Duration) -> Result<u64, CommitteeError> {
        self.propose_to(&self.with(|layer, _, _| layer.seats()), text, percent, time).await
    }

    /// Like [`Self::propose`], but with a fixed list of 1 to 64 voters, which do not need a seat. The committee counts
    /// the votes.
    ///
    /// # Errors
    /// As [`Self::propose`].
    pub async fn propose_to(
        &self,
        voters: &[NodeId],
        text: &str,
        percent: u8,
        time: Duration,
    ) -> Result<u64, CommitteeError> {
        let voters = voters.to_vec();
        let time = u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        self.done(Command::Propose { text: text.into(), percent, time, voters }).await
    }

    /// Casts this member's vote, replacing any earlier one.
    ///
    /// # Errors
    /// As [`Self::ask`], and [`CommitteeError::Denied`].
    pub async fn vote(&self, id: u64, yes: bool, reason: &str) -> Result<(), CommitteeError> {
        self.done(Command::Vote { id, yes, reason: reason.into() }).await.map(drop)
    }

    /// Waits until a proposal has an outcome, and returns it with its votes. Cancel safe.
    ///
    /// # Errors
    /// As [`Self::ask`], and [`CommitteeError::Denied`] if the proposal is unknown or no longer retained.
    pub async fn decision(&self, id: u64) -> Result<Poll, CommitteeError> {
        let mut changes = self.changes();
        // A linearizable read ensures that the local state includes every proposal that has been assigned an id.
        self.get("").await?;
        loop {
            let found = self.known(|registry, _| registry.polls.get(id).cloned()).await?.flatten();
            match found {
                Some(poll) if poll.outcome == Outcome::Open && changes.next().await => {}
                Some(poll) if poll.outcome == Outcome::Open => return Err(CommitteeError::Stopped),
                found => return found.ok_or(CommitteeError::Denied(Reply::Unknown)),
            }
        }
    }

    /// Performs a linearizable read of an agreed key, which reflects every write that completed before this call. Use
    /// [`Self::known`] for a local read that may be stale.
    ///
    /// # Errors
    /// As [`Self::ask`].
    pub async fn get(&self, key: &str) -> Result<Option<Agreed>, CommitteeError> {
        let answer = self.shared.call(|callers, client, node, now| Ok(callers.answer(client.read(node, now, key)?)));
        match answer?.await? {
            Answer::Machine(Reply::Value(agreed)) => Ok(Some(agreed)),
            Answer::Machine(Reply::Unknown) => Ok(None),
            Answer::Machine(other) => Err(CommitteeError::Denied(other)),
            _ => Err(CommitteeError::Version),
        }
    }

    /// Sets an agreed key, or deletes it with `None`, and returns its new version.
    ///
    /// # Errors
    /// As [`Self::ask`], and [`CommitteeError::Denied`], typically with [`Reply::Conflict`] if the key's version does not match.
    pub async fn write(&self, key: &str, value: Option<&[u8]>, condition: Condition) -> Result<u64, CommitteeError> {
        self.done(Command::Write { key: key.into(), value: value.map(<[u8]>::to_vec), condition }).await
    }

    async fn done(&self, command: Command) -> Result<u64, CommitteeError> {
        match self.ask(&command).await? {
            Reply::Done(number) => Ok(number),
            other => Err(CommitteeError::Denied(other)),
        }
    }
}
