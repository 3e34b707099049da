//! Assigns each request body to a memory budget.
//!
//! A request holds its reservation while it waits for the node, so requests that can unblock each other must not share
//! a budget. For example, a task input may be waiting for memory that a result will free.

use std::sync::Arc;
use std::time::Duration;

use gossip_api::current::Operation;
use hyper::StatusCode;
use tokio::sync::{Mutex, OwnedMutexGuard};

use super::error::ApiError;
use super::http::budget::{Budget, Reservation, SMALL};
use super::http::request::Body;
use crate::exit::Failure;

/// Bodies up to this length have budgets of their own, so that they do not queue behind much larger ones.
const MEDIUM: usize = 1 << 20;
const MEDIUM_CAPACITY: usize = 32 << 20;
const LARGE_CAPACITY: usize = 64 << 20;
/// Maximum time that a large task input or a snapshot waits for its turn.
const QUEUE_TIMEOUT: Duration = Duration::from_secs(40);

#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Inputs,
    Results,
    Messages,
    Other,
}

impl Kind {
    fn of(operation: Operation) -> Self {
        match operation {
            Operation::SubmitTask | Operation::SubmitTasks => Self::Inputs,
            Operation::EndTask | Operation::EndTasks | Operation::AddPart => Self::Results,
            Operation::Publish | Operation::PublishRaw | Operation::PublishMany => Self::Messages,
            _ => Self::Other,
        }
    }
}

pub(super) struct Uploads {
    /// The arrays are indexed by [`Kind`].
    medium: [Arc<Budget>; 4],
    large: [Arc<Budget>; 4],
    /// For bodies of unknown length.
    chunked: [Arc<Budget>; 4],
    snapshots: Arc<Mutex<()>>,
}

impl Default for Uploads {
    fn default() -> Self {
        // Large inputs and results go one at a time, because the task queue finds memory for one at a time. Chunked
        // ones may be much smaller, so they run concurrently.
        let large = [0, 0, LARGE_CAPACITY, LARGE_CAPACITY].map(Budget::new);
        let [_, _, messages, other] = large.clone();
        let chunked = [Budget::new(MEDIUM_CAPACITY), Budget::new(MEDIUM_CAPACITY), messages, other];
        Self { medium: [MEDIUM_CAPACITY; 4].map(Budget::new), large, chunked, snapshots: Arc::default() }
    }
}

impl Uploads {
    /// Returns the reservation that [`Body::read`] extends as the body arrives, or `None` if the body needs none.
    pub(super) async fn admit(&self, operation: Operation, body: &mut Body) -> Result<Option<Reservation>, ApiError> {
        let kind = Kind::of(operation);
        let (budgets, len) = match body.announced() {
            // The TCP ports need no budget, because they accept few connections and no large bodies.
            _ if body.max() <= MEDIUM => return Ok(None),
            Some(..=SMALL) => return Ok(None),
            Some(len) if len <= MEDIUM => (&self.medium, len),
            Some(len) => (&self.large, len),
            None => (&self.chunked, 0),
        };

        let mut reservation = budgets[kind as usize].reservation();
        if kind == Kind::Inputs && len > MEDIUM {
            tokio::time::timeout(QUEUE_TIMEOUT, reservation.grow_to(len)).await.map_err(|_| {
                busy(
                    "other large inputs are waiting for memory",
                    "try again when some tasks have finished, or raise tasks.max_bytes",
                )
            })?;
        }
        Ok(Some(reservation))
    }

    /// Waits until no other snapshot is in memory.
    pub(super) async fn admit_snapshot(&self) -> Result<OwnedMutexGuard<()>, ApiError> {
        let turn = tokio::time::timeout(QUEUE_TIMEOUT, Arc::clone(&self.snapshots).lock_owned()).await;
        turn.map_err(|_| busy("another snapshot is being saved or restored", "try again when that has finished"))
    }
}

/// Whether the handler holds the request's data while it waits, and so needs the reservation. The other handlers pass
/// their data on immediately, and must not block the budget while they wait for the cluster or for their client.
pub(super) fn holds_data(operation: Operation) -> bool {
    Kind::of(operation) != Kind::Other || operation == Operation::ImportKeys
}

/// The refusal of a submission that may be sent again.
pub(super) fn busy(message: impl std::fmt::Display, hint: &str) -> ApiError {
    let failure = Failure::busy(message).hint(format!("nothing was submitted: {hint}"));
    ApiError::from(failure).with_status(StatusCode::SERVICE_UNAVAILABLE)
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;

    use hyper::server::conn::http1;
    use hyper::service::service_fn;
    use hyper::{Request, Response};
    use hyper_util::rt::TokioIo;
    use tokio::io::{AsyncWriteExt as _, duplex};
    use tokio::sync::mpsc;
    use tokio::task::JoinHandle;
    use tokio::time::sleep;

    use super::*;

    const LARGE: usize = 3 << 20;
    const MINUTE: Duration = Duration::from_secs(60);

    /// How a client sends its body.
    #[derive(Clone, Copy)]
    enum Upload {
        Whole(usize),
        Chunked(usize),
        /// Pauses before the last byte.
        Paused(usize, Duration),
    }

    /// The reservation of a body that has arrived, or the status of the error.
    type Outcome = Result<Option<Reservation>, StatusCode>;

    /// Budgets that admit one body at a time.
    fn exhausted() -> Arc<Uploads> {
        let [medium, large, chunked] = [(); 3].map(|()| [0; 4].map(Budget::new));
        Arc::new(Uploads { medium, large, chunked, snapshots: Arc::default() })
    }

    async fn body_of(upload: Upload) -> (Body, usize) {
        let (len, framing, pause, end) = match upload {
            Upload::Whole(len) => (len, format!("content-length: {len}\r\n\r\n"), Duration::ZERO, ""),
            Upload::Paused(len, pause) => (len, format!("content-length: {len}\r\n\r\n"), pause, ""),
            Upload::Chunked(len) => {
                (len, format!("transfer-encoding: chunked\r\n\r\n{len:x}\r\n"), Duration::ZERO, "\r\n0\r\n\r\n")
            }
        };
        let (mut client, server) = duplex(64 << 10);
        tokio::spawn(async move {
            _ = client.write_all(format!("POST / HTTP/1.1\r\n{framing}{}", "x".repeat(len - 1)).as_bytes()).await;
            sleep(pause).await;
            _ = client.write_all(format!("x{end}").as_bytes()).await;
            std::future::pending::<()>().await;
        });

        let (sender, mut bodies) = mpsc::unbounded_channel();
        let service = service_fn(move |request: Request<_>| {
            _ = sender.send(request.into_body());
            std::future::pending::<Result<Response<String>, Infallible>>()
        });
        tokio::spawn(http1::Builder::new().serve_connection(TokioIo::new(server), service));
        (Body::new(bodies.recv().await.unwrap(), 80 << 20, &Arc::default()), len)
    }

    /// Starts an upload, and gives it a second to make progress.
    async fn start(uploads: &Arc<Uploads>, operation: Operation, upload: Upload) -> JoinHandle<Outcome> {
        let uploads = Arc::clone(uploads);
        let reading = tokio::spawn(async move {
            let (mut body, len) = body_of(upload).await;
            let mut reservation = uploads.admit(operation, &mut body).await.map_err(|error| error.status)?;
            let bytes = body.read(reservation.as_mut(), |_| None).await.map_err(|error| error.status)?;
            assert_eq!(bytes.len(), len);
            Ok(reservation)
        });
        sleep(Duration::from_secs(1)).await;
        reading
    }

    /// Uploads a body that must not have to wait.
    async fn finish(uploads: &Arc<Uploads>, operation: Operation, upload: Upload) -> Option<Reservation> {
        let reading = start(uploads, operation, upload).await;
        assert!(reading.is_finished(), "{operation:?} is waiting");
        reading.await.unwrap().unwrap()
    }

    #[tokio::test(start_paused = true)]
    async fn a_queued_body_does_not_time_out() {
        for upload in [Upload::Whole(MEDIUM), Upload::Whole(LARGE), Upload::Chunked(LARGE)] {
            let uploads = exhausted();
            let first = finish(&uploads, Operation::Publish, upload).await;
            let second = start(&uploads, Operation::Publish, upload).await;
            sleep(10 * MINUTE).await;
            assert!(!second.is_finished());
            drop(first);
            assert!(second.await.unwrap().is_ok());
        }
    }

    #[tokio::test(start_paused = true)]
    async fn bodies_wait_neither_for_other_kinds_nor_for_much_larger_ones() {
        let uploads = exhausted();
        let mut held = Vec::new();
        for operation in [Operation::SubmitTask, Operation::Publish, Operation::ImportKeys, Operation::EndTask] {
            let large = [Upload::Whole(LARGE), Upload::Chunked(LARGE), Upload::Whole(MEDIUM)];
            for upload in large.into_iter().chain([Upload::Whole(SMALL), Upload::Chunked(SMALL)]) {
                held.push(finish(&uploads, operation, upload).await);
            }
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_stalled_body_fails_only_if_it_blocks_another() {
        let uploads = exhausted();
        let stalling = Upload::Paused(LARGE, MINUTE / 4 * 3);
        assert!(start(&uploads, Operation::ImportKeys, stalling).await.await.unwrap().is_ok());

        let stalled = start(&uploads, Operation::ImportKeys, stalling).await;
        let blocked = start(&uploads, Operation::ImportKeys, Upload::Whole(LARGE)).await;
        assert_eq!(stalled.await.unwrap().err(), Some(StatusCode::SERVICE_UNAVAILABLE));
        assert!(blocked.await.unwrap().is_ok());
    }

    #[tokio::test(start_paused = true)]
    async fn a_body_that_never_arrives_still_times_out() {
        let endless = start(&exhausted(), Operation::Publish, Upload::Paused(LARGE, 10 * MINUTE)).await;
        assert_eq!(endless.await.unwrap().err(), Some(StatusCode::BAD_REQUEST));
    }
}
