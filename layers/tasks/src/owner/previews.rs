//! The owner's buffer of the partial output that workers stream while a task is running.

use alloc::vec::Vec;

use crate::news::News;
use crate::task::TaskId;
use crate::tasks::Tasks;

/// The output that a task's latest run has streamed.
#[derive(Debug, Default)]
pub(super) struct Preview {
    /// Identifies the run. Its start number does not, because the number of a returned start is used again.
    assignment: u32,
    /// The number by which readers notice that the output has started again.
    number: u32,
    pub(super) bytes: Vec<u8>,
}

impl Tasks {
    /// Returns the number of a task's latest run that has streamed output, and that output. Only the owner has it, and
    /// only until the task ends. [`News::Progress`] signals new output.
    ///
    /// The number increases with each such run, so it exceeds the attempt number after a run that did not count.
    pub fn parts(&self, id: TaskId) -> Option<(u32, &[u8])> {
        self.owner.previews.get(&id).map(|preview| (preview.number, preview.bytes.as_slice()))
    }

    pub(crate) fn handle_part(&mut self, id: TaskId, start: u32, offset: usize, data: &[u8]) {
        let Some(record) = self.store.get(id).filter(|record| !record.has_ended()) else { return };
        let is_from_returned_start = record.returned_starts > 0 && record.worker().is_none();
        let end = offset.saturating_add(data.len());
        // Streamed output may use at most a quarter of the memory.
        if is_from_returned_start
            || end > self.max_payload()
            || self.owner.previews.values().map(|preview| preview.bytes.len()).sum::<usize>() > self.max_body_len()
        {
            return;
        }

        let assignment = start.saturating_add(record.returned_starts);
        let preview = self.owner.previews.entry(id).or_default();
        if assignment > preview.assignment {
            *preview = Preview { assignment, number: start.max(preview.number.saturating_add(1)), bytes: Vec::new() };
        }
        let len = preview.bytes.len();
        if assignment == preview.assignment && (offset..end).contains(&len) {
            preview.bytes.extend_from_slice(&data[len - offset..]);
            self.news.extend((id.origin.id == self.me.id).then_some(News::Progress(id)));
        }
    }

    /// Drops the streamed output of tasks that have ended.
    pub(crate) fn drop_previews(&mut self) {
        self.owner.previews.retain(|id, _| self.store.get(*id).is_some_and(|record| !record.has_ended()));
    }
}
