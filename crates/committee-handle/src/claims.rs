//! The claims of this member to locks and roles, as the committee decides about them, and the lease that keeps them.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use gossip_committee::registry::{ClaimId, LEASE_MS, Name, Registry};
use gossip_core::Identity;
use tokio::sync::watch;

use crate::claim::Held;

/// Time for which the committee keeps the claims of a silent member.
const LEASE: Duration = Duration::from_millis(LEASE_MS);
/// Time between two renewals of the lease.
const RENEWAL: Duration = Duration::from_millis(LEASE_MS / 3);

/// A claim's state, and the end of its lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct State {
    pub(crate) held: Held,
    pub(crate) valid_until: Option<Instant>,
}

pub(crate) struct Claims {
    pub(crate) me: Identity,
    open: Mutex<Open>,
}

#[derive(Default)]
pub(crate) struct Open {
    last: u64,
    claims: BTreeMap<u64, watch::Sender<State>>,
    /// Claims to give up, for which the committee could not be asked yet.
    pub(crate) dropped: Vec<(u64, Name)>,
    /// When the committee last heard that this member lives, or will hear it.
    asked_at: Option<Instant>,
    /// How many commands are under way that will tell it.
    asking: usize,
    /// The member has its claims until then, whatever happens to the connection.
    valid_until: Option<Instant>,
}

impl Claims {
    pub(crate) fn new(me: Identity) -> Self {
        Self { me, open: Mutex::default() }
    }

    pub(crate) fn open(&self) -> MutexGuard<'_, Open> {
        self.open.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn is_mine(&self, claim: &ClaimId) -> bool {
        (claim.member, claim.life) == (self.me.id, self.me.generation)
    }

    pub(crate) fn set(&self, claim: &ClaimId, held: Held) {
        if let Some(to) = self.open().claims.get(&claim.number).filter(|_| self.is_mine(claim)) {
            set(to, held);
        }
    }

    /// Takes over what the registry says, after this member was out of touch.
    pub(crate) fn compare(&self, registry: &Registry) {
        let mut found: BTreeMap<u64, Held> = BTreeMap::new();
        for (_, lock) in registry.locks.iter() {
            let states = std::iter::once(Held::Granted(lock.token)).chain(std::iter::repeat(Held::Waiting));
            let mine = lock.claims.iter().zip(states).filter(|(claim, _)| self.is_mine(&claim.id));
            found.extend(mine.map(|(claim, held)| (claim.id.number, held)));
        }
        for (number, to) in &self.open().claims {
            // A claim that is not there has ended, or is not decided yet.
            let had_place = matches!(to.borrow().held, Held::Granted(_));
            if let Some(held) = found.get(number).copied().or(had_place.then_some(Held::Ended)) {
                set(to, held);
            }
        }
    }
}

impl Open {
    /// Adds a claim, which waits.
    pub(crate) fn add(&mut self) -> (u64, watch::Receiver<State>) {
        self.last += 1;
        let (to, state) = watch::channel(State { held: Held::Waiting, valid_until: self.valid_until });
        self.claims.insert(self.last, to);
        (self.last, state)
    }

    pub(crate) fn remove(&mut self, number: u64, name: Name) {
        self.claims.remove(&number);
        self.dropped.push((number, name));
    }

    /// Notes that the committee is asked for something that renews the lease.
    pub(crate) fn asks(&mut self, now: Instant) {
        self.asked_at = Some(now);
        self.asking += 1;
    }

    /// Notes the answer to such a command.
    pub(crate) fn answered(&mut self, asked: Instant, is_done: bool) {
        self.asking -= 1;
        if is_done {
            self.valid_until = self.valid_until.max(Some(asked + LEASE));
            self.claims.values().for_each(|to| to.send_modify(|state| state.valid_until = self.valid_until));
        }
    }

    /// Whether it is time to renew the lease. If that fails, the next time may still be early enough.
    pub(crate) fn is_due(&mut self, now: Instant) -> bool {
        let is_due = self.renewal().is_some_and(|at| at <= now);
        if is_due {
            self.asked_at = Some(now);
        }
        is_due
    }

    /// Ends the claims whose lease is over, and returns when to look again.
    pub(crate) fn expire(&mut self, now: Instant) -> Option<Instant> {
        if self.valid_until.is_some_and(|until| until <= now) {
            self.valid_until = None;
            let granted = self.claims.values().filter(|to| matches!(to.borrow().held, Held::Granted(_)));
            granted.for_each(|to| set(to, Held::Ended));
        }
        let retry = (!self.dropped.is_empty()).then_some(now + RENEWAL);
        let end = self.valid_until.filter(|_| !self.claims.is_empty());
        [retry, self.renewal(), end].into_iter().flatten().min()
    }

    /// When to renew the lease next. A command under way renews it too.
    fn renewal(&self) -> Option<Instant> {
        let is_needed = self.asking == 0 && !self.claims.is_empty();
        self.asked_at.filter(|_| is_needed).map(|asked| asked + RENEWAL)
    }

    pub(crate) fn end_all(&self) {
        self.claims.values().for_each(|to| set(to, Held::Ended));
    }
}

/// A claim that has ended stays so: its holder may have given up already.
fn set(to: &watch::Sender<State>, held: Held) {
    to.send_if_modified(|state| {
        let is_news = state.held != Held::Ended && state.held != held;
        if is_news {
            state.held = held;
        }
        is_news
    });
}

#[cfg(test)]
mod tests {
    use gossip_core::NodeId;

    use super::*;

    #[test]
    fn a_lease_is_renewed_in_time_and_ends_claims_when_it_is_over() {
        let claims = Claims::new(Identity::new(NodeId::from_name("a"), 7));
        let start = Instant::now();
        let mut open = claims.open();
        assert_eq!((open.is_due(start), open.expire(start)), (false, None), "nothing to keep");
        let (number, state) = open.add();
        open.asks(start);
        assert_eq!(open.expire(start), None, "the answer comes first");
        open.answered(start, true);
        drop(open);
        let id = |life| ClaimId { member: claims.me.id, life, number };
        claims.set(&id(6), Held::Granted(3));
        assert_eq!(state.borrow().held, Held::Waiting, "it is the claim of another life");
        claims.set(&id(7), Held::Granted(4));

        let mut open = claims.open();
        assert_eq!(open.expire(start), Some(start + RENEWAL));
        assert!(open.is_due(start + RENEWAL));
        open.asks(start + RENEWAL);
        assert!(!open.is_due(start + RENEWAL * 2), "one renewal is under way");
        assert_eq!(open.expire(start + RENEWAL * 2), Some(start + LEASE));
        open.expire(start + LEASE);
        assert_eq!(state.borrow().held, Held::Ended);
        open.answered(start + RENEWAL, true);
        drop(open);
        claims.set(&id(7), Held::Granted(4));
        assert_eq!(state.borrow().held, Held::Ended, "its holder may have given up");
    }
}
