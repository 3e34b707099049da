//! Bounds the memory used by large uploads. Task inputs, results and snapshots are each read one at a time.
//!
//! An input or result counts as large based on its `Content-Length`, so this does not cover chunked requests.

use std::sync::Arc;
use std::time::Duration;

use gossip_api::current::Operation;
use hyper::StatusCode;
use tokio::sync::{Mutex, MutexGuard, OwnedMutexGuard};

use super::error::ApiError;
use super::http::request::Body;
use crate::exit::Failure;

/// A request is long above this number of bytes.
const LONG: usize = 1 << 20;
/// Maximum time that a submission waits for its turn.
const QUEUE_TIMEOUT: Duration = Duration::from_secs(40);

/// Results have a separate lock, because an input may be waiting for memory that a result will free.
#[derive(Default)]
pub(super) struct Uploads {
    inputs: Mutex<()>,
    results: Mutex<()>,
    snapshots: Arc<Mutex<()>>,
}

impl Uploads {
    /// Waits until a request may be read. Its turn lasts until the guard is dropped.
    pub(super) async fn admit(
        &self,
        operation: Operation,
        body: &mut Body,
    ) -> Result<Option<MutexGuard<'_, ()>>, ApiError> {
        let turn = match operation {
            _ if body.announced().is_none_or(|len| len <= LONG) => None,
            Operation::SubmitTask | Operation::SubmitTasks => {
                let Ok(turn) = tokio::time::timeout(QUEUE_TIMEOUT, self.inputs.lock()).await else {
                    return Err(busy(
                        "other large inputs are waiting for memory",
                        "try again when some tasks have ended, or raise tasks.max_bytes",
                    ));
                };
                Some(turn)
            }
            Operation::EndTask | Operation::EndTasks | Operation::AddPart => Some(self.results.lock().await),
            _ => None,
        };
        if turn.is_some() {
            body.enable_stall_timeout();
        }
        Ok(turn)
    }

    /// Waits until no other snapshot is in memory.
    pub(super) async fn admit_snapshot(&self) -> Result<OwnedMutexGuard<()>, ApiError> {
        let turn = tokio::time::timeout(QUEUE_TIMEOUT, Arc::clone(&self.snapshots).lock_owned()).await;
        turn.map_err(|_| busy("another snapshot is being saved or restored", "try again when it is done"))
    }
}

/// The refusal of a submission that may be sent again.
pub(super) fn busy(message: impl std::fmt::Display, hint: &str) -> ApiError {
    let failure = Failure::busy(message).hint(format!("nothing was submitted: {hint}"));
    ApiError::from(failure).with_status(StatusCode::SERVICE_UNAVAILABLE)
}
