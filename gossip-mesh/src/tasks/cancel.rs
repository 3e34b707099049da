//! Cancels a task, and waits for the outcome.

use gossip_member::CancelError;
use gossip_tasks::TaskId;
use tokio::sync::oneshot;

use super::{Queue, Submitted};
use crate::disk::advice;
use crate::error::{Error, ErrorKind, Result};
use crate::internal::tasks::MeshTasksExt as _;
use crate::lock;
use crate::transport::Address;

impl<P: Address> Queue<P> {
    /// Like [`Submitted::cancel_and_wait`], for any task.
    ///
    /// # Errors
    /// Returns the same errors as that method.
    pub async fn cancel(&self, id: TaskId) -> Result<()> {
        let (to, outcome) = oneshot::channel();
        {
            let mut clients = lock(&self.0.tasks);
            if self.0.is_closed() {
                return Err(self.0.runtime.stopped_error());
            }
            let cancellers = clients.cancellers.entry(id).or_default();
            cancellers.retain(|canceller| !canceller.is_closed());
            cancellers.push(to);
            self.0.services.with(|services, node, now| services.cancel_task(node, now, id));
        }
        outcome.await.map_err(|_| self.0.runtime.explain(Error::interrupted()))?.map_err(|error| match error {
            CancelError::NotSaved(reason) => {
                Error::new(ErrorKind::Disk, format!("the cancellation of the task {id} is not on this disk: {reason}"))
                    .hint(format!("{}; until then, a restart may bring the task back", advice(&reason)))
            }
            _ => {
                Error::new(ErrorKind::Timeout, format!("the owner of the task {id} has not confirmed the cancellation"))
                    .hint("it may still run, so cancel it again")
            }
        })
    }
}

impl<P: Address> Submitted<P> {
    /// Cancels the task, and waits until its owner has ended it and this member has persisted the outcome. The task may
    /// already have finished with a different outcome: check [`Submitted::result`].
    ///
    /// # Errors
    /// Returns [`ErrorKind::Disk`] if the disk rejects the write, and [`ErrorKind::Timeout`] if the owner does not
    /// respond within 20 s.
    pub async fn cancel_and_wait(&self) -> Result<()> {
        self.mesh.task_queue().cancel(self.locate().await?).await
    }
}
