//! The data directory as the member's disk. All calls block.

use std::fs::File;
use std::io::{self, Read as _, Seek as _, SeekFrom, Write as _};
use std::net::SocketAddr;
use std::path::Path;
use std::sync::{Mutex, MutexGuard, PoisonError};

use gossip_core::{SnapshotPieces, SnapshotSum};
use gossip_handle::Handle;
use gossip_member::{Batch, OpenError, Stored, Write};
use gossip_store::{DataDir, Error, Journal, Log, Part, Start};

/// Size of the pieces of the snapshot that are read under one lock of the node, in bytes.
const PIECE: usize = 64 << 10;

/// The open files of a member. Each has a lock of its own, so that a slow one delays no other.
#[derive(Debug)]
pub(in crate::agent) struct Files {
    pub(super) dir: DataDir,
    name: String,
    keys: Mutex<Journal>,
    tasks: Mutex<Part>,
    committee: Mutex<Log>,
}

impl Files {
    /// Opens the rest of a data directory, and returns its whole content.
    pub(in crate::agent) fn open(folder: &Path, dir: DataDir, start: Start) -> Result<(Self, Stored), Error> {
        if start.state_missing {
            tracing::warn!("the data folder has no snapshot of the last run: starting without its older keys");
        }
        let (tasks, saved) = Part::open(folder, "tasks")?;
        let (committee, logged) = Log::open(folder)?;
        let read = |batch: gossip_store::Batch| Batch { stamp: batch.generation, bytes: batch.writes };
        let stored = Stored {
            cluster: start.cluster,
            node: start.state,
            keys: start.batches.into_iter().map(read).collect(),
            task_snapshot: saved.state,
            tasks: saved.batches.into_iter().map(read).collect(),
            committee_synced: logged.as_ref().map_or(0, |logged| logged.synced),
            committee: logged.map(|logged| logged.bytes),
        };
        let (keys, tasks, committee) = (Mutex::new(start.journal), Mutex::new(tasks), Mutex::new(committee));
        Ok((Self { dir, name: start.name, keys, tasks, committee }, stored))
    }

    /// Names the file whose content a member has refused, if that is the error.
    pub(in crate::agent) fn damage(&self, error: &OpenError) -> Option<Error> {
        match error {
            OpenError::Snapshot(reason) => Some(self.dir.damaged_state(reason)),
            OpenError::Journal(reason) => Some(self.dir.damaged_journal(reason)),
            OpenError::Tasks => Some(lock(&self.tasks).damaged()),
            _ => None,
        }
    }

    /// Makes a write. It is on disk when this returns.
    pub(super) fn write(&self, write: Write, node: &Handle<SocketAddr>) -> Result<u64, Error> {
        match write {
            Write::Keys { batches, covered } => lock(&self.keys).append(&entries(batches), covered),
            Write::Node { generation, cluster } => {
                self.dir.save(&self.name, generation, cluster, |file| write_snapshot(node, file)).map(|()| 0)
            }
            Write::Tasks { batches } => lock(&self.tasks).append(&entries(batches)),
            Write::TaskSnapshot { bytes, covered } => lock(&self.tasks).save(&bytes, covered).map(|()| 0),
            Write::Committee { bytes, replace } => lock(&self.committee).write(&bytes, replace).map(|()| 0),
        }
    }
}

fn lock<T>(file: &Mutex<T>) -> MutexGuard<'_, T> {
    file.lock().unwrap_or_else(PoisonError::into_inner)
}

fn entries(batches: Vec<Batch>) -> Vec<gossip_store::Batch> {
    batches.into_iter().map(|batch| gossip_store::Batch { generation: batch.stamp, writes: batch.bytes }).collect()
}

/// Writes a snapshot piece by piece, while the node goes on working.
fn write_snapshot(handle: &Handle<SocketAddr>, file: &mut File) -> io::Result<()> {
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
