//! State shared by all clones of a handle: access to the committee client, and the callers waiting for its events.

use std::collections::HashMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use gossip_committee::registry::{Client, ClientNews, Held, LEASE_MS, Reply};
use gossip_committee::{Answer, Refused, Ticket};
use gossip_core::{Instant, Node, NodeId, Peer};
use gossip_handle::{Attached, Coop, suspended};
use gossip_member::Services;
use tokio::sync::{oneshot, watch};

use super::claim::{Lease, State};
use super::error::CommitteeError;
use crate::executor::LeaseClock;

/// While the last reported lease has this much time left, extensions are not reported until the next
/// [`ClientNews::Holding`]. Every claim and release extends the lease, and would otherwise wake all holders.
const AMPLE_LEASE: Duration = Duration::from_millis(LEASE_MS * 4 / 5);

type Outcome = Result<Answer<Reply>, CommitteeError>;

pub(super) struct Shared<P: Peer> {
    services: Attached<P, Services<P>>,
    pub(super) clock: LeaseClock,
    pub(super) me: NodeId,
    pub(super) coop: Coop,
    /// Changes with each decision. False once the handle is closed.
    pub(super) changed: watch::Sender<bool>,
    /// Locked before the client, so that a caller is registered before its reply arrives. `None` once closed.
    callers: Mutex<Option<Callers>>,
    /// The total suspend time already reported to the client. Locked after the client.
    told: Mutex<Duration>,
}

#[derive(Default)]
pub(super) struct Callers {
    answers: HashMap<Ticket, oneshot::Sender<Outcome>>,
    pub(super) claims: HashMap<u64, watch::Sender<State>>,
    /// The lease expiry that was last reported to all claims.
    known_lease_end: Option<Instant>,
}

impl Callers {
    /// Waits for the answer to a ticket.
    pub(super) fn answer(&mut self, ticket: Ticket) -> impl Future<Output = Outcome> + use<> {
        let (to, answer) = oneshot::channel();
        self.answers.insert(ticket, to);
        async { answer.await.unwrap_or(Err(CommitteeError::Stopped)) }
    }
}

impl<P: Peer> Shared<P> {
    pub(super) fn new(services: Attached<P, Services<P>>, coop: Coop, clock: LeaseClock) -> Self {
        Self {
            me: services.with(|_, node, _| node.identity().id),
            services,
            clock,
            coop,
            changed: watch::Sender::new(true),
            callers: Mutex::new(Some(Callers::default())),
            told: Mutex::new(suspended()),
        }
    }

    pub(super) fn with<R>(&self, f: impl FnOnce(&mut Client, &mut Node<P>, Instant) -> R) -> R {
        self.services.with(|services, node, now| {
            let client = services.committee();
            self.report_suspend(client, now);
            f(client, node, now)
        })
    }

    /// Reports to the client how long the machine was suspended since the last call.
    fn report_suspend(&self, client: &mut Client, now: Instant) {
        let total = suspended();
        let time = total.saturating_sub(std::mem::replace(&mut lock(&self.told), total));
        if !time.is_zero() {
            client.suspended(now, time);
        }
    }

    /// Like [`Self::with`], for calls whose result arrives later as an event.
    pub(super) fn call<R>(
        &self,
        f: impl FnOnce(&mut Callers, &mut Client, &mut Node<P>, Instant) -> Result<R, Refused>,
    ) -> Result<R, CommitteeError> {
        let mut callers = lock(&self.callers);
        let callers = callers.as_mut().ok_or(CommitteeError::Stopped)?;
        Ok(self.with(|client, node, now| f(callers, client, node, now))?)
    }

    pub(super) fn deliver(&self, news: ClientNews) {
        let mut callers = lock(&self.callers);
        let Some(callers) = callers.as_mut() else { return };
        let (ticket, outcome) = match news {
            ClientNews::Answer { ticket, answer } => (ticket, answer.ok_or(CommitteeError::Lost)),
            ClientNews::Refused { ticket, why } => (ticket, Err(why.into())),
            ClientNews::Claim { number, .. } => {
                self.refresh(callers, &[number]);
                return;
            }
            ClientNews::Holding => return self.refresh_all(callers),
            ClientNews::Changed => {
                if !callers.claims.is_empty() && !self.is_known_lease_ample(callers) {
                    self.refresh_all(callers);
                }
                self.changed.send_replace(true);
                return;
            }
            _ => return,
        };
        // The caller may have stopped waiting.
        _ = callers.answers.remove(&ticket).map(|to| to.send(outcome));
    }

    fn is_known_lease_ample(&self, callers: &Callers) -> bool {
        // A suspend shortens the lease.
        let is_ample = |end| self.with(|client, _, now| client.valid_until() >= Some(end) && end > now + AMPLE_LEASE);
        callers.known_lease_end.is_some_and(is_ample)
    }

    fn refresh_all(&self, callers: &mut Callers) {
        let numbers: Vec<u64> = callers.claims.keys().copied().collect();
        callers.known_lease_end = self.refresh(callers, &numbers).map(|lease| lease.end);
    }

    /// Updates the state and lease of one claim.
    pub(super) fn refresh_claim(&self, number: u64) {
        if let Some(callers) = lock(&self.callers).as_ref() {
            self.refresh(callers, &[number]);
        }
    }

    /// Updates the state and lease of these claims, and returns the lease.
    fn refresh(&self, callers: &Callers, numbers: &[u64]) -> Option<Lease> {
        // Read before the node's clock, so that the lease can only come out shorter.
        let before = self.clock.now();
        let suspended = suspended();
        let (held, lease): (Vec<Held>, _) = self.with(|client, _, now| {
            let lease = client.valid_until().map(|end| Lease { end, until: before + end.since(now), suspended });
            (numbers.iter().map(|number| client.held(*number, now)).collect(), lease)
        });
        for (number, held) in numbers.iter().zip(held) {
            if let Some(to) = callers.claims.get(number) {
                to.send_if_modified(|state| state.update(self.clock.now(), held, lease));
            }
        }
        lease
    }

    /// Fails all pending calls and ends all claims, because no more events will arrive.
    pub(super) fn close(&self) {
        for to in lock(&self.callers).take().unwrap_or_default().claims.values() {
            to.send_if_modified(|state| state.update(self.clock.now(), Held::Ended, None));
        }
        self.changed.send_replace(false);
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
