//! [`Handle`], and the helpers that its methods share. The methods are in one module for each task.

use std::sync::Arc;
use std::time::Duration;

use gossip_core::{Instant, Peer};

use crate::coop::Coop;
use crate::lifecycle::JoinFailure;
use crate::shared::{Shared, State};

/// Capacity of the queues that deliver command results. It exceeds the number that can be pending at once.
pub(crate) const OUTCOMES: usize = 64;

/// The application's handle to a running node. It is cheap to clone. All clones refer to the same node.
///
/// Calls lock the node for microseconds. Only async methods wait. The node runs as long as its adapter. After that, it
/// [is closed](Handle::is_closed): it can still be read, but rejects writes as if it were leaving.
///
/// # Main methods
///
/// | Method | Purpose |
/// |---|---|
/// | [`set_contacts`](Self::set_contacts) | Sets the seed nodes through which to join the cluster. |
/// | [`ready`](Self::ready) | Waits until the cluster's members and keys have been synchronised. |
/// | [`watch_members`](Self::watch_members) | Lists the live members, and then reports changes. |
/// | [`set`](Self::set) | Writes a key. |
/// | [`get`](Self::get) | Reads a key from the local replica. |
/// | [`watch_keys`](Self::watch_keys) | Lists the keys with a prefix, and then reports changes. |
/// | [`publish_waiting`](Self::publish_waiting) | Broadcasts a message, with backpressure. |
/// | [`topic`](Self::topic) | Receives the messages of one topic. |
/// | [`flush`](Self::flush) | Waits until other members have this node's writes and messages. |
/// | [`leave`](Self::leave) | Leaves the cluster gracefully. `UdpNode::shutdown` calls it for you. |
///
/// The methods below are grouped by task.
#[derive(Debug)]
pub struct Handle<P: Peer> {
    shared: Arc<Shared<P>>,
}

impl<P: Peer> Clone for Handle<P> {
    fn clone(&self) -> Self {
        Self { shared: Arc::clone(&self.shared) }
    }
}

impl<P: Peer> Handle<P> {
    pub(crate) fn new(shared: Arc<Shared<P>>) -> Self {
        Self { shared }
    }

    /// Awaits a call that the node ends after `timeout`. Returns `None` if it cannot, because its executor has stopped.
    pub(crate) async fn call_within<T>(&self, timeout: Duration, call: impl Future<Output = T>) -> Option<T> {
        self.coop().cooperate().await;
        let output = self.coop().unless_stalled(timeout, call).await;
        if output.is_none() {
            crate::logging::emit(|| tracing::warn!("a call has timed out: {}", JoinFailure::Stalled));
        }
        output
    }

    /// Returns the node's cooperative scheduler. An adapter or layer that has async calls of its own awaits
    /// [`Coop::cooperate`] in them, so that a loop of such calls cannot starve the node.
    pub fn coop(&self) -> &Coop {
        &self.shared.coop
    }

    pub(crate) fn shared(&self) -> &Shared<P> {
        &self.shared
    }

    pub(crate) fn run<R>(&self, f: impl FnOnce(&mut State<P>, Instant) -> R) -> R {
        let result = self.shared.run(f);
        self.shared.coop.wake_driver();
        result
    }
}

impl<P: Peer> State<P> {
    pub(crate) fn has_ended(&self) -> bool {
        self.left || self.closed
    }

    /// Rejects writes on a closed node, because they could not be replicated.
    pub(crate) fn writable<E>(&self, refusal: E) -> Result<(), E> {
        if self.closed { Err(refusal) } else { Ok(()) }
    }
}
