//! A claim to a lock or a role.

use std::time::Instant;

use gossip_committee::registry::{Command, Lock, Name, Reply};
use gossip_core::Peer;
use tokio::sync::watch;

use crate::claims::State;
use crate::error::Error;
use crate::handle::CommitteeHandle;

/// The state of a claim.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Held {
    /// Others have the lock or the role.
    Waiting,
    /// The claim has it, with this fencing token.
    Granted(u64),
    /// The claim has ended. It does not come back.
    Ended,
}

/// A claim to a lock or a role, from [`CommitteeHandle::claim`]. It is given up when this is dropped.
#[derive(Debug)]
pub struct Claim<P: Peer> {
    committee: CommitteeHandle<P>,
    number: u64,
    name: Name,
    state: watch::Receiver<State>,
}

impl<P: Peer> CommitteeHandle<P> {
    /// Claims a lock or a role, and returns once the claim has its place among those that wait. `note` is for people.
    ///
    /// # Errors
    /// As [`Self::ask`]. [`Error::Denied`]: the name or the note is too long, or there are too many claims.
    pub async fn claim(&self, name: Name, note: String) -> Result<Claim<P>, Error> {
        let claims = &self.shared.claims;
        let (number, state) = claims.open().add();
        // From here on the claim is given up if the caller stops waiting.
        let claim = Claim { committee: self.clone(), number, name: name.clone(), state };
        match self.ask(&Command::Claim { life: claims.me.generation, number, name, note }).await? {
            Reply::Done(_) => Ok(claim),
            other => Err(Error::Denied(other)),
        }
    }
}

impl<P: Peer> Claim<P> {
    /// The state of the claim. Once the lease of this member is over, the claim has ended.
    pub fn state(&self) -> Held {
        let State { held, valid_until } = *self.state.borrow();
        let is_valid = valid_until.is_some_and(|until| until > Instant::now());
        if matches!(held, Held::Granted(_)) && !is_valid { Held::Ended } else { held }
    }

    /// The fencing token, while the claim has the lock or the role. Storage that refuses lower tokens than it has seen is
    /// safe from holders that do not know yet that they have lost the lock.
    pub fn token(&self) -> Option<u64> {
        if let Held::Granted(token) = self.state() { Some(token) } else { None }
    }

    /// No other claim gets the lock or the role before that, whatever happens to the connection. The time grows while the
    /// member reaches the committee.
    pub fn valid_until(&self) -> Option<Instant> {
        self.state.borrow().valid_until
    }

    /// Waits until [`Self::state`] or [`Self::valid_until`] have changed. Cancel safe.
    pub async fn changed(&mut self) {
        _ = self.state.changed().await;
    }

    /// Waits until the claim has the lock or the role, and returns its token. `None` if the claim ended first. Cancel safe.
    pub async fn granted(&mut self) -> Option<u64> {
        while self.state() == Held::Waiting {
            self.changed().await;
        }
        self.token()
    }

    /// Waits until the claim has ended. Cancel safe.
    pub async fn ended(&mut self) {
        while self.state() != Held::Ended {
            self.changed().await;
        }
    }

    /// Whether this claim is the first one of a lock. The claim hears of that a moment later.
    pub fn is_first(&self, lock: &Lock) -> bool {
        let first = lock.claims.front().filter(|first| first.id.number == self.number);
        first.is_some_and(|first| self.committee.shared.claims.is_mine(&first.id))
    }
}

impl<P: Peer> Drop for Claim<P> {
    fn drop(&mut self) {
        self.committee.shared.claims.open().remove(self.number, self.name.clone());
        self.committee.shared.give_up();
    }
}
