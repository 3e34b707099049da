//! A lock that stays held between the calls of an MCP client.

use gossip_api::current::ClaimLine;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::Instant;

use super::claim::{Claim, now};
use crate::client::reply::Reply;

/// A lock that is held until this is dropped.
pub(in crate::client) struct HeldLock {
    token: u64,
    valid: watch::Receiver<Instant>,
    reader: JoinHandle<()>,
}

impl HeldLock {
    /// Reads the renewals of a granted claim in the background.
    pub(in crate::client) fn new(mut claim: Claim, token: u64, valid: Instant) -> Self {
        let (renewed, valid) = watch::channel(valid);
        let reader = crate::task::spawn(async move {
            while let Ok(Some(Reply { typed: ClaimLine::Granted { valid_ms, .. }, .. })) = claim.next().await {
                renewed.send_replace(claim.valid_until(valid_ms));
            }
        });
        Self { token, valid, reader }
    }

    /// The fencing token, while the lease runs.
    pub(in crate::client) fn token(&self) -> Option<u64> {
        (!self.reader.is_finished() && *self.valid.borrow() > now()).then_some(self.token)
    }
}

impl Drop for HeldLock {
    fn drop(&mut self) {
        self.reader.abort();
    }
}
