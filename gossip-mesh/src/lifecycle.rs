//! Member readiness and shutdown.

use std::time::Duration;

use gossip_core::{Instant, Node};
use gossip_handle::internal::HandleExt as _;
use gossip_member::Services;
pub use gossip_member::{Awaited, Phase, UnfinishedWork};
use tokio::sync::oneshot;

use crate::error::{ErrorKind, Result};
use crate::internal::MeshExt as _;
use crate::lock;
use crate::mesh::{Mesh, Phase as Progress};
use crate::transport::Address;

/// The longest time that a drain takes in addition to its drain time.
const DRAIN_OVERHEAD: Duration = Duration::from_secs(15);
/// A shorter drain time does not lower the time limit of a drain.
const MIN_DRAIN_TIME: Duration = Duration::from_secs(5);
/// Time within which a runtime must run a task to count as running.
const STALL_TIMEOUT: Duration = Duration::from_millis(500);

/// # Readiness and shutdown
impl<P: Address> Mesh<P> {
    /// Waits until the member has reached a contact, has synchronised the cluster's keys and the committee's state, and
    /// is voting if it has a seat. Until then, local reads may miss an existing key or leader. A member with no contact
    /// other than itself may become ready alone.
    ///
    /// Waits indefinitely if no contact responds. [`Mesh::problems`] and the log report the reason.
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
    /// Returns an error if the member is draining or has stopped. Returns [`ErrorKind::Invalid`] if its invite was
    /// rejected.
    pub async fn ready(&self) -> Result<()> {
        self.shared.runtime.cooperate().await;
        self.shared.reached(Progress::Running).await;
        if *self.shared.phase.borrow() == Progress::Running {
            return Ok(());
        }
        let refusal = lock(&self.shared.fault).clone().filter(|fault| fault.kind == ErrorKind::Invalid);
        Err(refusal.unwrap_or_else(|| self.shared.runtime.stopped_error()))
    }

    /// Like [`Mesh::drain`], but only logs what could not be handed off.
    pub async fn leave(&self) {
        self.drain().await;
    }

    /// Shuts the member down gracefully and returns whatever it could not hand off. The member stops accepting work,
    /// finishes running tasks and requests, hands off its tasks, committee seat, writes and messages, announces its
    /// departure, and flushes its final writes.
    ///
    /// Once no task or request is running, writes and published messages fail with [`ErrorKind::Stopped`]. While any
    /// earlier ones are unconfirmed, the member retries for up to 10 s.
    ///
    /// Draining takes at most 20 s, or the [drain time](crate::Builder::drain_time) plus 15 s if that is longer, not
    /// counting `membership.leave_timeout` and disk I/O. Shutdown continues if this future is dropped. If nothing drives
    /// the member's runtime or swarm any more, the call returns after that time without a hand-off.
    pub async fn drain(&self) -> Vec<UnfinishedWork> {
        self.drain_by(Services::leave).await
    }

    /// Like [`Mesh::drain`], but decommissions the member permanently. It gives up its committee seat even if it has a
    /// data directory. The directory is not deleted.
    pub async fn leave_for_good(&self) -> Vec<UnfinishedWork> {
        self.drain_by(Services::leave_for_good).await
    }

    /// Changes the [drain time](crate::Builder::drain_time). Call it before [`Mesh::drain`].
    pub fn set_drain_time(&self, time: Duration) {
        self.with(|services, _, _| services.set_drain_time(time));
    }

    /// Waits until the member has stopped and released its data directory.
    ///
    /// # Errors
    /// Returns an error if the member stopped for a reason other than [`Mesh::leave`], most notably a name conflict:
    /// [`Namesake`](crate::ErrorKind::Namesake).
    pub async fn stopped(&self) -> Result<()> {
        self.shared.runtime.cooperate().await;
        self.shared.reached(Progress::Ended).await;
        self.shared.await_orphaned_writes().await;
        lock(&self.shared.fault).clone().map_or(Ok(()), Err)
    }

    /// Returns the lifecycle phase of this member.
    pub fn phase(&self) -> Phase {
        self.with(|services, _, _| services.phase())
    }

    /// Returns what this member is still waiting for before it becomes ready. The list is empty in all later phases.
    ///
    /// This is unrelated to [`Handle::awaited`](crate::Handle::awaited), which waits for acknowledgements of a write.
    pub fn awaited(&self) -> Vec<Awaited> {
        self.with(|services, node, _| services.awaited(node))
    }

    async fn drain_by(&self, begin: fn(&mut Services<P>, &mut Node<P>, Instant)) -> Vec<UnfinishedWork> {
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

        let (drain_time, leave_timeout) =
            self.with(|services, node, _| (services.drain_time(), node.config().membership.leave_timeout));
        let runtime = &self.shared.runtime;
        runtime.cooperate().await;
        let limit = drain_time.max(MIN_DRAIN_TIME).saturating_add(DRAIN_OVERHEAD);
        if runtime.unless_stalled(limit, self.shared.reached(Progress::Ended)).await.is_none() {
            self.stop_stalled(leave_timeout).await;
        } else {
            self.link.leave().await;
        }
        self.shared.await_orphaned_writes().await;
        lock(&self.shared.owed).clone()
    }

    /// Stops a member whose node does not run.
    async fn stop_stalled(&self, leave_timeout: Duration) {
        warn!("the member cannot leave gracefully, because nothing drives its runtime or swarm");
        let runtime = &self.shared.runtime;
        // The UDP transport notices the stall itself. The margin lets it close its sockets first.
        runtime.timeout(leave_timeout + 2 * STALL_TIMEOUT, self.link.leave()).await;
        self.handle().force_close();

        let (ran_tx, ran_rx) = oneshot::channel();
        runtime.spawn(Box::pin(async { _ = ran_tx.send(()) }));
        match runtime.timeout(STALL_TIMEOUT, ran_rx).await {
            // The member's tasks still run, so they can finish the last writes.
            Some(_) => self.shared.reached(Progress::Ended).await,
            None => self.shared.end(),
        }
    }
}
