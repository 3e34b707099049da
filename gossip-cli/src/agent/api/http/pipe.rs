//! The queue between a handler and its connection. Every response that is not sent as a whole passes through one, which
//! limits the memory that a slow client can hold.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::task::{Context, Poll};

use hyper::body::Bytes;
use tokio::sync::{Semaphore, mpsc};

use super::backlog::Backlog;

/// Number of queued bytes at which the sender has to wait.
const MAX_QUEUED_BYTES: usize = 256 << 10;
/// Number of bytes that a sender may produce before it waits for another turn.
const BYTES_PER_TURN: usize = 64 << 10;

/// Senders of large responses queue here instead of in the runtime, where they would delay probes and lease renewals.
static TURNS: Semaphore = Semaphore::const_new(2);

pub(crate) struct Sender {
    chunks: mpsc::Sender<Bytes>,
    backlog: Arc<Backlog>,
    sent_in_turn: AtomicUsize,
}

pub(crate) struct Receiver {
    chunks: mpsc::Receiver<Bytes>,
    backlog: Arc<Backlog>,
}

/// Creates a queue of at most `max_chunks` chunks.
pub(crate) fn pipe(max_chunks: usize) -> (Sender, Receiver) {
    let (sender, receiver) = mpsc::channel(max_chunks);
    let backlog = Arc::new(Backlog::new(MAX_QUEUED_BYTES));
    (
        Sender { chunks: sender, backlog: Arc::clone(&backlog), sent_in_turn: AtomicUsize::new(0) },
        Receiver { chunks: receiver, backlog },
    )
}

impl Sender {
    /// Waits for room, and returns a function that queues a chunk. `None` means that the client has disconnected.
    /// Cancel safe.
    pub(crate) async fn reserve(&self) -> Option<impl FnOnce(Bytes)> {
        if self.backlog.is_full() {
            tokio::select! {
                () = self.backlog.room() => {}
                () = self.closed() => return None,
            }
        }
        let place = self.chunks.reserve().await.ok()?;
        Some(move |chunk: Bytes| {
            self.backlog.add(chunk.len());
            self.sent_in_turn.fetch_add(chunk.len(), Relaxed);
            place.send(chunk);
        })
    }

    /// Waits for room, and queues a chunk. Returns false if the client has disconnected.
    pub(crate) async fn send(&self, chunk: Bytes) -> bool {
        let is_sent = self.reserve().await.map(|send| send(chunk)).is_some();
        self.take_turn().await;
        is_sent
    }

    /// Lets other tasks run if this sender has used up its turn. Callers of [`Self::reserve`] that produce large chunks
    /// must call it after each one.
    pub(crate) async fn take_turn(&self) {
        if self.sent_in_turn.load(Relaxed) >= BYTES_PER_TURN {
            self.sent_in_turn.store(0, Relaxed);
            let _turn = TURNS.acquire().await;
            tokio::task::yield_now().await;
        }
    }

    /// Waits until the client has disconnected.
    pub(crate) async fn closed(&self) {
        self.chunks.closed().await;
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.chunks.is_closed()
    }
}

impl Receiver {
    pub(crate) fn poll_recv(&mut self, cx: &mut Context<'_>) -> Poll<Option<Bytes>> {
        self.chunks.poll_recv(cx).map(|chunk| chunk.inspect(|chunk| self.backlog.remove(chunk.len())))
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;
    use std::time::Duration;

    use tokio::time::timeout;

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[tokio::test(start_paused = true)]
    async fn a_large_chunk_blocks_the_sender_until_the_client_reads_or_disconnects() {
        let large = Bytes::from(vec![0; 2 * MAX_QUEUED_BYTES]);
        let (sender, mut receiver) = pipe(64);
        assert!(sender.send(large.clone()).await);
        assert!(timeout(SECOND, sender.reserve()).await.is_err());

        let read = poll_fn(|cx| receiver.poll_recv(cx));
        let (sent, read) = tokio::join!(biased; sender.send(large.clone()), read);
        assert_eq!((sent, read), (true, Some(large.clone())));

        let (sent, ()) = tokio::join!(biased; sender.send(large), async { drop(receiver) });
        assert!(!sent);
    }
}
