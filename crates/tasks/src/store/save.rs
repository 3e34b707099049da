//! Records on disk, so that tasks outlive all members that keep them.

use alloc::collections::BTreeSet;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::fmt;
use core::time::Duration;

use gossip_core::{Instant, Node, Peer};

use super::ends::Mark;
use crate::store::memory::LARGE;
use crate::task::{Moment, Record, TaskId};
use crate::tasks::Tasks;
use crate::wire::{Reader, Writer};

/// Time after which versions up to 0.1.2 forget that a task has ended. They must not get an older copy as unfinished.
const MAX_AGE: Duration = Duration::from_secs(3600);

/// The error for saved tasks that cannot be read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Damaged;

impl fmt::Display for Damaged {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the saved tasks are damaged")
    }
}

impl core::error::Error for Damaged {}

/// The age of saved tasks, for [`Tasks::restore_aged`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Age {
    /// The time from this write to the member's last one. Results are kept that much shorter.
    pub served: Duration,
    /// The time since that last write. It counts only for the expiry of tasks, so no absence costs a result.
    pub absent: Duration,
}

impl Tasks {
    /// Keeps a list of changed tasks from now on, for [`Tasks::save_changes`]. [`Layer::has_news`] is true while there are
    /// any.
    ///
    /// [`Layer::has_news`]: gossip_core::Layer::has_news
    pub fn track_changes(&mut self) {
        self.store.unsaved.get_or_insert_with(BTreeSet::new);
    }

    /// Encodes the tasks that have changed since the last call. `None` if there are none.
    pub fn save_changes(&mut self, now: Instant) -> Option<Vec<u8>> {
        let ids = core::mem::take(self.store.unsaved.as_mut()?);
        let mut writer = Writer::new(now);
        for id in ids {
            let is_large = self.store.get(id).is_some_and(|record| record.task.payload.len() > LARGE);
            let is_saved = is_large && !self.store.saved_inputs.insert(id);
            match self.store.get(id) {
                Some(record) if is_saved => writer.saved_again(id, record),
                Some(record) => writer.saved(id, Some(record)),
                None => match self.store.ends.get(now, id) {
                    Some(mark) => writer.saved_mark(&mark),
                    None => writer.saved(id, None),
                },
            }
        }
        self.store.unsaved_marks.drain(..).for_each(|mark| writer.saved_mark(&mark));
        (!writer.bytes.is_empty()).then_some(writer.bytes)
    }

    /// Encodes all tasks.
    pub fn save(&self, now: Instant) -> Vec<u8> {
        self.save_in_pieces(now).concat()
    }

    /// Encodes all tasks, in pieces that are to be joined. Large inputs and results are not copied.
    pub fn save_in_pieces(&self, now: Instant) -> Vec<Arc<[u8]>> {
        let mut writer = Writer::new(now);
        writer.pieces = Some(Vec::new());
        // Marks come first, because earlier versions take them for removals.
        let ends = &self.store.ends;
        ends.origins().flat_map(|origin| ends.marks(now, origin)).for_each(|mark| writer.saved_mark(&mark));
        self.store.iter().for_each(|(id, record)| writer.saved(id, Some(record)));
        writer.pieces.into_iter().flatten().chain([writer.bytes.into()]).collect()
    }

    /// Memory of the large records whose data the next [`Tasks::save_changes`] will copy.
    pub(crate) fn unsaved_large_bytes(&self) -> usize {
        let is_new =
            |id: &TaskId, record: &Record| record.task.payload.is_empty() || !self.store.saved_inputs.contains(id);
        let records = self
            .store
            .unsaved
            .iter()
            .flatten()
            .filter_map(|id| self.store.get(*id).filter(|it| it.is_large() && is_new(id, it)));
        records.map(Record::size).sum()
    }

    /// Restores tasks that were saved some time ago. Later changes must be restored after earlier ones. Anything newer
    /// that this member has learnt meanwhile stays.
    ///
    /// An unfinished task starts five seconds later at the earliest, and only when its other keepers have sent their copies
    /// or have been silent for a minute.
    ///
    /// # Errors
    /// If the bytes are damaged. Tasks before the damage are restored.
    pub fn restore<P: Peer>(
        &mut self,
        node: &mut Node<P>,
        now: Instant,
        age: Duration,
        bytes: &[u8],
    ) -> Result<(), Damaged> {
        self.restore_aged(node, now, Age { served: Duration::ZERO, absent: age }, bytes)
    }

    /// As [`Tasks::restore`], for one of several writes.
    ///
    /// # Errors
    /// If the bytes are damaged. Tasks before the damage are restored.
    pub fn restore_aged<P: Peer>(
        &mut self,
        node: &mut Node<P>,
        now: Instant,
        age: Age,
        bytes: &[u8],
    ) -> Result<(), Damaged> {
        self.act(node, now, |tasks| {
            let mut reader = Reader::new(now, bytes);
            while !reader.is_empty() {
                match reader.saved().ok_or(Damaged)? {
                    (head, None, _) if Mark::begins_with(head) => {
                        let mut next = || reader.saved().map(|(id, ..)| id).ok_or(Damaged);
                        let mark = Mark::from_ids(&[head, next()?, next()?]).ok_or(Damaged)?;
                        tasks.restore_mark(&Mark { left: mark.left.saturating_sub(age.served), ..mark });
                    }
                    (id, None, _) => tasks.drop_restored(id),
                    (id, Some(record), lacks_input) => tasks.restore_saved(id, record, lacks_input, age),
                }
            }
            Ok(())
        })
    }

    /// Removes a record that an earlier write has restored.
    fn drop_restored(&mut self, id: TaskId) {
        if self.store.get(id).is_some_and(|known| known.is_from_disk) {
            self.store.remove(id);
            self.owner.recovery().end(id);
        }
    }

    fn restore_mark(&mut self, mark: &Mark) {
        // A single task was forgotten here. A range has come from another member, and left the results here as they were.
        if mark.numbers.start() == mark.numbers.end() {
            self.drop_restored(TaskId { origin: mark.origin, number: *mark.numbers.start() });
        }
        self.store.ends.add(self.now, mark);
    }

    fn restore_saved(&mut self, id: TaskId, mut record: Record, lacks_input: bool, age: Age) {
        if lacks_input {
            // The input is missing if its record found no room, or was never written.
            let Some(known) = self.store.get(id).filter(|known| !known.task.payload.is_empty()) else { return };
            record.task.payload = Arc::clone(&known.task.payload);
        }
        self.drop_restored(id);

        let total = age.served.saturating_add(age.absent);
        record.expiry = record.expiry.map(|at| self.now + at.since(self.now).saturating_sub(total));
        record.set_submitted(Moment { at: record.submitted, before: record.submitted_before }.earlier(total));
        if record.has_ended() {
            record.set_changed(record.changed().earlier(age.served));
        }
        record.is_old_copy =
            id.origin.id != self.me.id && !record.has_ended() && age.absent >= MAX_AGE / self.store.haste;
        self.restore_record(id, record);
    }
}
