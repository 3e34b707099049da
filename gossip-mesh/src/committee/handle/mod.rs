//! The committee's calls without timeouts: status, command submission and seat changes.

mod calls;
mod claim;
mod error;
mod shared;

use std::fmt;
use std::sync::Arc;

use gossip_committee::registry::{Client, ClientNews, Command, Registry, Reply};
use gossip_committee::{Answer, Committee, Faults, Mode, Trouble};
use gossip_core::{Instant, KeyPair, Members, Node, NodeId, Peer};
use gossip_handle::{Attached, Coop};
use gossip_member::Services;
use tokio::sync::watch;

pub use self::claim::Claim;
pub use self::error::CommitteeError;
use self::shared::Shared;
use crate::executor::LeaseClock;

/// A member's handle to the cluster's committee, which [`Mesh::committee`](crate::Mesh::committee) dereferences to. It
/// is cheap to clone. Its calls have no timeout, and can be dropped at any point.
pub struct CommitteeHandle<P: Peer> {
    shared: Arc<Shared<P>>,
}

impl<P: Peer> Clone for CommitteeHandle<P> {
    fn clone(&self) -> Self {
        Self { shared: Arc::clone(&self.shared) }
    }
}

impl<P: Peer> fmt::Debug for CommitteeHandle<P> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CommitteeHandle").field("me", &self.shared.me).finish_non_exhaustive()
    }
}

impl<P: Peer> CommitteeHandle<P> {
    pub(crate) fn new(services: Attached<P, Services<P>>, coop: Coop, clock: LeaseClock) -> Self {
        Self { shared: Arc::new(Shared::new(services, coop, clock)) }
    }

    /// Every async call that can complete without waiting awaits this first.
    async fn cooperate(&self) {
        self.shared.coop.cooperate().await;
    }

    /// Dispatches an event of the client to waiting callers. The node must not be locked.
    pub(crate) fn deliver(&self, news: ClientNews) {
        self.shared.deliver(news);
    }

    /// Fails all pending calls and ends all claims. Their locks are released when the lease expires.
    pub(crate) fn close(&self) {
        self.shared.close();
    }

    /// Sets this member's signing key pair for a Byzantine fault tolerant committee.
    pub fn set_key_pair(&self, key: KeyPair) {
        self.with(|layer, _, _| layer.set_key_pair(key));
    }

    /// Locks node and committee, and calls `f` with both and the current time. The rules of
    /// [`Handle::with`](crate::Handle::with) apply.
    pub fn with<R>(&self, f: impl FnOnce(&mut Committee<Registry>, &mut Node<P>, Instant) -> R) -> R {
        self.with_client(|client, node, now| f(client.committee_mut(), node, now))
    }

    /// Like [`Self::with`], but gives access to the client that wraps the committee.
    pub fn with_client<R>(&self, f: impl FnOnce(&mut Client, &mut Node<P>, Instant) -> R) -> R {
        self.shared.with(f)
    }

    /// Returns this member's current committee-related problems.
    pub fn troubles(&self) -> Vec<Trouble> {
        self.with_client(|client, node, now| client.troubles(node, now))
    }

    /// Whether the committee can decide, as far as this member knows.
    pub fn mode(&self) -> Mode {
        self.with(|layer, node, _| layer.mode(node))
    }

    /// Starts following the committee, so that this member is notified of decisions immediately.
    pub fn follow(&self) {
        self.with_client(Client::follow);
    }

    /// Whether this member gets each decision, and has caught up since it began to follow.
    pub fn is_following(&self) -> bool {
        self.with_client(|client, _, _| client.is_following())
    }

    /// Brings this member's state up to date. Returns `false` if a majority does not confirm it within about two
    /// seconds, in which case [`Self::known`] may return stale data. Cancel safe.
    pub async fn catch_up(&self) -> bool {
        self.cooperate().await;
        let mut changes = self.changes();
        let check = self.with_client(Client::check);
        loop {
            match self.with_client(|client, _, _| client.is_current(check)) {
                None if changes.next().await => {}
                outcome => return outcome == Some(true),
            }
        }
    }

    /// Subscribes to decisions and changes of the mode.
    pub fn changes(&self) -> Changes {
        Changes(self.shared.changed.subscribe())
    }

    /// Calls `f` with the local copy of the committee's state and the member list, or returns `None` if there is no
    /// committee. A member that has just started following catches up first. Cancel safe.
    ///
    /// # Errors
    /// [`CommitteeError::Stopped`].
    pub async fn known<R>(&self, f: impl Fn(&Registry, &Members<'_, P>) -> R) -> Result<Option<R>, CommitteeError> {
        self.cooperate().await;
        self.follow();
        let mut changes = self.changes();
        loop {
            let known = self.with_client(|client, node, _| match client.committee().machine() {
                Some(registry) => client.is_following().then(|| Some(f(registry, &node.members()))),
                None => client.committee().seats().is_empty().then_some(None),
            });
            match known {
                Some(known) => return Ok(known),
                None if changes.next().await => {}
                None => return Err(CommitteeError::Stopped),
            }
        }
    }

    /// Submits a command and waits for the decision. There is no timeout, so this waits for as long as a majority is
    /// unavailable. Dropping the future does not withdraw the command.
    ///
    /// # Errors
    /// All but [`CommitteeError::Denied`].
    pub async fn ask(&self, command: &Command) -> Result<Reply, CommitteeError> {
        self.cooperate().await;
        let answer = self.shared.call(|callers, client, node, now| Ok(callers.answer(client.ask(node, now, command)?)));
        match answer?.await? {
            Answer::Machine(reply) => Ok(reply),
            _ => Err(CommitteeError::Version),
        }
    }

    /// Bootstraps the committee or changes its members.
    ///
    /// New members join as soon as they are reachable: see [`Self::seated`]. An existing committee keeps its fault
    /// model regardless of `faults`. Bootstrapping waits for all listed members to agree, and until a majority of the
    /// cluster's known members is reachable.
    ///
    /// # Errors
    /// As [`Self::ask`]. Also [`gossip_committee::Refused::Exists`] if a committee with different members was created
    /// concurrently, and [`gossip_committee::Refused::PartialView`] if this member knows of no committee but its key
    /// replica is incomplete.
    pub async fn set_members(&self, members: &[NodeId], faults: Faults) -> Result<(), CommitteeError> {
        if self.may_miss_committee() {
            return Err(gossip_committee::Refused::PartialView.into());
        }
        self.force_members(members, faults).await
    }

    /// Returns whether a committee may exist without this member knowing, because the member has rejected keys at one
    /// of its limits and one of them may announce a committee.
    pub fn may_miss_committee(&self) -> bool {
        self.with(|layer, node, _| !layer.exists() && node.has_refused_keys())
    }

    /// Like [`Self::set_members`], but bootstraps a committee even if this member's key replica is incomplete. If the
    /// cluster already has a committee, a lock can then have two holders.
    ///
    /// # Errors
    /// As [`Self::ask`], and [`gossip_committee::Refused::Exists`] if a committee with different members was created
    /// concurrently.
    pub async fn force_members(&self, members: &[NodeId], faults: Faults) -> Result<(), CommitteeError> {
        // Bootstrapping a single-seat committee needs no communication, so it succeeds even after the node is closed.
        let is_alone = members == [self.shared.me] && !*self.shared.changed.borrow();
        if is_alone && self.with(|layer, node, now| layer.found(node, now, members, faults)).is_ok() {
            return Ok(());
        }
        let answer = self
            .shared
            .call(|callers, client, node, now| Ok(callers.answer(client.set_members(node, now, members, faults)?)));
        answer?.await.map(drop)
    }

    /// Waits until all these members have a seat. Cancel safe.
    ///
    /// # Errors
    /// [`CommitteeError::Stopped`].
    pub async fn seated(&self, members: &[NodeId]) -> Result<(), CommitteeError> {
        self.cooperate().await;
        let mut changes = self.changes();
        while !self.with(|layer, _, _| members.iter().all(|id| layer.seats().contains(id))) {
            if !changes.next().await {
                return Err(CommitteeError::Stopped);
            }
        }
        Ok(())
    }
}

/// A subscription to decisions and changes of the mode, from [`CommitteeHandle::changes`].
#[derive(Clone, Debug)]
pub struct Changes(watch::Receiver<bool>);

impl Changes {
    /// Waits until something has changed since the last call. Returns false once the node is closed. Cancel safe.
    pub async fn next(&mut self) -> bool {
        *self.0.borrow() && self.0.changed().await.is_ok() && *self.0.borrow()
    }
}
