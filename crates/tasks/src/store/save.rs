//! Records on disk, so that tasks outlive all members that keep them.

use alloc::collections::BTreeSet;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::fmt;
use core::time::Duration;

use gossip_core::{Instant, Node, Peer};

use crate::store::memory::LARGE;
use crate::task::{Record, TaskId};
use crate::tasks::Tasks;
use crate::wire::{Reader, Writer};

/// Copies for other members are worthless after this time: those members have forgotten finished tasks, and must not get
/// them back as unfinished ones.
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
                record => writer.saved(id, record),
            }
        }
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
        self.act(node, now, |tasks| {
            let mut reader = Reader::new(now, bytes);
            while !reader.is_empty() {
                let (id, mut record, lacks_input) = reader.saved().ok_or(Damaged)?;
                if let Some(record) = record.as_mut().filter(|_| lacks_input) {
                    // The input is missing if its record was too old, found no room, or was never written.
                    let Some(known) = tasks.store.get(id).filter(|known| !known.task.payload.is_empty()) else {
                        continue;
                    };
                    record.task.payload = Arc::clone(&known.task.payload);
                }
                if tasks.store.get(id).is_some_and(|known| known.is_from_disk) {
                    tasks.store.remove(id);
                    tasks.owner.recovery().end(id);
                }
                let is_of_use = id.origin.id == tasks.me.id || age < MAX_AGE;
                if let Some(mut record) = record.filter(|_| is_of_use) {
                    record.expiry = record.expiry.map(|at| at.max(now + age).since(now + age)).map(|left| now + left);
                    tasks.restore_record(id, record);
                }
            }
            Ok(())
        })
    }
}
