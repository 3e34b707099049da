//! The owner's buffer of the partial output that workers stream while a task is running.

use alloc::vec::Vec;

use crate::news::News;
use crate::task::TaskId;
use crate::tasks::Tasks;

impl Tasks {
    /// Returns the number of a task's latest run that has streamed output, and that output. Only the owner has it, and
    /// only until the task ends. [`News::Progress`] signals new output.
    pub fn parts(&self, id: TaskId) -> Option<(u32, &[u8])> {
        self.owner.previews.get(&id).map(|(start, bytes)| (*start, bytes.as_slice()))
    }

    pub(crate) fn handle_part(&mut self, id: TaskId, start: u32, offset: usize, data: &[u8]) {
        let end = offset.saturating_add(data.len());
        let is_open = self.store.get(id).is_some_and(|record| !record.has_ended());
        // Streamed output may use at most a quarter of the memory.
        if !is_open
            || end > self.max_payload()
            || self.owner.previews.values().map(|(_, it)| it.len()).sum::<usize>() > self.max_body_len()
        {
            return;
        }
        let (known, bytes) = self.owner.previews.entry(id).or_default();
        if start > *known {
            (*known, *bytes) = (start, Vec::new());
        }
        if start == *known && (offset..end).contains(&bytes.len()) {
            bytes.extend_from_slice(&data[bytes.len() - offset..]);
            self.news.extend((id.origin.id == self.me.id).then_some(News::Progress(id)));
        }
    }

    /// Drops the streamed output of tasks that have ended.
    pub(crate) fn drop_previews(&mut self) {
        self.owner.previews.retain(|id, _| self.store.get(*id).is_some_and(|record| !record.has_ended()));
    }
}
