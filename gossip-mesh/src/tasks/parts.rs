//! Streams partial results while a task is running.

use std::net::SocketAddr;

use bytes::Bytes;
use gossip_tasks::{Record, TaskId, Tasks};

use super::{STATE_POLL_INTERVAL, Submitted, Watch};
use crate::internal::tasks::MeshTasksExt as _;
use crate::transport::Address;

/// A chunk of a streamed result.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Part {
    /// Numbers the runs, including those that do not count as attempts. Each new run starts again at offset 0.
    pub attempt: u32,
    /// The byte offset within the result.
    pub offset: usize,
    /// The data. Chunk boundaries may differ from those that the worker wrote.
    pub data: Bytes,
}

/// The read position in a task's streamed result.
#[derive(Clone, Copy, Debug, Default)]
pub struct Cursor {
    attempt: u32,
    offset: usize,
}

impl Cursor {
    /// Returns the bytes received since the last call.
    pub fn read(&mut self, tasks: &Tasks, id: TaskId) -> Option<Part> {
        let (attempt, bytes) = tasks.parts(id)?;
        let offset = if attempt == self.attempt { self.offset } else { 0 };
        let data = Bytes::copy_from_slice(bytes.get(offset..).filter(|new| !new.is_empty())?);
        *self = Self { attempt, offset: bytes.len() };
        Some(Part { attempt, offset, data })
    }
}

/// The parts of one task, returned by [`Submitted::parts`].
pub struct Parts<P: Address = SocketAddr> {
    task: Submitted<P>,
    changes: Watch<P>,
    cursor: Cursor,
}

impl<P: Address> Submitted<P> {
    /// Returns the parts that the worker streams, as a preview of [`Submitted::result`]. The last ones may be missing.
    /// Only the member that has submitted the task gets them.
    pub fn parts(&self) -> Parts<P> {
        Parts { task: self.clone(), changes: self.mesh.task_queue().watch(self.id), cursor: Cursor::default() }
    }
}

impl<P: Address> Parts<P> {
    /// Waits for the next part. Returns `None` once no more can come. This method is cancel safe.
    pub async fn next(&mut self) -> Option<Part> {
        let Submitted { mesh, id, .. } = &self.task;
        mesh.shared.runtime.cooperate().await;
        loop {
            let (part, has_ended) = mesh
                .task_queue()
                .with(|tasks, _, _| (self.cursor.read(tasks, *id), tasks.get(*id).is_none_or(Record::has_ended)));
            if part.is_some() || has_ended || id.origin.id != mesh.id() || mesh.handle().is_closed() {
                return part;
            }
            mesh.shared.runtime.timeout(STATE_POLL_INTERVAL, self.changes.changed()).await;
        }
    }
}
