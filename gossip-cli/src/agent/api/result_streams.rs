//! The registry of open task result streams, and their shared limits.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use gossip_api::current::UpdateResults;
use tokio::sync::{Semaphore, mpsc};

/// Maximum number of tasks in all streams together.
pub(super) const MAX_AWAITED: usize = 1 << 17;
/// Number of bytes of streamed output that all streams together may queue beyond their own limits. The task queue
/// discards the output when the task ends, so a reader that pauses gets only what was queued by then.
const MAX_OVERFLOW_BYTES: usize = 64 << 20;

pub(super) struct ResultStreams {
    streams: Mutex<Streams>,
    pub(super) room: Arc<Semaphore>,
    /// Has one permit for each byte of [`MAX_OVERFLOW_BYTES`].
    pub(super) overflow: Arc<Semaphore>,
}

#[derive(Default)]
struct Streams {
    opened: u64,
    by_name: HashMap<String, mpsc::Sender<UpdateResults>>,
}

impl ResultStreams {
    pub(super) fn new() -> Self {
        Self {
            streams: Mutex::default(),
            room: Arc::new(Semaphore::new(MAX_AWAITED)),
            overflow: Arc::new(Semaphore::new(MAX_OVERFLOW_BYTES)),
        }
    }

    /// Returns the name of a new stream, which begins with `prefix`, and its updates.
    pub(super) fn open(&self, prefix: &str) -> (String, mpsc::Receiver<UpdateResults>) {
        let (sender, updates) = mpsc::channel(1);
        let mut streams = self.lock();
        streams.opened += 1;
        let name = format!("{prefix}-{}", streams.opened);
        streams.by_name.retain(|_, stream| !stream.is_closed());
        streams.by_name.insert(name.clone(), sender);
        (name, updates)
    }

    pub(super) fn find(&self, name: &str) -> Option<mpsc::Sender<UpdateResults>> {
        self.lock().by_name.get(name).cloned()
    }

    fn lock(&self) -> MutexGuard<'_, Streams> {
        self.streams.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
