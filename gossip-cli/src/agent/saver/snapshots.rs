//! Writes snapshots of the whole node, as often as is cheap.

use std::fs::File;
use std::io::{self, Read as _, Seek as _, SeekFrom, Write as _};
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use gossip_core::{SnapshotPieces, SnapshotSum};
use gossip_handle::Handle;
use gossip_store::DataDir;
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::progress::Progress;
use crate::agent::stored;
use crate::exit::Failure;

/// Minimum pause between snapshots. Changes by others, and of the member list, may be missing on disk for that time.
const PERIOD: Duration = Duration::from_secs(1);
/// The pause after a slow snapshot, as a multiple of the snapshot's duration.
const REST: u32 = 20;

/// Size of the pieces of the map that are read under one lock of the node, in bytes.
const PIECE: usize = 64 << 10;

/// The one task that writes snapshots.
pub(super) struct Snapshots {
    handle: Handle<SocketAddr>,
    dir: Arc<DataDir>,
    name: String,
    progress: Arc<Progress>,
    saved: Option<Revision>,
    failing: bool,
}

/// Revisions of the members and of the map, generation and cluster identity. While they are equal, nothing has changed.
type Revision = (u64, u64, u64, Option<u64>);

impl Snapshots {
    pub(super) fn new(handle: Handle<SocketAddr>, dir: Arc<DataDir>, name: String, progress: Arc<Progress>) -> Self {
        Self { handle, dir, name, progress, saved: None, failing: false }
    }

    /// Runs until the sender of `stopped` is dropped, and then writes a last snapshot.
    pub(super) async fn run(mut self, mut stopped: oneshot::Receiver<()>) {
        loop {
            let begun = Instant::now();
            self.save_if_changed().await;
            let rest = PERIOD.max(begun.elapsed() * REST);
            if tokio::time::timeout(rest, &mut stopped).await.is_ok() {
                break;
            }
        }
        self.save_if_changed().await;
    }

    async fn save_if_changed(&mut self) {
        if self.saved == Some(self.revision()) {
            return;
        }
        match self.save().await {
            Ok(()) => self.failing = false,
            Err(_) if self.failing => {}
            Err(failure) => {
                tracing::error!("{}; the agent keeps trying to write snapshots", failure.message);
                self.failing = true;
            }
        }
    }

    async fn save(&mut self) -> Result<(), Failure> {
        let revision = self.revision();
        // All writes in the journal now were made before the snapshot, so the snapshot holds them.
        let committed = self.progress.committed.load(Ordering::Relaxed);
        let (handle, dir, name) = (self.handle.clone(), Arc::clone(&self.dir), self.name.clone());
        tokio::task::spawn_blocking(move || dir.save(&name, revision.2, revision.3, |file| write(&handle, file)))
            .await
            .map_err(|error| Failure::failed(format!("the task that writes the data folder failed: {error}")))?
            .map_err(stored::failure)?;
        self.progress.covered.store(committed, Ordering::Relaxed);
        self.progress.snapshots.fetch_add(1, Ordering::Relaxed);
        self.saved = Some(revision);
        Ok(())
    }

    fn revision(&self) -> Revision {
        self.handle.with(|node, _| {
            (node.members().revision(), node.kv().revision(), node.identity().generation, node.cluster_id())
        })
    }
}

/// Writes a snapshot piece by piece, while the node goes on working.
fn write(handle: &Handle<SocketAddr>, file: &mut File) -> io::Result<()> {
    let (mut pieces, mut buffer, mut more) = (SnapshotPieces::new(), Vec::with_capacity(2 * PIECE), true);
    while more {
        more = handle.with(|node, _| node.snapshot().piece(&mut pieces, PIECE, &mut buffer));
        file.write_all(&buffer)?;
        buffer.clear();
    }
    let (at, count) = pieces.count();
    file.seek(SeekFrom::Start(at))?;
    file.write_all(&count)?;
    // The checksum covers the whole file, with the number that was just written.
    file.rewind()?;
    let mut sum = SnapshotSum::default();
    buffer.resize(PIECE, 0);
    loop {
        match file.read(&mut buffer)? {
            0 => return file.write_all(&sum.finish()),
            len => sum.add(&buffer[..len]),
        }
    }
}

#[cfg(test)]
mod tests {
    use gossip_core::kv::Scope;
    use gossip_core::{Clock, Config, Identity, Node, NodeId};
    use gossip_handle::Driver;

    use super::*;

    #[test]
    fn the_file_is_the_snapshot_of_the_node() {
        let (clock, me) = (Clock::new(), Identity::new(NodeId::from_name("a"), 1));
        let addr = SocketAddr::from(([127, 0, 0, 1], 1));
        let (_driver, handle) = Driver::new(Node::new(me, addr, Config::local(), [1; 32], clock.now()).unwrap(), clock);
        for number in 0..500 {
            handle.set(Scope::Shared, format!("k{number}").as_bytes(), &[7; 1000]).unwrap();
        }
        let mut file = tempfile::tempfile().unwrap();
        write(&handle, &mut file).unwrap();
        file.rewind().unwrap();
        let mut written = Vec::new();
        file.read_to_end(&mut written).unwrap();
        assert!(written == handle.with(|node, _| node.snapshot().to_vec()));
    }
}
