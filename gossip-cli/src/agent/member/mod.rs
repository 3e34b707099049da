//! Runs the [`Services`] of this agent's member. The rules are in that state machine. This code moves its writes to the
//! disk, its look-ups to the name server, and its news to the clients that wait.

mod files;
mod lookup;
mod pump;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use gossip_core::kv::Version;
use gossip_core::{Instant, Node};
use gossip_handle::Attached;
use gossip_member::{DiskStats, Problem, Services};
use tokio::sync::{Notify, oneshot};

use crate::exit::Failure;
pub(super) use files::Files;
pub(super) use lookup::OwnAddress;
pub(super) use pump::Pump;

type Saved = oneshot::Sender<Result<(), String>>;

/// The running member. Cheap to clone.
#[derive(Clone)]
pub(super) struct MemberHandle {
    services: Attached<SocketAddr, Services<SocketAddr>>,
    files: Option<Arc<Files>>,
    /// Clients whose write is not on disk yet, by its ticket.
    writers: Arc<Mutex<BTreeMap<u64, Saved>>>,
    handed_over: Arc<Notify>,
}

/// A write on its way to the disk.
#[derive(Debug)]
pub(super) struct Ticket(oneshot::Receiver<Result<(), String>>);

/// State of the data directory, as `gossip info` and the metrics show it.
#[derive(Clone, Debug)]
pub(super) struct DiskState {
    /// Total size of the files, in bytes.
    pub(super) bytes: u64,
    /// The reason why writes are refused now.
    pub(super) refusal: Option<String>,
    pub(super) stats: DiskStats,
}

impl MemberHandle {
    pub(super) fn new(services: Attached<SocketAddr, Services<SocketAddr>>, files: Option<Files>) -> Self {
        Self { services, files: files.map(Arc::new), writers: Arc::default(), handed_over: Arc::default() }
    }

    /// Locks the member. `f` must not call this handle, except for [`Self::save`].
    pub(super) fn with<R>(&self, f: impl FnOnce(&mut Services<SocketAddr>, &mut Node<SocketAddr>, Instant) -> R) -> R {
        self.services.with(f)
    }

    /// Like [`Self::with`], after telling the member whether the disk has room.
    fn with_room<R>(&self, f: impl FnOnce(&mut Services<SocketAddr>, &mut Node<SocketAddr>, Instant) -> R) -> R {
        let room = self.files.as_ref().map_or(Ok(()), |files| files.dir.check_room().map_err(|error| error.message));
        self.with(|services, node, now| {
            services.handle_room(now, room);
            f(services, node, now)
        })
    }

    /// Like [`Self::with`], but refuses if the disk could not store a write of a key.
    pub(super) fn write<R, E: From<Failure>>(
        &self,
        f: impl FnOnce(&mut Services<SocketAddr>, &mut Node<SocketAddr>, Instant) -> Result<R, E>,
    ) -> Result<R, E> {
        self.with_room(|services, node, now| match services.disk_refusal() {
            Some(reason) => {
                Err(Failure::failed(format!("nothing was written, because the disk cannot store it: {reason}"))
                    .hint("make room or repair the data folder, then write again; reads go on meanwhile")
                    .into())
            }
            None => f(services, node, now),
        })
    }

    /// Queues a write for the disk, inside [`Self::write`]. There is no ticket without a data directory.
    pub(super) fn save(
        &self,
        services: &mut Services<SocketAddr>,
        node: &Node<SocketAddr>,
        version: Version,
    ) -> Option<Ticket> {
        let ticket = services.save(node, version)?;
        let (to, saved) = oneshot::channel();
        self.writers().insert(ticket, to);
        Some(Ticket(saved))
    }

    pub(super) fn disk(&self) -> Option<DiskState> {
        let bytes = self.files.as_ref()?.dir.bytes();
        self.with_room(|services, _, _| {
            Some(DiskState { bytes, refusal: services.disk_refusal().map(String::from), stats: services.disk_stats()? })
        })
    }

    pub(super) fn problems(&self) -> Vec<Problem> {
        self.with_room(|services, node, now| services.problems(node, now))
    }

    /// Hands the tasks of this member over, before it leaves. The member limits the time for that.
    pub(super) async fn hand_over(&self) {
        self.with(|services, node, now| services.leave(node, now));
        self.handed_over.notified().await;
    }

    fn writers(&self) -> MutexGuard<'_, BTreeMap<u64, Saved>> {
        self.writers.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn answer_writers(&self, through: u64, result: &Result<(), String>) {
        let mut writers = self.writers();
        while let Some(writer) = writers.first_entry().filter(|first| *first.key() <= through) {
            // The client may have stopped waiting.
            _ = writer.remove().send(result.clone());
        }
    }
}

impl Ticket {
    /// Waits until the write, and every write before it, is on disk.
    pub(super) async fn on_disk(self) -> Result<(), Failure> {
        let stopped = || Failure::failed("the data folder was closed: the agent is stopping");
        self.0.await.map_err(|_| stopped())?.map_err(|reason| {
            Failure::failed(format!("the write is in the cluster but not on this disk: {reason}")).hint(
                "make room or repair the data folder: the agent keeps trying to write it, and refuses further writes \
                 until it succeeds",
            )
        })
    }
}
