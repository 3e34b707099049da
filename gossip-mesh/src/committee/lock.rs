//! Distributed locks and leader elections.
//!
//! Both work alike: a *role* is a lock whose holder is called the leader. A call makes a *claim*, which the *committee*
//! (the members that vote) appends to the lock's queue. The first claim in the queue holds the lock.
//!
//! All claims of a member share one time limit, its *lease*. The member keeps its claims only while it renews the lease
//! with a majority of the committee. Each new holder gets a higher *fencing token*, with which a storage system can
//! reject the writes of a former holder.
//!
//! The *registry* is the state that the committee replicates. It includes the queues of all locks.

use std::net::SocketAddr;
use std::time::Duration;

use futures_lite::future::or;
use gossip_committee::registry::{Kind, Name, Registry};
use gossip_core::NodeId;
use gossip_member::Profile;

use super::{COMMITTEE_TIMEOUT, Changes, Claim, Committee};
use crate::error::Result;
use crate::internal::MeshExt as _;
use crate::mesh::Mesh;
use crate::subscription::{Source, Subscription};
use crate::transport::Address;

/// A lock or a role that this member holds. Dropping this value releases the lock, and the next claim in the queue gets
/// it. Drop it before [`Mesh::leave`]. Otherwise the next claim gets the lock only when this member's lease expires.
///
/// The lock is a lease: a holder that cannot reach a majority of the committee loses it. So stop the work when
/// [`Lock::ending`] returns, or let the storage that you write to reject a stale [`Lock::token`].
///
/// **A lock does not protect a [`Map`](crate::keys::Map).** The next holder can get the lock before the previous
/// holder's write to the map has reached it. Keep such state in [agreed keys](super::AgreedMap), whose `update` needs
/// no lock.
#[derive(Debug)]
#[must_use = "the lock is released when this is dropped"]
pub struct Lock<P: Address = SocketAddr> {
    claim: Claim<P>,
    token: u64,
    mesh: Mesh<P>,
}

/// The member that holds a role, as reported by [`Mesh::watch_leader`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Leader {
    /// The name of the member.
    pub name: String,
    /// The id of the member.
    pub id: NodeId,
    /// The fencing token that the member got when it became the leader. The token is higher for each later leader.
    pub token: u64,
}

/// # Locks and leader election
impl<P: Address> Mesh<P> {
    /// Acquires a distributed lock. Callers acquire it in request order and wait with no timeout.
    ///
    /// Dropping the future never leaves the lock held, even if it was just granted. The caller loses its place in the
    /// queue.
    ///
    /// ```
    /// # gossip_mesh::testing::Network::check(1, async |net| {
    /// # let [mesh] = net.start(["a"]).await?;
    /// # mesh.found_committee(["a"]).await?;
    /// # async fn back_up(_: u64) {}
    /// let mut lock = mesh.lock("backup").await?;
    /// let token = lock.token();
    /// tokio::select! {
    ///     () = back_up(token) => {}
    ///     () = lock.ending() => eprintln!("the backup was stopped, because its lease ends"),
    /// }
    /// # Ok(()) });
    /// ```
    ///
    /// # Errors
    /// Returns an error if this member does not discover a committee within ten seconds, or the name is longer than 256
    /// bytes. Returns `Busy` if 256 requests from this member are already waiting for the committee's decision.
    pub async fn lock(&self, name: &str) -> Result<Lock<P>> {
        self.acquire(Kind::Lock, name).await
    }

    /// Campaigns in the leader election for a role, and returns once this member is the leader. Drop the returned
    /// [`Lock`] to resign. Dropping the future withdraws the candidacy, as it does for [`Mesh::lock`].
    ///
    /// ```
    /// # gossip_mesh::testing::Network::check(1, async |net| {
    /// # let [mesh] = net.start(["a"]).await?;
    /// # mesh.found_committee(["a"]).await?;
    /// # async fn schedule() {}
    /// loop {
    ///     let mut term = mesh.elect("scheduler").await?;
    ///     tokio::select! {
    ///         () = schedule() => break,
    ///         () = term.ending() => eprintln!("no longer the leader"),
    ///     }
    /// }
    /// # Ok(()) });
    /// ```
    ///
    /// # Errors
    /// Returns the same errors as [`Mesh::lock`]: there is no committee, the name is too long, or too many commands are
    /// pending.
    pub async fn elect(&self, role: &str) -> Result<Lock<P>> {
        self.acquire(Kind::Role, role).await
    }

    /// Returns the name of the member that leads a role, as far as this member knows.
    ///
    /// A member never reports itself as the leader after its own lease has ended.
    ///
    /// # Errors
    /// Returns an error if no member of the committee sends the state of the locks within ten seconds.
    pub async fn leader(&self, role: &str) -> Result<Option<String>> {
        let name = Name { kind: Kind::Role, text: role.into() };
        let find_holder = |registry: &Registry| Some(registry.locks.get(&name)?.claims.front()?.id.member);
        let holder = self.committee().read(COMMITTEE_TIMEOUT, |registry, _| find_holder(registry)).await?;
        let Some(leader) = holder.flatten() else { return Ok(None) };

        if leader == self.id() && self.committee().remaining_lease().is_none() {
            return Ok(None);
        }
        Ok(Some(self.shared.name_of(leader)))
    }

    /// Reports the leader of a role, and then each change. `None` means that there is no leader. A subscriber that
    /// reads slowly gets the latest leader, and may miss those in between. A member that is partitioned from the
    /// committee sees only one change: the expiry of its own lease.
    ///
    /// ```
    /// # gossip_mesh::testing::Network::check(1, async |net| {
    /// # let [mesh] = net.start(["a"]).await?;
    /// # mesh.found_committee(["a"]).await?;
    /// let mut leaders = mesh.watch_leader("scheduler");
    /// assert_eq!(leaders.next().await, Some(None));
    /// let _term = mesh.elect("scheduler").await?;
    /// assert_eq!(leaders.next().await.flatten().unwrap().name, "a");
    /// # Ok(()) });
    /// ```
    pub fn watch_leader(&self, role: &str) -> Subscription<Option<Leader>> {
        let committee = self.committee();
        let role = Name { kind: Kind::Role, text: role.into() };
        Subscription::new(
            self.handle().coop(),
            LeaderWatch { changes: committee.changes(), committee, role, last_reported: None },
        )
    }

    /// Claims a lock or role, and waits until it is granted. If the claim ends before it is granted, for example
    /// because the lease runs out, this function makes a new claim.
    async fn acquire(&self, kind: Kind, name: &str) -> Result<Lock<P>> {
        let committee = self.committee();
        committee.exists().await?;
        loop {
            let mut claim = committee
                .claim(Name { kind, text: name.into() }, String::new())
                .await
                .map_err(|error| committee.to_error(error))?;
            if let Some(token) = claim.granted().await {
                return Ok(Lock { claim, token, mesh: self.clone() });
            }
        }
    }
}

impl<P: Address> Lock<P> {
    /// Returns the fencing token, which is higher for each later holder.
    pub fn token(&self) -> u64 {
        self.token
    }

    /// Returns whether this member still holds the lock. It turns false when the lease ends.
    pub fn is_held(&self) -> bool {
        self.claim.token().is_some()
    }

    /// Waits until the holder has to stop its work: the lease was not renewed, and only
    /// [`TIME_TO_STOP`](super::TIME_TO_STOP) of it is left. The command `gossip lock` stops its child process at the
    /// same time before the lease ends. This method is cancel safe.
    pub async fn ending(&mut self) {
        self.mesh.shared.runtime.cooperate().await;
        loop {
            let time_to_work = self.mesh.with(|services, _, now| services.time_to_work(now));
            if time_to_work.is_zero() || !self.is_held() {
                return;
            }
            or(self.mesh.shared.runtime.alarm(time_to_work), self.claim.changed()).await;
        }
    }

    /// Waits until the lease expires. The future completes before any other member acquires the lock, even if the async
    /// runtime that runs this member is blocked. This method is cancel safe.
    pub async fn lost(&mut self) {
        self.claim.ended().await;
    }
}

impl<P: Address> Committee<P> {
    /// The time until this member's lease ends. `None` if it has no lease, or if that has ended.
    fn remaining_lease(&self) -> Option<Duration> {
        let remaining = self.with_client(|client, _, now| client.valid_until().map(|end| end.since(now)));
        remaining.filter(|remaining| !remaining.is_zero())
    }
}

/// Produces the items of [`Mesh::watch_leader`].
struct LeaderWatch<P: Address> {
    committee: Committee<P>,
    /// Wakes the watch when the committee's state or this member's lease changes.
    changes: Changes,
    role: Name,
    /// The last item that the subscriber got. `None` before the first one, and `Some(None)` if nobody was leading.
    last_reported: Option<Option<Leader>>,
}

/// Why a [`LeaderWatch`] stopped waiting.
enum Wakeup {
    StateChanged,
    OwnLeaseEnded,
    MemberStopped,
}

impl<P: Address> Source for LeaderWatch<P> {
    type Item = Option<Leader>;

    async fn next(&mut self) -> Option<Option<Leader>> {
        self.committee.await_discovery().await.ok()?;
        loop {
            let holder_lookup = self.committee.known(|registry, members| {
                let lock = registry.locks.get(&self.role)?;
                let id = lock.claims.front()?.id.member;
                Some(Leader { name: Profile::of(members, id).name, id, token: lock.token })
            });
            let holder = holder_lookup.await.ok()?.flatten();

            // A member that is cut off from the committee still finds itself as the holder in its outdated copy of the
            // locks. So it checks its own lease too.
            let is_holder_local = holder.as_ref().is_some_and(|holder| holder.id == self.committee.shared.id);
            let own_lease_left = self.committee.remaining_lease().filter(|_| is_holder_local);
            let leader = holder.filter(|_| !is_holder_local || own_lease_left.is_some());
            if self.last_reported.as_ref() != Some(&leader) {
                self.last_reported = Some(leader.clone());
                return Some(leader);
            }

            let state_change =
                async { if self.changes.next().await { Wakeup::StateChanged } else { Wakeup::MemberStopped } };
            let own_lease_end = async {
                match own_lease_left {
                    Some(duration) => self.committee.shared.runtime.sleep(duration).await,
                    None => std::future::pending().await,
                }
                Wakeup::OwnLeaseEnded
            };
            match or(state_change, own_lease_end).await {
                Wakeup::StateChanged | Wakeup::OwnLeaseEnded => {}
                Wakeup::MemberStopped => return None,
            }
        }
    }
}
