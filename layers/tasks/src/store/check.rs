//! A consistency check of the task store's indexes against its records, for tests and fuzzing.

use gossip_core::Instant;

use super::{OriginLog, Store};
use crate::tasks::Tasks;

impl Tasks {
    /// Whether all indexes and sums agree with the records. It copies all of them, so it is for tests and fuzzing.
    pub fn indexes_agree(&self) -> bool {
        let kept = &self.store;
        let built = kept.rebuild();
        kept.logs.values().zip(built.logs.values()).all(|(kept, built)| kept.has_same_indexes(built, self.now))
            && (kept.bytes, kept.ended_bytes) == (built.bytes, built.ended_bytes)
            && kept.running == built.running
            && kept.deletion_times == built.deletion_times
            && kept.ended_at == built.ended_at
            // An expired task leaves this index immediately, but only its owner ends it.
            && kept.expiries.is_subset(&built.expiries)
            && kept.bodies == built.bodies
            && kept.receipts.by_origin == built.receipts.by_origin
            && self.backlogs_agree()
            && kept.keys.values().all(|id| self.get_or_receipt(*id).is_some())
            && kept.saved_inputs.iter().all(|id| kept.get(*id).is_some())
    }
}

impl OriginLog {
    fn has_same_indexes(&self, other: &Self, now: Instant) -> bool {
        self.unfinished_count == other.unfinished_count
            && self.under_replicated == other.under_replicated
            && self.by_skill == other.by_skill
            && self.delayed.is_subset(&other.delayed)
            // Delays that are over may have been pruned.
            && other.delayed.difference(&self.delayed).all(|(end, _)| *end <= now)
    }
}

impl Store {
    /// Returns a store with the same records, and indexes that are made from them.
    fn rebuild(&self) -> Self {
        let mut built = Self {
            retention_divisor: self.retention_divisor,
            postponed: self.postponed.clone(),
            ..Self::new(self.max_bytes)
        };
        for (origin, log) in &self.logs {
            let records = log.records.clone();
            built
                .logs
                .insert(*origin, OriginLog { records, ..OriginLog::new(log.role, log.other_keepers.clone(), None) });
        }
        for (id, record) in self.iter() {
            built.add_to_indexes(id, record);
        }
        for (id, receipt) in &self.receipts.records {
            built.add_receipt(*id, receipt.clone());
        }
        built
    }
}
