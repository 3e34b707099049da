//! Waiting for a node to close, and the reason why it did.

use std::fmt;
use std::future::poll_fn;
use std::task::Poll;

use gossip_core::Peer;

use crate::handle::Handle;

/// The reason why a node has closed.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum CloseReason<P> {
    /// The node left the cluster at the application's request.
    Left,
    /// The node was replaced by another node with the same id, running at this address.
    Replaced(P),
    /// The adapter stopped without leaving the cluster, because it was aborted, was dropped or panicked, or because its
    /// runtime has shut down.
    Stopped,
}

impl<P: fmt::Display> fmt::Display for CloseReason<P> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Left => f.write_str("the node has left the cluster"),
            Self::Replaced(addr) => write!(f, "a node at {addr} has the same id: give each node its own name"),
            Self::Stopped => f.write_str("the node was aborted or dropped, or its runtime has shut down"),
        }
    }
}

impl<P: fmt::Debug + fmt::Display> std::error::Error for CloseReason<P> {}

/// # Detecting shutdown
impl<P: Peer> Handle<P> {
    /// Waits until the node [is closed](Handle::is_closed), and returns the reason. Members and keys keep their last
    /// state from then on. This method is cancel safe.
    pub async fn closed(&self) -> CloseReason<P> {
        self.coop().cooperate().await;
        let waker = self.shared().run(|state, _| state.watchers.progress.add());
        poll_fn(|cx| {
            waker.register(cx.waker());
            self.shared().read(|state| match &state.replaced_by {
                _ if !state.closed => Poll::Pending,
                Some(addr) => Poll::Ready(CloseReason::Replaced(addr.clone())),
                None if state.left => Poll::Ready(CloseReason::Left),
                None => Poll::Ready(CloseReason::Stopped),
            })
        })
        .await
    }

    /// Returns whether the adapter has stopped. Nothing is sent or received any more.
    pub fn is_closed(&self) -> bool {
        self.shared().read(|state| state.closed)
    }
}
