//! Claims: pending or granted requests for a lock or a leadership role, and the leases that limit their validity.

use std::time::{Duration, Instant};

use futures_lite::future::or;
use gossip_committee::Answer;
use gossip_committee::registry::{ClaimId, Held, Lock, Name, Reply};
use gossip_core::Peer;
use gossip_handle::suspended;
use tokio::sync::watch;

use super::CommitteeHandle;
use super::error::CommitteeError;

/// A lease's expiry time.
#[derive(Clone, Copy, Debug)]
pub(super) struct Lease {
    /// By the node's clock.
    pub(super) end: gossip_core::Instant,
    /// By the standard library's clock.
    pub(super) until: Instant,
    /// The value of [`suspended`] when `until` was computed.
    pub(super) suspended: Duration,
}

/// A copy of a claim's state, which can be read without locking the node.
#[derive(Clone, Copy, Debug)]
pub(super) struct State {
    held: Held,
    lease: Option<Lease>,
}

impl State {
    fn valid_until(&self, suspended: Duration) -> Option<Instant> {
        self.lease.and_then(|lease| lease.until.checked_sub(suspended.saturating_sub(lease.suspended)))
    }

    fn held(&self, now: Instant, suspended: Duration) -> Held {
        let is_valid = self.valid_until(suspended).is_some_and(|until| until > now);
        if matches!(self.held, Held::Granted(_)) && !is_valid { Held::Ended } else { self.held }
    }

    /// Updates the state and returns whether to wake the claim's owner.
    ///
    /// Lease renewals do not wake a waiting claim, because every command from this member renews the lease. An ended
    /// claim is never revived, because its holder may already have stopped.
    pub(super) fn update(&mut self, now: Instant, held: Held, lease: Option<Lease>) -> bool {
        let held = if self.held(now, suspended()) == Held::Ended { Held::Ended } else { held };
        let lease = lease.filter(|lease| self.lease.is_none_or(|old| old.end != lease.end));
        self.lease = lease.or(self.lease);
        std::mem::replace(&mut self.held, held) != held || lease.is_some() && held != Held::Waiting
    }
}

/// A request for a lock or a role, returned by [`CommitteeHandle::claim`]. Dropping it cancels or releases it.
#[derive(Debug)]
pub struct Claim<P: Peer> {
    committee: CommitteeHandle<P>,
    number: u64,
    id: Option<ClaimId>,
    state: watch::Receiver<State>,
}

impl<P: Peer> CommitteeHandle<P> {
    /// Requests a lock or a role, and returns once the claim is queued. `note` is a human-readable description.
    ///
    /// # Errors
    /// As [`Self::ask`]. [`CommitteeError::Denied`]: the name or the note is too long, or there are too many claims.
    pub async fn claim(&self, name: Name, note: String) -> Result<Claim<P>, CommitteeError> {
        let (to, state) = watch::channel(State { held: Held::Waiting, lease: None });
        let (number, answer) = self.shared.call(|callers, client, node, now| {
            let (number, ticket) = client.claim(node, now, name, note)?;
            callers.claims.insert(number, to);
            Ok((number, callers.answer(ticket)))
        })?;
        // From here on, cancelling this future drops the claim and so releases it.
        let mut claim = Claim { committee: self.clone(), number, id: None, state };
        match answer.await? {
            Answer::Machine(Reply::Done(_)) => {
                claim.id = self.with_client(|client, _, _| client.claim_id(number));
                self.shared.refresh_claim(number);
                Ok(claim)
            }
            Answer::Machine(other) => Err(CommitteeError::Denied(other)),
            _ => Err(CommitteeError::Version),
        }
    }
}

impl<P: Peer> Claim<P> {
    /// Returns the claim's state. A granted claim ends when this member's lease expires.
    pub fn state(&self) -> Held {
        self.state.borrow().held(self.committee.shared.clock.now(), suspended())
    }

    /// Returns the fencing token if the claim holds the lock or role. Storage that rejects tokens lower than the
    /// highest it has seen is protected from holders that have not yet noticed losing the lock.
    pub fn token(&self) -> Option<u64> {
        if let Held::Granted(token) = self.state() { Some(token) } else { None }
    }

    /// Returns the lease's expiry time. No other claim is granted the lock or role before then, even in a partition.
    ///
    /// While the committee is reachable, the lease is extended, at most about once per second. A system suspend moves
    /// the expiry earlier, because [`Instant`] does not advance during it.
    pub fn valid_until(&self) -> Option<Instant> {
        self.state.borrow().valid_until(suspended())
    }

    /// Waits until [`Self::state`] changes or, for a granted claim, [`Self::valid_until`] does. Lease expiry is
    /// reported on time even if the member's background tasks are stalled. Cancel safe.
    pub async fn changed(&mut self) {
        self.changed_since(self.state()).await;
    }

    /// Takes the state that the caller has seen, because the lease may have ended since.
    async fn changed_since(&mut self, seen: Held) {
        let clock = &self.committee.shared.clock;
        let end = self.valid_until().filter(|_| matches!(seen, Held::Granted(_)));
        let news = async { _ = self.state.changed().await };
        match end {
            Some(end) => or(news, clock.sleep(end.saturating_duration_since(clock.now()))).await,
            None => news.await,
        }
    }

    /// Waits until the claim is granted and returns its fencing token, or `None` if it ended first. Cancel safe.
    pub async fn granted(&mut self) -> Option<u64> {
        self.committee.cooperate().await;
        while self.state() == Held::Waiting {
            self.changed().await;
        }
        self.token()
    }

    /// Waits until the claim has ended. Cancel safe.
    pub async fn ended(&mut self) {
        self.committee.cooperate().await;
        while let seen @ (Held::Waiting | Held::Granted(_)) = self.state() {
            self.changed_since(seen).await;
        }
    }

    /// The number of claims to a lock that are ahead of this one.
    pub fn place(&self, lock: &Lock) -> Option<usize> {
        lock.claims.iter().position(|claim| Some(claim.id) == self.id)
    }

    /// Returns whether this claim is first in the lock's queue. The claim's own state is updated shortly afterwards.
    pub fn is_first(&self, lock: &Lock) -> bool {
        lock.claims.front().is_some_and(|first| Some(first.id) == self.id)
    }
}

impl<P: Peer> Drop for Claim<P> {
    fn drop(&mut self) {
        // A closed handle releases nothing: the lease runs out, which gives the holder time to stop.
        _ = self.committee.shared.call(|callers, client, node, now| {
            callers.claims.remove(&self.number);
            client.release(node, now, self.number);
            Ok(())
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_suspend_uses_the_lease_up() {
        let (second, end) = (Duration::from_secs(1), gossip_core::Instant::ZERO);
        let lease = Lease { end, until: Instant::now() + 600 * second, suspended: 5 * second };
        let state = State { held: Held::Granted(4), lease: Some(lease) };
        assert_eq!(state.held(Instant::now(), 5 * second), Held::Granted(4));
        assert_eq!(state.held(Instant::now(), 605 * second), Held::Ended);
        assert_eq!(state.valid_until(7 * second), Some(lease.until - 2 * second));
    }
}
