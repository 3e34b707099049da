//! The registry of open task result streams, and their shared task limit.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use gossip_api::current::UpdateResults;
use tokio::sync::{Semaphore, mpsc};

/// Maximum number of tasks in all streams together.
pub(super) const MAX_AWAITED: usize = 1 << 17;

pub(super) struct ResultStreams {
    streams: Mutex<Streams>,
    pub(super) room: Arc<Semaphore>,
}

#[derive(Default)]
struct Streams {
    opened: u64,
    by_name: HashMap<String, mpsc::Sender<UpdateResults>>,
}

impl ResultStreams {
    pub(super) fn new() -> Self {
        Self { streams: Mutex::default(), room: Arc::new(Semaphore::new(MAX_AWAITED)) }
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
