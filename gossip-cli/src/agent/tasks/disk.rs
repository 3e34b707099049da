//! Tasks in the data folder. Each change is on disk before anybody is told about it.

use std::net::SocketAddr;
use std::path::Path;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use gossip_handle::Attached;
use gossip_store::{Batch, Part};
use gossip_tasks::Tasks;

use crate::agent::stored;
use crate::exit::Failure;

/// A new snapshot follows after this number of bytes in the journal, or after as many as the last snapshot had.
const SNAPSHOT_BYTES: usize = 1 << 20;

#[derive(Debug)]
pub(super) struct Disk {
    part: Part,
    /// Changes that the disk has not taken yet.
    pending: Vec<Batch>,
    written: usize,
    next_snapshot: usize,
    is_refusing: bool,
}

impl Disk {
    /// Opens the folder, and restores the tasks in it.
    pub(super) fn open(data_dir: &Path, tasks: &Attached<SocketAddr, Tasks>) -> Result<Self, Failure> {
        let (part, saved) = Part::open(data_dir, "tasks").map_err(stored::failure)?;
        let now_ms = unix_ms();
        tasks.with(|tasks, node, now| {
            let state = saved.state.iter().map(Vec::as_slice).map(|state| state.split_first_chunk().ok_or(()));
            let state = state.map(|state| state.map(|(saved, tasks)| (u64::from_be_bytes(*saved), tasks)));
            let batches = saved.batches.iter().map(|batch| Ok((batch.generation, batch.writes.as_slice())));
            for saved in state.chain(batches) {
                let (saved_ms, bytes) = saved.map_err(|()| stored::failure(part.damaged()))?;
                let age = Duration::from_millis(now_ms.saturating_sub(saved_ms));
                tasks.restore(node, now, age, bytes).map_err(|_| stored::failure(part.damaged()))?;
            }
            tasks.track_changes();
            Ok(())
        })?;
        Ok(Self { part, pending: Vec::new(), written: 0, next_snapshot: SNAPSHOT_BYTES, is_refusing: false })
    }

    /// Writes changes to disk. They are kept and written later if that fails.
    pub(super) fn write(&mut self, changes: Vec<u8>, tasks: &Attached<SocketAddr, Tasks>) -> Result<(), Failure> {
        self.written += changes.len();
        // The time takes the place of the generation, which these batches do not need.
        self.pending.push(Batch { generation: unix_ms(), writes: changes });
        let written = self.part.append(&self.pending);
        if self.is_refusing != written.is_err() {
            self.is_refusing = written.is_err();
            match &written {
                Ok(_) => tracing::info!("the disk accepts tasks again"),
                Err(failure) => tracing::error!("tasks are not saved: {}", failure.message),
            }
        }
        if written.is_err() && self.pending.iter().map(|batch| batch.writes.len()).sum::<usize>() > SNAPSHOT_BYTES {
            // Memory does not grow while the disk refuses. The snapshot after the next write has all changes.
            self.pending.clear();
            self.next_snapshot = 0;
        }
        let last = written.map_err(stored::failure)?;
        self.pending.clear();
        if self.written >= self.next_snapshot {
            let state = tasks.with(|tasks, _, now| [&unix_ms().to_be_bytes()[..], &tasks.save(now)].concat());
            // The snapshot may contain later changes, too. Their batches are restored after it, which changes nothing.
            match self.part.save(&state, last) {
                Ok(()) => (self.written, self.next_snapshot) = (0, state.len().max(SNAPSHOT_BYTES)),
                Err(failure) => tracing::warn!("no snapshot of the tasks: {}", failure.message),
            }
        }
        Ok(())
    }
}

fn unix_ms() -> u64 {
    let elapsed = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(elapsed.as_millis()).unwrap_or(u64::MAX)
}
