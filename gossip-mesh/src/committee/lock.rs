//! Locks and elections.

use std::net::SocketAddr;

use futures_lite::future::or;
use gossip_committee::registry::{Kind, Name};
use gossip_committee_handle::Claim;

use super::{PATIENCE, failure};
use crate::error::Result;
use crate::mesh::Mesh;
use crate::transport::Address;

/// A lock or a role that this member holds. Dropping it gives it to the next one that waits.
///
/// It is a lease: a holder that reaches no majority of the committee loses it. So race the work against [`Lock::ending`], or
/// let the storage check [`Lock::token`].
#[derive(Debug)]
#[must_use = "the lock is released when this is dropped"]
pub struct Lock<P: Address = SocketAddr> {
    claim: Claim<P>,
    token: u64,
    mesh: Mesh<P>,
}

impl<P: Address> Mesh<P> {
    /// Takes a lock, after all that came earlier. It waits without a time limit. Dropping the future gives up the place.
    ///
    /// # Errors
    /// If this member hears of no committee in ten seconds, or the name is longer than 256 bytes.
    pub async fn lock(&self, name: &str) -> Result<Lock<P>> {
        self.obtain(Kind::Lock, name).await
    }

    /// Stands for election to a role, and returns once this member leads. Dropping the result resigns.
    ///
    /// # Errors
    /// As [`Mesh::lock`].
    pub async fn elect(&self, role: &str) -> Result<Lock<P>> {
        self.obtain(Kind::Role, role).await
    }

    /// The name of the member that leads a role, as far as this one knows.
    ///
    /// # Errors
    /// If no member of the committee sends its state in ten seconds.
    pub async fn leader(&self, role: &str) -> Result<Option<String>> {
        let name = Name { kind: Kind::Role, text: role.into() };
        let leader = self
            .committee()
            .read(PATIENCE, |registry, _| Some(registry.locks.get(&name)?.claims.front()?.id.member))
            .await?;
        Ok(leader.flatten().map(|id| self.shared.name_of(id)))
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
            or(self.mesh.sleep(time_to_work), self.claim.changed()).await;
        }
    }

    /// Waits until the lease is over. That is before anybody else gets the lock. Cancel safe.
    pub async fn lost(&mut self) {
        self.claim.ended().await;
    }
}
