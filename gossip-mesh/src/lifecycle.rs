//! The start and the end of a member.

use std::time::Duration;

use gossip_core::{Instant, Node};
use gossip_member::Services;
pub use gossip_member::{Awaited, Owed, Phase};

use crate::error::{Error, ErrorKind, Result};
use crate::lock;
use crate::mesh::{Mesh, Phase as Progress};
use crate::transport::Address;

impl<P: Address> Mesh<P> {
    /// The phase of this member.
    pub fn phase(&self) -> Phase {
        self.with(|services, _, _| services.phase())
    }

    /// The things that this member needs before it is ready. Empty in all later phases.
    pub fn awaited(&self) -> Vec<Awaited> {
        self.with(|services, node, _| services.awaited(node))
    }

    /// Waits until the member has met a contact, has the cluster's keys and the committee's state, and votes if it has a
    /// seat. Until then a key or a leader that it lacks may exist. A member without another contact may be ready alone.
    ///
    /// It waits for as long as no contact answers. [`Mesh::problems`] and the log say why.
    ///
    /// ```no_run
    /// # async fn example() -> gossip_mesh::Result<()> {
    /// let mesh = gossip_mesh::Mesh::builder("web-2").bind("0.0.0.0").join(["web-1"]).start().await?;
    /// mesh.ready().await?;
    /// // Serve here, until the process is told to stop.
    /// for owed in mesh.drain().await {
    ///     eprintln!("not handed over: {owed}");
    /// }
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// If the member is draining or has stopped. [`ErrorKind::Invalid`] if its invite was refused.
    pub async fn ready(&self) -> Result<()> {
        self.shared.reached(Progress::Running).await;
        if *self.shared.phase.borrow() == Progress::Running {
            return Ok(());
        }
        let refusal = lock(&self.shared.fault).clone().filter(|fault| fault.kind == ErrorKind::Invalid);
        Err(refusal.unwrap_or_else(Error::stopped))
    }

    /// Changes the [drain time](crate::Builder::drain_time). Call it before [`Mesh::drain`].
    pub fn set_drain_time(&self, time: Duration) {
        self.with(|services, _, _| services.set_drain_time(time));
    }

    /// Stops the member in good order, and returns what it could not hand over. It takes no new work, finishes running
    /// tasks and requests, hands its tasks, seat, writes and messages over, says goodbye, and makes the last writes.
    ///
    /// That takes 20 s at most, or 15 s more than a longer [drain time](crate::Builder::drain_time). Add
    /// `membership.leave_timeout` and the time of the disk. The member goes on leaving if this future is dropped.
    pub async fn drain(&self) -> Vec<Owed> {
        self.drain_by(Services::leave).await
    }

    /// As [`Mesh::drain`], for a member that will not return. It gives its seat in the committee up, even if it has a data
    /// directory. The directory itself stays.
    pub async fn leave_for_good(&self) -> Vec<Owed> {
        self.drain_by(Services::leave_for_good).await
    }

    async fn drain_by(&self, begin: fn(&mut Services<P>, &mut Node<P>, Instant)) -> Vec<Owed> {
        if self.shared.advance_phase(Progress::Leaving) {
            #[cfg(feature = "tasks")]
            lock(&self.shared.tasks).close();
            self.with(begin);
            let mesh = self.clone();
            self.shared.runtime.spawn(Box::pin(async move {
                mesh.shared.reached(Progress::HandedOver).await;
                mesh.link.leave().await;
            }));
        }
        self.shared.reached(Progress::Ended).await;
        self.link.leave().await;
        lock(&self.shared.owed).clone()
    }

    /// As [`Mesh::drain`]. Only the log tells what was not handed over.
    pub async fn leave(&self) {
        self.drain().await;
    }

    /// Waits until the member has ended and its data directory is free.
    ///
    /// # Errors
    /// If it has not left by [`Mesh::leave`], most of all [`Namesake`](crate::ErrorKind::Namesake).
    pub async fn stopped(&self) -> Result<()> {
        self.shared.reached(Progress::Ended).await;
        lock(&self.shared.fault).clone().map_or(Ok(()), Err)
    }
}
