//! The agent's own inbox: messages of `gossip send`, kept until somebody reads them.

use std::net::SocketAddr;
use std::sync::Arc;

use gossip_handle::{Handle, Inbox};
use tokio::sync::{Mutex, OwnedMutexGuard};

/// Port of the direct messages that `gossip send` sends.
pub(super) const PORT: u8 = gossip_core::reserved::port::MESSAGES;
/// Maximum number of messages that wait for a reader. Senders are refused beyond it: the inbox is full.
const CAPACITY: usize = 1024;

/// The inbox, which has one reader at a time.
#[derive(Clone)]
pub(super) struct Mail(Arc<Mutex<Option<Inbox>>>);

/// Exclusive access to the inbox, until this is dropped.
pub(super) struct Reader(OwnedMutexGuard<Option<Inbox>>);

impl Mail {
    pub(super) fn new(handle: &Handle<SocketAddr>) -> Self {
        Self(Arc::new(Mutex::new(handle.inbox(PORT, CAPACITY))))
    }

    /// Gives the inbox to a reader, or returns `None` while another one has it.
    pub(super) fn read(&self) -> Option<Reader> {
        Arc::clone(&self.0).try_lock_owned().ok().map(Reader)
    }
}

impl Reader {
    /// Waits for the next message. `None` means that the node has ended. Cancel safe.
    pub(super) async fn next(&mut self) -> Option<gossip_core::direct::Direct> {
        match self.0.as_mut() {
            Some(inbox) => inbox.recv().await,
            None => None,
        }
    }
}
