//! Waiting for the acknowledgements of a write, and comparing replicas.

use std::sync::Arc;
use std::time::Duration;

use gossip_core::kv::{Diff, KvError, Version};
use gossip_core::{Event, NodeId, Peer};

use crate::awaited::Awaited;
use crate::events::Events;
use crate::handle::{Handle, OUTCOMES};

/// # Acknowledged writes and replica comparison
impl<P: Peer> Handle<P> {
    /// Waits for the acknowledgements of a write. Call [`KvMut::await_acks`](gossip_core::kv::KvMut::await_acks) first
    /// within [`Handle::with`], ideally in the same closure as the write.
    ///
    /// ```
    /// use gossip_core::kv::{KvError, Quorum, Scope};
    /// # async fn example(cluster: gossip_handle::Handle<u64>) -> Result<(), KvError> {
    ///
    /// let version = cluster.with(|node, now| {
    ///     let mut kv = node.kv_mut(now);
    ///     // In a minority, fail before anything is written.
    ///     kv.check_await(Quorum::Majority)?;
    ///     let version = kv.set(Scope::Shared, b"color", b"blue")?;
    ///     kv.await_acks(version, Quorum::Majority)?;
    ///     Ok::<_, KvError>(version)
    /// })?;
    /// let is_replicated = cluster.awaited(version).enough().await;
    /// # Ok(()) }
    /// ```
    ///
    /// This is unrelated to `Mesh::awaited` in `gossip-mesh`, which lists conditions for readiness.
    pub fn awaited(&self, version: Version) -> Awaited<P> {
        let events = self.run(|state, _| {
            let wants = |event: &Event<P>| matches!(event, Event::Acknowledged(_) | Event::Left);
            Events::new(state.hub.subscribe(OUTCOMES, wants))
        });
        Awaited::new(self.clone(), version, events)
    }

    /// Compares the map with that of another live member, as [`KvMut::diff`](gossip_core::kv::KvMut::diff) does, and
    /// waits for the result. If this future is dropped, the comparison continues.
    ///
    /// # Errors
    /// Returns an error if the comparison is rejected, or the node stops first.
    pub async fn diff(&self, with: NodeId, within: Duration) -> Result<Arc<Diff>, KvError> {
        self.call_within(within, self.compare(with, within)).await.unwrap_or(Err(KvError::Leaving))
    }

    async fn compare(&self, with: NodeId, within: Duration) -> Result<Arc<Diff>, KvError> {
        let (id, mut events) = self.run(|state, now| {
            state.writable(KvError::Leaving)?;
            let wants = |event: &Event<P>| matches!(event, Event::Compared(_) | Event::Left);
            let queue = state.hub.subscribe(OUTCOMES, wants);
            let id = state.node.diff(now, with, within)?;
            Ok((id, Events::new(queue)))
        })?;
        while let Some(event) = events.recv().await {
            match event {
                Event::Compared(diff) if diff.id == id => return Ok(diff),
                Event::Left => break,
                _ => {}
            }
        }
        Err(KvError::Leaving)
    }
}
