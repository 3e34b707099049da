//! A simulated disk. Writes take time and fail if the disk is full. Killing the process may lose or tear writes in
//! flight.

use std::collections::BTreeMap;
use std::time::Duration;

use gossip_core::Instant;
use gossip_member::{Batch, File, Stored, Write};

use crate::random::Random;

#[derive(Debug, Default)]
pub(crate) struct Disk {
    pub(crate) stored: Stored,
    /// The first generation that had this disk.
    pub(crate) first_generation: Option<u64>,
    /// The end of the time in which the disk is full.
    pub(crate) full_until: Instant,
    /// The time of each write, and the end of the time in which the disk is that slow.
    pub(super) slow: Option<(Duration, Instant)>,
    /// When the writes in flight began.
    began: BTreeMap<File, Instant>,
    /// Numbers of the last batches in the journals of keys and of tasks.
    last: (u64, u64),
    /// The writes in flight. A write of the node's state includes its snapshot.
    flying: BTreeMap<File, (Write, Option<Vec<u8>>)>,
}

impl Disk {
    pub(crate) fn with_content(stored: Stored) -> Self {
        let last = (stored.keys.len() as u64, stored.tasks.len() as u64);
        Self { stored, last, ..Self::default() }
    }

    pub(crate) fn begin(&mut self, now: Instant, write: Write, snapshot: Option<Vec<u8>>) -> Result<(), String> {
        let file = write.file();
        self.began.insert(file, now);
        let other = self.flying.insert(file, (write, snapshot));
        other.map_or(Ok(()), |_| Err(format!("disk: two writes of {file:?} are in flight")))
    }

    /// The beginning of the oldest append in flight.
    pub(super) fn appends_since(&self) -> Option<Instant> {
        let appends = self.flying.keys().filter(|file| !matches!(file, File::Node | File::TaskSnapshot));
        appends.filter_map(|file| self.began.get(file).copied()).min()
    }

    pub(super) fn backup(&self) -> Self {
        Self {
            stored: self.stored.clone(),
            last: self.last,
            first_generation: self.first_generation,
            ..Self::default()
        }
    }

    /// The length of all files.
    #[cfg(test)]
    pub(super) fn bytes(&self) -> usize {
        let stored = &self.stored;
        let files = [&stored.node, &stored.task_snapshot, &stored.committee].into_iter().flatten();
        files.chain(stored.keys.iter().chain(&stored.tasks).map(|batch| &batch.bytes)).map(Vec::len).sum()
    }

    /// A file with a write in flight.
    pub(super) fn next_in_flight(&self) -> Option<File> {
        self.flying.keys().next().copied()
    }

    /// Syncs the write in flight, and returns the outcome that the member is told.
    pub(crate) fn finish(&mut self, now: Instant, file: File, random: &mut Random) -> Result<u64, String> {
        let flying = self.flying.remove(&file).filter(|_| now >= self.full_until);
        let (write, snapshot) = flying.ok_or("no space left on the device")?;
        let last = self.store(write, snapshot, random);
        if file == File::Committee {
            self.stored.committee_synced = self.stored.committee.as_ref().map_or(0, Vec::len);
        }
        Ok(last)
    }

    /// Simulates power loss: each write in flight is lost or completed, and an append may also be torn.
    pub(super) fn lose_power(&mut self, now: Instant, random: &mut Random) {
        for (mut write, snapshot) in std::mem::take(&mut self.flying).into_values() {
            if now < self.full_until || random.chance(0.4) {
                continue;
            }
            match &mut write {
                _ if random.chance(0.5) => {}
                Write::Keys { batches, .. } | Write::Tasks { batches } => batches.truncate(random.below(batches.len())),
                Write::Committee { bytes, replace: false } => bytes.truncate(random.below(bytes.len().max(1))),
                _ => {}
            }
            self.store(write, snapshot, random);
        }
    }

    /// Flips one bit in the synced part of the committee's log.
    pub(super) fn flip(&mut self, random: &mut Random) {
        let synced = self.stored.committee_synced;
        if let Some(log) = self.stored.committee.as_mut().filter(|_| synced > 0) {
            log[random.below(synced)] ^= 1 << random.below(8);
        }
    }

    /// Returns the number of the journal's last batch, the length of the node's snapshot, or 0 for any other file.
    fn store(&mut self, write: Write, snapshot: Option<Vec<u8>>, random: &mut Random) -> u64 {
        let stored = &mut self.stored;
        match write {
            Write::Keys { batches, covered } => {
                // A journal may keep batches that the snapshot holds, too.
                if random.chance(0.3) {
                    forget(&mut stored.keys, self.last.0, covered);
                }
                self.last.0 += batches.len() as u64;
                stored.keys.extend(batches);
                return self.last.0;
            }
            Write::Tasks { batches } => {
                self.last.1 += batches.len() as u64;
                stored.tasks.extend(batches);
                return self.last.1;
            }
            Write::Node { cluster, is_joining, .. } => {
                (stored.cluster, stored.is_joining, stored.node) = (cluster, is_joining, snapshot);
                return stored.node.as_ref().map_or(0, Vec::len) as u64;
            }
            Write::TaskSnapshot { pieces, covered } => {
                stored.task_snapshot = Some(pieces.concat());
                forget(&mut stored.tasks, self.last.1, covered);
            }
            Write::Committee { bytes, replace: true } => {
                (stored.committee_synced, stored.committee) = (bytes.len(), Some(bytes));
            }
            Write::Committee { bytes, replace: false } => stored.committee.get_or_insert_default().extend(bytes),
        }
        0
    }
}

/// Removes the batches up to the number `covered` from a journal that ends with the number `last`.
fn forget(journal: &mut Vec<Batch>, last: u64, covered: u64) {
    journal.drain(..journal.len().saturating_sub(last.saturating_sub(covered) as usize));
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::random::Stream;

    #[test]
    fn a_kill_keeps_synced_bytes_and_any_beginning_of_an_append() {
        let random = &mut Random::new(1, Stream::Members);
        let log = |_| {
            let mut disk = Disk::default();
            disk.begin(Instant::ZERO, Write::Committee { bytes: b"ab".to_vec(), replace: true }, None).unwrap();
            assert_eq!(disk.finish(Instant::ZERO, File::Committee, random), Ok(0));
            disk.begin(Instant::ZERO, Write::Committee { bytes: b"cd".to_vec(), replace: false }, None).unwrap();
            disk.lose_power(Instant::ZERO, random);
            assert_eq!(disk.stored.committee_synced, 2);
            String::from_utf8(disk.stored.committee.unwrap()).unwrap()
        };
        assert_eq!((0..100).map(log).collect::<BTreeSet<_>>(), ["ab", "abc", "abcd"].map(String::from).into());
    }
}
