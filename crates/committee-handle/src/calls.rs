//! Functions for locks, elections, votes and agreed keys.

use std::time::Duration;

use gossip_committee::Answer;
use gossip_committee::registry::{Agreed, Command, Condition, Kind, Name, Outcome, Poll, Reply};
use gossip_core::{NodeId, Peer};

use crate::claim::Claim;
use crate::error::Error;
use crate::handle::CommitteeHandle;

impl<P: Peer> CommitteeHandle<P> {
    /// Takes a lock, once those that came earlier have given it back. Dropping the claim gives it back.
    ///
    /// # Errors
    /// As [`Self::claim`].
    pub async fn lock(&self, name: &str) -> Result<Claim<P>, Error> {
        self.obtain(Kind::Lock, name).await
    }

    /// Takes part in the election for a role, and returns once this claim is elected. Dropping the claim resigns.
    ///
    /// # Errors
    /// As [`Self::claim`].
    pub async fn elect(&self, role: &str) -> Result<Claim<P>, Error> {
        self.obtain(Kind::Role, role).await
    }

    async fn obtain(&self, kind: Kind, name: &str) -> Result<Claim<P>, Error> {
        loop {
            let mut claim = self.claim(Name { kind, text: name.into() }, String::new()).await?;
            if claim.granted().await.is_some() {
                return Ok(claim);
            }
        }
    }

    /// The member that has a role, and its fencing token, as far as this member knows.
    ///
    /// # Errors
    /// [`Error::Stopped`].
    pub async fn leader(&self, role: &str) -> Result<Option<(NodeId, u64)>, Error> {
        let name = Name { kind: Kind::Role, text: role.into() };
        let leader =
            self.known(|it, _| it.locks.get(&name).and_then(|lock| Some((lock.claims.front()?.id.member, lock.token))));
        Ok(leader.await?.flatten())
    }

    /// Puts a text to the vote of the committee's members, and returns the number of the proposal. It is accepted once
    /// `percent` of them have agreed, and fails after `time`.
    ///
    /// # Errors
    /// As [`Self::ask`], and [`Error::Denied`].
    pub async fn propose(&self, text: &str, percent: u8, time: Duration) -> Result<u64, Error> {
        self.propose_to(&self.with(|layer, _, _| layer.seats()), text, percent, time).await
    }

    /// As [`Self::propose`], for 1 to 64 voters, which need no seat. They are fixed from now on, and the committee counts.
    ///
    /// # Errors
    /// As [`Self::propose`].
    pub async fn propose_to(&self, voters: &[NodeId], text: &str, percent: u8, time: Duration) -> Result<u64, Error> {
        let voters = voters.to_vec();
        let time = u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        self.done(Command::Propose { text: text.into(), percent, time, voters }).await
    }

    /// Votes for this member. A later vote replaces an earlier one.
    ///
    /// # Errors
    /// As [`Self::ask`], and [`Error::Denied`].
    pub async fn vote(&self, id: u64, yes: bool, reason: &str) -> Result<(), Error> {
        self.done(Command::Vote { id, yes, reason: reason.into() }).await.map(drop)
    }

    /// Waits until a proposal has an outcome, and returns it with its votes. Cancel safe.
    ///
    /// # Errors
    /// As [`Self::ask`]. [`Error::Denied`]: the proposal is unknown, or forgotten.
    pub async fn decision(&self, id: u64) -> Result<Poll, Error> {
        let mut changes = self.changes();
        // After a read, this member knows of each proposal that has its number.
        self.get("").await?;
        loop {
            let found = self.known(|registry, _| registry.polls.get(id).cloned()).await?.flatten();
            match found {
                Some(poll) if poll.outcome == Outcome::Open && changes.next().await => {}
                Some(poll) if poll.outcome == Outcome::Open => return Err(Error::Stopped),
                found => return found.ok_or(Error::Denied(Reply::Unknown)),
            }
        }
    }

    /// Reads an agreed key, with every write that had its answer before this call. [`Self::known`] reads it without a
    /// question, and may find an old value.
    ///
    /// # Errors
    /// As [`Self::ask`].
    pub async fn get(&self, key: &str) -> Result<Option<Agreed>, Error> {
        let answer = self.shared.call(|callers, client, node, now| Ok(callers.answer(client.read(node, now, key)?)));
        match answer?.await? {
            Answer::Machine(Reply::Value(agreed)) => Ok(Some(agreed)),
            Answer::Machine(Reply::Unknown) => Ok(None),
            Answer::Machine(other) => Err(Error::Denied(other)),
            _ => Err(Error::Version),
        }
    }

    /// Sets an agreed key, or deletes it with `None`, and returns its new version.
    ///
    /// # Errors
    /// As [`Self::ask`]. [`Error::Denied`], most of all with [`Reply::Conflict`]: the key has another version.
    pub async fn write(&self, key: &str, value: Option<&[u8]>, condition: Condition) -> Result<u64, Error> {
        self.done(Command::Write { key: key.into(), value: value.map(<[u8]>::to_vec), condition }).await
    }

    async fn done(&self, command: Command) -> Result<u64, Error> {
        match self.ask(&command).await? {
            Reply::Done(number) => Ok(number),
            other => Err(Error::Denied(other)),
        }
    }
}
