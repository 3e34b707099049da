//! Locks and elections.

use std::net::SocketAddr;
use std::time::Duration;

use futures_lite::future::or;
use gossip_committee::registry::{Kind, Name};
use gossip_committee_handle::{Changes, Claim};
use gossip_core::NodeId;
use gossip_member::Profile;

use super::{Committee, PATIENCE, failure};
use crate::error::Result;
use crate::mesh::Mesh;
use crate::subscription::{Source, Subscription};
use crate::transport::Address;

/// A lock or a role that this member holds. Dropping it gives it to the next one that waits. Drop it before
/// [`Mesh::leave`]: a lock that is still held then passes on only when its lease is over.
///
/// It is a lease: a holder that reaches no majority of the committee loses it. So race the work against [`Lock::ending`], or
/// let the storage check [`Lock::token`].
///
/// **A lock does not protect a [`Map`](crate::keys::Map).** It can pass on before the holder's write has reached the next
/// holder. Keep such state in [agreed keys](super::AgreedMap), whose `update` needs no lock.
#[derive(Debug)]
#[must_use = "the lock is released when this is dropped"]
pub struct Lock<P: Address = SocketAddr> {
    claim: Claim<P>,
    token: u64,
    mesh: Mesh<P>,
}

/// The member that has a role, from [`Mesh::watch_leader`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Leader {
    /// The name of the member.
    pub name: String,
    /// The id of the member.
    pub id: NodeId,
    /// The fencing token of its term.
    pub token: u64,
}

impl<P: Address> Mesh<P> {
    /// Takes a lock, after all that came earlier. It waits without a time limit. Dropping the future gives up the place.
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
    /// If this member hears of no committee in ten seconds, or the name is longer than 256 bytes. `Busy` if 256 of its
    /// commands wait for the committee.
    pub async fn lock(&self, name: &str) -> Result<Lock<P>> {
        self.obtain(Kind::Lock, name).await
    }

    /// Stands for election to a role, and returns once this member leads. Dropping the result resigns.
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
    /// As [`Mesh::lock`].
    pub async fn elect(&self, role: &str) -> Result<Lock<P>> {
        self.obtain(Kind::Role, role).await
    }

    /// The name of the member that leads a role, as far as this one knows. That is never this member after its lease has ended.
    ///
    /// # Errors
    /// If no member of the committee sends its state in ten seconds.
    pub async fn leader(&self, role: &str) -> Result<Option<String>> {
        let name = Name { kind: Kind::Role, text: role.into() };
        let leader = self
            .committee()
            .read(PATIENCE, |registry, _| Some(registry.locks.get(&name)?.claims.front()?.id.member))
            .await?;
        let leader = leader.flatten().filter(|id| *id != self.id() || self.committee().lease_left().is_some());
        Ok(leader.map(|id| self.shared.name_of(id)))
    }

    /// Reports the leader of a role, and then each change. `None` means that nobody leads. A slow reader skips leaders.
    /// A member that is cut off hears of no change, but for the end of its own lease.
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
        Subscription::new(LeaderWatch { changes: committee.changes(), committee, role, reported: None })
    }

    async fn obtain(&self, kind: Kind, name: &str) -> Result<Lock<P>> {
        let committee = self.committee();
        committee.exists().await?;
        loop {
            let mut claim = committee.claim(Name { kind, text: name.into() }, String::new()).await.map_err(failure)?;
            if let Some(token) = claim.granted().await {
                return Ok(Lock { claim, token, mesh: self.clone() });
            }
        }
    }
}

impl<P: Address> Lock<P> {
    /// The fencing token, which is higher for each later holder.
    pub fn token(&self) -> u64 {
        self.token
    }

    /// Whether the lease still runs.
    pub fn is_held(&self) -> bool {
        self.claim.token().is_some()
    }

    /// Waits until the holder has to stop its work: the lease was not renewed, and only
    /// [`TIME_TO_STOP`](super::TIME_TO_STOP) of it is left. The command of `gossip lock` is stopped at the same time.
    /// Cancel safe.
    pub async fn ending(&mut self) {
        loop {
            let time_to_work = self.mesh.with(|services, _, now| services.time_to_work(now));
            if time_to_work.is_zero() || !self.is_held() {
                return;
            }
            or(self.mesh.shared.runtime.alarm(time_to_work), self.claim.changed()).await;
        }
    }

    /// Waits until the lease is over. That is before anybody else gets the lock, also if the member's runtime is blocked.
    /// Cancel safe.
    pub async fn lost(&mut self) {
        self.claim.ended().await;
    }
}

impl<P: Address> Committee<P> {
    /// The rest of this member's lease, if it has not ended.
    fn lease_left(&self) -> Option<Duration> {
        self.with_client(|client, _, now| client.valid_until().map(|end| end.since(now))).filter(|time| !time.is_zero())
    }
}

struct LeaderWatch<P: Address> {
    committee: Committee<P>,
    changes: Changes,
    role: Name,
    /// The last item, if there was one.
    reported: Option<Option<Leader>>,
}

impl<P: Address> Source for LeaderWatch<P> {
    type Item = Option<Leader>;

    async fn next(&mut self) -> Option<Option<Leader>> {
        self.committee.await_cluster().await.ok()?;
        loop {
            let known = self.committee.known(|registry, members| {
                let lock = registry.locks.get(&self.role)?;
                let id = lock.claims.front()?.id.member;
                Some(Leader { name: Profile::of(members, id).name, id, token: lock.token })
            });
            let leader = known.await.ok()?.flatten();
            let is_me = leader.as_ref().is_some_and(|leader| leader.id == self.committee.0.id);
            let own_lease = self.committee.lease_left().filter(|_| is_me);
            let leader = leader.filter(|_| !is_me || own_lease.is_some());
            if self.reported.as_ref() != Some(&leader) {
                self.reported = Some(leader.clone());
                return Some(leader);
            }
            let lease_over = async {
                match own_lease {
                    Some(time) => self.committee.0.runtime.sleep(time).await,
                    None => std::future::pending().await,
                }
                true
            };
            if !or(self.changes.next(), lease_over).await {
                return None;
            }
        }
    }
}
