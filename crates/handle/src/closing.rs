//! The end of a node, and its reason.

use std::fmt;
use std::future::poll_fn;
use std::task::Poll;

use gossip_core::Peer;

use crate::handle::Handle;

/// The reason why a node has closed.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum CloseReason<P> {
    /// It has left the cluster, as the application asked.
    Left,
    /// A node with the same id has replaced it. That one runs at this address.
    Replaced(P),
    /// Its adapter has ended without a goodbye: it was aborted or dropped, or has panicked.
    Stopped,
}

impl<P: fmt::Display> fmt::Display for CloseReason<P> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Left => f.write_str("the node has left the cluster"),
            Self::Replaced(addr) => write!(f, "a node at {addr} has the same id: give each node its own name"),
            Self::Stopped => f.write_str("the node was aborted or dropped"),
        }
    }
}

impl<P: fmt::Debug + fmt::Display> std::error::Error for CloseReason<P> {}

impl<P: Peer> Handle<P> {
    /// Waits until the node [is closed](Handle::is_closed), and returns the reason. Members and keys keep their last
    /// state from then on. Cancel safe.
    pub async fn closed(&self) -> CloseReason<P> {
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
}
