//! Reads a task's record from memory, or from the file to which it was evicted.

use std::ops::Deref;
use std::sync::Arc;

use bytes::Bytes;
use gossip_tasks::{ArchiveLocation, Record, State, TaskId};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::Queue;
use crate::error::{Error, ErrorKind, Result};
use crate::transport::Address;

/// Maximum total size of the records that callers have read from files and still hold.
const MAX_LOADED_BYTES: u32 = 64 << 20;
/// The size that is reserved until a record has been read: that of the largest result.
const RESERVED_BYTES: u32 = 16 << 20;

/// Limits the memory of records that were read from files, with one permit for each byte.
pub(crate) struct ReadBudget(Arc<Semaphore>);

impl Default for ReadBudget {
    fn default() -> Self {
        Self(Arc::new(Semaphore::new(MAX_LOADED_BYTES as usize)))
    }
}

/// A task's record, returned by [`Queue::load`]. Drop it soon, because other reads from files may wait for its memory.
#[derive(Debug)]
pub struct Loaded {
    record: Record,
    _memory: Option<OwnedSemaphorePermit>,
}

impl Loaded {
    /// Returns the output of a task that has ended, or the reason why there is none.
    pub fn into_result(self) -> Option<Bytes> {
        self.has_ended().then(|| Bytes::from_owner(ResultOf(self)))
    }

    /// Returns the task's input, which is empty once it is done.
    pub fn into_input(self) -> Bytes {
        Bytes::from_owner(InputOf(self))
    }
}

impl Deref for Loaded {
    type Target = Record;

    fn deref(&self) -> &Record {
        &self.record
    }
}

struct ResultOf(Loaded);

impl AsRef<[u8]> for ResultOf {
    fn as_ref(&self) -> &[u8] {
        if let State::Ended { result, .. } = &self.0.state { result } else { &[] }
    }
}

struct InputOf(Loaded);

impl AsRef<[u8]> for InputOf {
    fn as_ref(&self) -> &[u8] {
        &self.0.task.payload
    }
}

impl<P: Address> Queue<P> {
    /// Returns this member's record of a task, even if it was evicted to a file. This method is cancel safe.
    ///
    /// # Errors
    /// Returns [`ErrorKind::Disk`] if that file cannot be read.
    pub async fn load(&self, id: TaskId) -> Result<Option<Loaded>> {
        loop {
            let (record, location) = self.with(|tasks, _, _| (tasks.get(id).cloned(), tasks.archive_location(id)));
            let Some(location) = location else { return Ok(record.map(|record| Loaded { record, _memory: None })) };
            let loaded = self.read_archived(id, location).await;
            // The file may have been deleted meanwhile.
            if loaded.is_ok() || self.with(|tasks, _, _| tasks.archive_location(id)) == Some(location) {
                return loaded.map(Some);
            }
        }
    }

    async fn read_archived(&self, id: TaskId, location: ArchiveLocation) -> Result<Loaded> {
        let unreadable = |reason: String| {
            Error::new(ErrorKind::Disk, format!("cannot read the result of the task {id}: {reason}"))
                .hint("check the data directory, or fetch the result from another member")
        };
        let stopped = || self.0.runtime.stopped_error();

        let budget = Arc::clone(&self.0.read_budget.0);
        let reserved = budget.acquire_many_owned(RESERVED_BYTES).await.map_err(|_| stopped())?;
        let files = self.0.disk.lend().ok_or_else(stopped)?;
        // The thread holds the reservation, because it keeps running if this call is cancelled.
        let (item, mut reserved) = self.0.runtime.unblock(move || (files.read_result(location), reserved)).await?;
        let item = item.map_err(unreadable)?;

        let record = self.with(|tasks, _, _| tasks.decode_archived(id, &item));
        let record = record.ok_or_else(|| unreadable("its record is corrupt".into()))?;
        Ok(Loaded { record, _memory: reserved.split(item.len().min(RESERVED_BYTES as usize)) })
    }
}
