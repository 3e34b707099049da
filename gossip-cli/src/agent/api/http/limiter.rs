//! Applies the rules of [`Admission`] to the tasks that serve connections.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use gossip_mesh::Mesh;
use gossip_mesh::health::Limit;
use gossip_mesh::internal::{Gauge, MeshExt as _};
use hyper::StatusCode;
use rustix::process::{Resource, getrlimit};
use tokio::sync::Notify;

use super::admission::{Admission, Class, Shortage, Stage};
use super::guard::{Access, Guard, Refusal};
use crate::agent::api::error::ApiError;
use crate::exit::Failure;

/// Interval at which a full listener looks for a stalled connection to evict.
const RETRY: Duration = Duration::from_millis(50);

/// Limits the number of connections across all listeners.
pub(crate) struct ConnectionLimiter {
    connections: Mutex<Connections>,
    released: Notify,
    gauge: Gauge,
}

struct Connections {
    admission: Admission,
    /// For each connection, the signal that ends it.
    evictions: HashMap<u64, Arc<Notify>>,
}

impl Connections {
    /// The number of connections for `status`. Short requests have a reserve beyond the limit that it shows.
    fn shown_count(&self) -> usize {
        self.evictions.len().min(self.admission.max_waits())
    }
}

impl ConnectionLimiter {
    pub(crate) fn new(mesh: &Mesh) -> Self {
        let files = getrlimit(Resource::Nofile).current.and_then(|files| u32::try_from(files).ok());
        let admission = Admission::new(files.unwrap_or(u32::MAX) as usize);
        let limit = Limit::new("client_files", "open files for client connections", (0, admission.max_waits()))
            .with_effect("new blocking requests are rejected, and idle connections are closed")
            .with_way_back(
                "raise the agent's limit on open files (`ulimit -n`, LimitNOFILE), or stop some waiting clients",
            );
        let connections = Connections { admission, evictions: HashMap::new() };
        Self { connections: Mutex::new(connections), released: Notify::new(), gauge: mesh.add_limit(limit) }
    }

    /// Waits for a connection slot. Meanwhile, other clients queue in the listener's backlog.
    pub(super) async fn acquire(self: &Arc<Self>, listener: Guard) -> Slot {
        loop {
            if let Some(slot) = self.try_acquire(listener) {
                return slot;
            }
            self.evict_stalled(listener).await;
        }
    }

    /// Evicts a stalled connection, and waits briefly for any connection to close.
    pub(super) async fn evict_stalled(&self, listener: Guard) {
        let released = self.released.notified();
        let evicted = self.lock().admission.evict(Instant::now(), listener);
        if let Some(eviction) = evicted.and_then(|id| self.lock().evictions.get(&id).cloned()) {
            eviction.notify_one();
        }
        _ = tokio::time::timeout(RETRY, released).await;
    }

    fn try_acquire(self: &Arc<Self>, listener: Guard) -> Option<Slot> {
        let mut connections = self.lock();
        let id = connections.admission.open(Instant::now(), listener)?;
        let eviction = Arc::clone(connections.evictions.entry(id).or_default());
        self.gauge.set(connections.shown_count());
        Some(Slot { limiter: Arc::clone(self), id, eviction })
    }

    fn lock(&self) -> MutexGuard<'_, Connections> {
        self.connections.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The capacity held by one connection, which is released on drop.
pub(crate) struct Slot {
    limiter: Arc<ConnectionLimiter>,
    id: u64,
    eviction: Arc<Notify>,
}

impl Slot {
    /// Admits a request, or counts its rejection.
    pub(crate) fn admit(&self, class: Class, access: &Access) -> Result<(), ApiError> {
        let admitted = self.limiter.lock().admission.admit(Instant::now(), self.id, class);
        admitted.map_err(overloaded).inspect_err(|_| access.add(Refusal::Overloaded))
    }

    pub(super) fn set_stage(&self, stage: Stage) {
        self.limiter.lock().admission.set_stage(Instant::now(), self.id, stage);
    }

    pub(super) fn note_progress(&self) {
        self.limiter.lock().admission.note_progress(Instant::now(), self.id);
    }

    /// Returns once the connection is evicted.
    pub(super) async fn evicted(&self) {
        self.eviction.notified().await;
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        let mut connections = self.limiter.lock();
        connections.admission.close(Instant::now(), self.id);
        connections.evictions.remove(&self.id);
        self.limiter.gauge.set(connections.shown_count());
        self.limiter.released.notify_waiters();
    }
}

pub(super) fn overloaded(shortage: Shortage) -> ApiError {
    let message = match shortage {
        Shortage::Connections => "the agent is overloaded: too many client connections",
        Shortage::Files => "the agent is overloaded: too many client connections for its limit on open files",
    };
    let hint = "nothing was changed: try again later, or stop some waiting clients; `gossip status` shows the limit";
    ApiError::from(Failure::busy(message).hint(hint)).with_status(StatusCode::SERVICE_UNAVAILABLE)
}
