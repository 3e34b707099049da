//! Persists the ids of recently received broadcast messages. After a restart, other members resend these messages from
//! their caches, and the ids prevent duplicate delivery.
//!
//! ```text
//! messages.seen, messages.seen.old    "gossipS2" | records
//! record                              id 16 | generation 8 | number 8 | checksum of these 8
//! ```
//! Files up to version 0.1.2 have neither the first 8 bytes nor checksums.
//!
//! Writes are not synced. They survive a process crash, but a power failure can cause duplicate deliveries.

use std::collections::HashSet;
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};

use gossip_core::NodeId;
use gossip_core::broadcast::MessageId;

use crate::system::FileExt as _;
use crate::{atomic, checksum};

const FILE: &str = "messages.seen";
const OLD: &str = "messages.seen.old";
const MAGIC: &[u8] = b"gossipS2";
/// Length of an id, and of an id with its checksum, in bytes.
const ID_LEN: usize = 32;
const RECORD_LEN: usize = ID_LEN + 8;

/// The ids of recently received messages, used for deduplication after a restart.
#[derive(Debug)]
pub struct Seen {
    folder: PathBuf,
    file: File,
    /// Number of ids in the file, and the limit at which it is rotated.
    len: usize,
    max: usize,
}

impl Seen {
    /// Reads the ids received by previous runs, skipping corrupt records with a warning. Returns `None` if there was no
    /// previous run, or if the member was always alone.
    pub fn read(folder: &Path) -> io::Result<Option<HashSet<MessageId>>> {
        let mut seen = None;
        for name in [OLD, FILE] {
            let path = folder.join(name);
            let Some(bytes) = read_file(&path)? else { continue };
            let records = decode_all(&bytes);
            if let damaged @ 1.. = records.iter().filter(|record| record.is_none()).count() {
                tracing::warn!("{} is damaged, so up to {damaged} messages may be repeated", path.display());
            }
            seen.get_or_insert_with(HashSet::new).extend(records.into_iter().flatten());
        }
        Ok(seen)
    }

    /// Opens the file, or creates it. At least the last `max` ids are kept.
    pub fn open(folder: &Path, max: usize) -> io::Result<Self> {
        let path = folder.join(FILE);
        let bytes = read_file(&path)?.unwrap_or_default();
        // Rewrite the ids to migrate a legacy file, and so that corruption is reported only once.
        let ids: Vec<MessageId> = decode_all(&bytes).into_iter().flatten().collect();
        let mut content = MAGIC.to_vec();
        content.extend(ids.iter().flat_map(|id| encode(*id)));
        let is_unchanged = bytes.starts_with(&content) && bytes.len() - content.len() < RECORD_LEN;
        if !is_unchanged && !ids.is_empty() {
            atomic::write(folder, FILE, &content)?;
        }
        let file = atomic::for_owner().create(true).truncate(ids.is_empty()).open(path)?;
        file.write_all_at(MAGIC, 0)?;
        // A crash may have cut off the last id. The next one overwrites it.
        Ok(Self { folder: folder.to_path_buf(), file, len: ids.len(), max })
    }

    /// Adds an id, rotating the file first if it is full.
    pub fn add(&mut self, id: MessageId) -> io::Result<()> {
        self.add_all(&[id])
    }

    /// Adds several ids, using one write per file.
    pub fn add_all(&mut self, mut ids: &[MessageId]) -> io::Result<()> {
        while !ids.is_empty() {
            if self.len >= self.max {
                self.begin_next_file()?;
            }
            let (fitting, rest) = ids.split_at(self.max.saturating_sub(self.len).clamp(1, ids.len()));
            let records: Vec<_> = fitting.iter().copied().map(encode).collect();
            // If a full disk causes a partial write, the next call overwrites it.
            self.file.write_all_at(records.as_flattened(), (MAGIC.len() + self.len * RECORD_LEN) as u64)?;
            self.len += fitting.len();
            ids = rest;
        }
        Ok(())
    }

    fn begin_next_file(&mut self) -> io::Result<()> {
        // The file is gone already if an earlier call failed after the rename.
        if self.folder.join(FILE).exists() {
            std::fs::rename(self.folder.join(FILE), self.folder.join(OLD))?;
        }
        *self = Self::open(&self.folder, self.max)?;
        Ok(())
    }
}

fn read_file(path: &Path) -> io::Result<Option<Vec<u8>>> {
    match std::fs::read(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        read => read.map(Some),
    }
}

fn encode(id: MessageId) -> [u8; RECORD_LEN] {
    let mut bytes = [0; RECORD_LEN];
    bytes[..16].copy_from_slice(id.origin.as_bytes());
    bytes[16..24].copy_from_slice(&id.generation.to_be_bytes());
    bytes[24..ID_LEN].copy_from_slice(&id.sequence.to_be_bytes());
    let sum = checksum(&[&bytes[..ID_LEN]]);
    bytes[ID_LEN..].copy_from_slice(&sum);
    bytes
}

/// Returns the id of each whole record of a file, or `None` for a damaged one.
fn decode_all(bytes: &[u8]) -> Vec<Option<MessageId>> {
    let checked = |record: &[u8; RECORD_LEN]| decode(&record[..ID_LEN]).filter(|id| encode(*id) == *record);
    let records = bytes.get(MAGIC.len()..).unwrap_or_default().as_chunks().0.iter().map(checked);
    // A valid first record identifies the format even if the magic bytes are corrupt.
    if bytes.starts_with(MAGIC) || records.clone().next().flatten().is_some() {
        records.collect()
    } else {
        bytes.as_chunks::<ID_LEN>().0.iter().map(|id| decode(id)).collect()
    }
}

fn decode(bytes: &[u8]) -> Option<MessageId> {
    let (origin, rest) = bytes.split_first_chunk::<16>()?;
    let (generation, rest) = rest.split_first_chunk::<8>()?;
    let sequence = u64::from_be_bytes(rest.try_into().ok()?);
    Some(MessageId { origin: NodeId::from_bytes(*origin), generation: u64::from_be_bytes(*generation), sequence })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(sequence: u64) -> MessageId {
        MessageId { origin: NodeId::from_name("a"), generation: 7, sequence }
    }

    #[test]
    fn the_last_names_come_back_and_the_files_stay_small() {
        let folder = tempfile::tempdir().unwrap();
        assert_eq!(Seen::read(folder.path()).unwrap(), None);
        let mut seen = Seen::open(folder.path(), 10).unwrap();
        assert_eq!(Seen::read(folder.path()).unwrap(), Some(HashSet::new()));
        (1..=35).for_each(|sequence| seen.add(id(sequence)).unwrap());
        let kept = Seen::read(folder.path()).unwrap().unwrap();
        assert!((26..=35).all(|sequence| kept.contains(&id(sequence))) && kept.len() <= 20, "{}", kept.len());
    }

    #[test]
    fn a_batch_continues_in_the_next_file() {
        let folder = tempfile::tempdir().unwrap();
        let mut seen = Seen::open(folder.path(), 10).unwrap();
        let ids: Vec<_> = (1..=35).map(id).collect();
        ids.chunks(13).for_each(|batch| seen.add_all(batch).unwrap());
        assert_eq!(Seen::read(folder.path()).unwrap(), Some((21..=35).map(id).collect()));
    }

    #[test]
    fn half_an_id_of_a_failed_write_costs_none_of_the_later_ones() {
        let folder = tempfile::tempdir().unwrap();
        let mut seen = Seen::open(folder.path(), 10).unwrap();
        std::fs::write(folder.path().join(FILE), [MAGIC, &[9; 7]].concat()).unwrap();
        seen.add(id(1)).unwrap();
        assert_eq!(Seen::read(folder.path()).unwrap(), Some([id(1)].into()));
    }

    #[test]
    fn a_flipped_bit_costs_one_id_at_most_and_makes_up_none() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join(FILE);
        let mut seen = Seen::open(folder.path(), 10).unwrap();
        (1..=2).for_each(|sequence| seen.add(id(sequence)).unwrap());
        let good = std::fs::read(&file).unwrap();
        for bit in 0..8 * good.len() {
            let mut bad = good.clone();
            bad[bit / 8] ^= 1 << (bit % 8);
            std::fs::write(&file, bad).unwrap();
            let kept = Seen::read(folder.path()).unwrap().unwrap();
            assert!(!kept.is_empty() && kept.is_subset(&[id(1), id(2)].into()), "bit {bit}");
        }
    }

    #[test]
    fn a_file_of_the_released_version_is_read_and_continued() {
        let folder = tempfile::tempdir().unwrap();
        let released = [&encode(id(1))[..ID_LEN], &encode(id(2))[..ID_LEN]].concat();
        std::fs::write(folder.path().join(FILE), released).unwrap();
        assert_eq!(Seen::read(folder.path()).unwrap(), Some([id(1), id(2)].into()));
        Seen::open(folder.path(), 10).unwrap().add(id(3)).unwrap();
        assert_eq!(Seen::read(folder.path()).unwrap(), Some([id(1), id(2), id(3)].into()));
    }

    #[test]
    fn a_name_that_was_cut_off_costs_none_of_the_others() {
        let folder = tempfile::tempdir().unwrap();
        Seen::open(folder.path(), 10).unwrap().add(id(1)).unwrap();
        let file = folder.path().join(FILE);
        let bytes = std::fs::read(&file).unwrap();
        std::fs::write(&file, [&bytes[..], &bytes[..7]].concat()).unwrap();
        Seen::open(folder.path(), 10).unwrap().add(id(2)).unwrap();
        assert_eq!(Seen::read(folder.path()).unwrap(), Some([id(1), id(2)].into()));
    }
}
