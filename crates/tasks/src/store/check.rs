//! A consistency check of the task store's indexes against its records, for tests and fuzzing.

use alloc::collections::BTreeSet;

use super::{OriginLog, Store};
use crate::tasks::Tasks;

impl Tasks {
    /// Whether all indexes and sums agree with the records. It copies all of them, so it is for tests and fuzzing.
    pub fn indexes_agree(&self) -> bool {
        let kept = &self.store;
        let built = kept.rebuild();
        kept.logs.values().zip(built.logs.values()).all(|(kept, built)| kept.has_same_indexes(built))
            && (kept.bytes, kept.ended_bytes) == (built.bytes, built.ended_bytes)
            && kept.running == built.running
            && kept.deletion_times == built.deletion_times
            && kept.ended_at == built.ended_at
            // An expired task leaves this index immediately, but only its owner ends it.
            && kept.expiries.is_subset(&built.expiries)
            && kept.bodies == built.bodies
            && kept.keys.values().all(|id| self.get_or_receipt(*id).is_some())
            && kept.saved_inputs.iter().all(|id| kept.get(*id).is_some())
    }
}

impl OriginLog {
    fn has_same_indexes(&self, other: &Self) -> bool {
        let waiting = |log: &Self| -> BTreeSet<u64> {
            log.delayed.iter().map(|(_, number)| number).chain(&log.due).copied().collect()
        };
        self.unfinished_count == other.unfinished_count
            && self.under_replicated == other.under_replicated
            && self.by_skill == other.by_skill
            && self.delayed.len() + self.due.len() == other.delayed.len() + other.due.len()
            && waiting(self) == waiting(other)
    }
}

impl Store {
    /// Returns a store with the same records, and indexes that are made from them.
    fn rebuild(&self) -> Self {
        let mut built = Self { retention_divisor: self.retention_divisor, ..Self::new(self.max_bytes) };
        for (origin, log) in &self.logs {
            let records = log.records.clone();
            built
                .logs
                .insert(*origin, OriginLog { records, ..OriginLog::new(log.role, log.other_keepers.clone(), None) });
        }
        for (id, record) in self.iter() {
            built.add_to_indexes(id, record);
        }
        built
    }
}
