//! Keeps the data folder up to date: local writes at once, everything else soon after it changed.
//!
//! A write is answered when it is in the journal on disk. Writes that come while the disk is busy are written together,
//! with one fsync. Snapshots follow at their own pace, and the journal may then forget the writes that they hold.

mod commits;
mod progress;
mod snapshots;

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use gossip_core::kv::{Kv, Version};
use gossip_handle::Handle;
use gossip_store::{DataDir, Journal};
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinHandle;

use super::stored;
use crate::exit::Failure;
use crate::task;
use commits::{Commits, Queue};
use progress::Progress;
use snapshots::Snapshots;

/// Passes local writes to the disk.
#[derive(Clone, Debug)]
pub(crate) struct Saver {
    dir: Arc<DataDir>,
    queue: Arc<Queue>,
    progress: Arc<Progress>,
    wake: mpsc::Sender<()>,
}

/// A write on its way to the disk.
#[derive(Debug)]
pub(crate) struct Ticket(oneshot::Receiver<Result<(), Failure>>);

/// State of the data folder, as `gossip info` and the metrics show it.
#[derive(Clone, Debug)]
pub(crate) struct DiskState {
    /// Total size of the files, in bytes.
    pub(crate) bytes: u64,
    /// Number of writes that wait for the journal.
    pub(crate) waiting: usize,
    /// Number of times that the journal was written since the start. Each time takes all waiting writes.
    pub(crate) commits: u64,
    /// Number of snapshots since the start.
    pub(crate) snapshots: u64,
    /// Whether writes are refused now.
    pub(crate) refusing: bool,
    /// Reason of the last refusal, if there was one.
    pub(crate) last_error: Option<String>,
}

impl Saver {
    /// Checks that the disk has room and took the last write. Must be called before a write changes anything.
    pub(crate) fn ready(&self) -> Result<(), Failure> {
        let ready = self.queue.ready().and_then(|()| self.dir.check_room().map_err(stored::failure));
        ready.map_err(|failure| {
            // Retry the waiting writes now: there may be room again.
            self.wake();
            let message = format!("nothing was written, because the disk cannot store it: {}", failure.message);
            Failure::failed(message)
                .hint("make room or repair the data folder, then write again; reads go on meanwhile")
        })
    }

    /// Queues a write for the journal. Must be called right after the write, before the node does anything else.
    pub(crate) fn record(&self, kv: Kv<'_>, version: Version) -> Ticket {
        let (reply, answer) = oneshot::channel();
        self.queue.push(kv, version, reply);
        self.wake();
        Ticket(answer)
    }

    /// The present state of the data folder.
    pub(crate) fn disk(&self) -> DiskState {
        let (waiting, refused) = self.queue.look();
        let full = self.dir.check_room().map_err(stored::failure).err();
        DiskState {
            bytes: self.dir.bytes(),
            waiting,
            commits: self.progress.commits.load(Relaxed),
            snapshots: self.progress.snapshots.load(Relaxed),
            refusing: full.is_some() || self.queue.ready().is_err(),
            last_error: full.or(refused).map(|failure| failure.message),
        }
    }

    fn wake(&self) {
        // If the channel is full, the task is about to wake anyway.
        let _ = self.wake.try_send(());
    }
}

impl Ticket {
    /// Waits until the write, and every write before it, is on disk.
    pub(crate) async fn on_disk(self) -> Result<(), Failure> {
        let stopped = || Failure::failed("the data folder was closed: the agent is stopping");
        self.0.await.map_err(|_| stopped())?.map_err(|failure| {
            let message = format!("the write is in the cluster but not on this disk: {}", failure.message);
            Failure::failed(message).hint(
                "make room or repair the data folder: the agent keeps trying to write it, and refuses further writes \
                 until it succeeds",
            )
        })
    }
}

/// Starts the tasks. They end, after a last snapshot, when every [`Saver`] is dropped.
pub(crate) fn spawn(
    handle: Handle<SocketAddr>,
    dir: DataDir,
    journal: Journal,
    name: String,
) -> (Saver, JoinHandle<()>) {
    let (wake, woken) = mpsc::channel(1);
    let (dir, queue, progress) = (Arc::new(dir), Arc::new(Queue::default()), Arc::new(Progress::default()));
    let commits = Commits::new(Arc::clone(&queue), Box::new(journal), Arc::clone(&progress));
    let snapshots = Snapshots::new(handle, Arc::clone(&dir), name, Arc::clone(&progress));
    let task = task::spawn(async move {
        let (stop, stopped) = oneshot::channel();
        let snapshots = task::spawn(snapshots.run(stopped));
        commits.run(woken).await;
        drop(stop);
        if let Err(error) = snapshots.await {
            tracing::error!("the task that writes snapshots failed: {error}");
        }
    });
    (Saver { dir, queue, progress, wake }, task)
}
