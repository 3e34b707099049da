//! Applies the rules of [`Admission`] to the tasks that serve connections.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use gossip_mesh::Mesh;
use gossip_mesh::health::{Gauge, Limit};
use hyper::StatusCode;
use rustix::process::{Resource, getrlimit};
use tokio::sync::Notify;

use super::admission::{Admission, Class, Shortage, Stage};
use super::guard::{Access, Guard, Refusal};
use crate::agent::api::error::ApiError;
use crate::exit::Failure;

/// Interval at which a full listener looks for a stalled connection to evict.
const RETRY: Duration = Duration::from_millis(50);

/// The room for the connections of all listeners.
pub(crate) struct Room {
    occupants: Mutex<Occupants>,
    vacated: Notify,
    gauge: Gauge,
}

struct Occupants {
    admission: Admission,
    /// For each connection, the signal that ends it.
    evictions: HashMap<u64, Arc<Notify>>,
}

impl Occupants {
    /// The number of connections for `status`. Short requests have a reserve beyond the limit that it shows.
    fn shown_count(&self) -> usize {
        self.evictions.len().min(self.admission.max_waits())
    }
}

impl Room {
    pub(crate) fn new(mesh: &Mesh) -> Self {
        let files = getrlimit(Resource::Nofile).current.and_then(|files| u32::try_from(files).ok());
        let admission = Admission::new(files.unwrap_or(u32::MAX) as usize);
        let limit = Limit::new("client_files", "open files for connections of clients", (0, admission.max_waits()))
            .with_effect("new waits are refused, and idle connections are closed")
            .with_way_back(
                "raise the agent's limit of open files (`ulimit -n`, LimitNOFILE), or stop clients that wait",
            );
        let occupants = Occupants { admission, evictions: HashMap::new() };
        Self { occupants: Mutex::new(occupants), vacated: Notify::new(), gauge: mesh.add_limit(limit) }
    }

    /// Waits for a connection slot. Meanwhile, other clients queue in the listener's backlog.
    pub(super) async fn enter(self: &Arc<Self>, listener: Guard) -> Place {
        loop {
            if let Some(place) = self.try_enter(listener) {
                return place;
            }
            self.make_room(listener).await;
        }
    }

    /// Evicts a stalled connection, and waits briefly for any connection to close.
    pub(super) async fn make_room(&self, listener: Guard) {
        let vacated = self.vacated.notified();
        let evicted = self.lock().admission.evict(Instant::now(), listener);
        if let Some(eviction) = evicted.and_then(|id| self.lock().evictions.get(&id).cloned()) {
            eviction.notify_one();
        }
        _ = tokio::time::timeout(RETRY, vacated).await;
    }

    fn try_enter(self: &Arc<Self>, listener: Guard) -> Option<Place> {
        let mut occupants = self.lock();
        let id = occupants.admission.open(Instant::now(), listener)?;
        let eviction = Arc::clone(occupants.evictions.entry(id).or_default());
        self.gauge.set(occupants.shown_count());
        Some(Place { room: Arc::clone(self), id, eviction })
    }

    fn lock(&self) -> MutexGuard<'_, Occupants> {
        self.occupants.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The place of one connection. Dropping it frees the place.
pub(crate) struct Place {
    room: Arc<Room>,
    id: u64,
    eviction: Arc<Notify>,
}

impl Place {
    /// Lets a request in, or counts its refusal.
    pub(crate) fn admit(&self, class: Class, access: &Access) -> Result<(), ApiError> {
        let admitted = self.room.lock().admission.admit(Instant::now(), self.id, class);
        admitted.map_err(overloaded).inspect_err(|_| access.add(Refusal::Overloaded))
    }

    pub(super) fn set_stage(&self, stage: Stage) {
        self.room.lock().admission.set_stage(Instant::now(), self.id, stage);
    }

    pub(super) fn note_progress(&self) {
        self.room.lock().admission.note_progress(Instant::now(), self.id);
    }

    /// Returns once the connection has to make room.
    pub(super) async fn evicted(&self) {
        self.eviction.notified().await;
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        let mut occupants = self.room.lock();
        occupants.admission.close(Instant::now(), self.id);
        occupants.evictions.remove(&self.id);
        self.room.gauge.set(occupants.shown_count());
        self.room.vacated.notify_waiters();
    }
}

pub(super) fn overloaded(shortage: Shortage) -> ApiError {
    let message = match shortage {
        Shortage::Connections => "the agent is overloaded: its clients hold too many connections",
        Shortage::Files => "the agent is overloaded: its clients hold too many connections for its limit of open files",
    };
    let hint = "nothing was changed: try again later, or stop clients that wait; `gossip status` names the limit";
    ApiError::from(Failure::busy(message).hint(hint)).with_status(StatusCode::SERVICE_UNAVAILABLE)
}
