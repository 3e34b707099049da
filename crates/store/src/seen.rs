//! Ids of the last messages that this member received. Its next generation gets those messages again from the others'
//! histories, and must not hand them out again.
//!
//! ```text
//! messages.seen, messages.seen.old    id 16 | generation 8 | number 8, for each message
//! ```
//! Ids are written without waiting for the disk. They survive the process, and a loss of power costs a repetition.

use std::collections::HashSet;
use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::{FileExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};

use gossip_core::NodeId;
use gossip_core::broadcast::MessageId;

const FILE: &str = "messages.seen";
const OLD: &str = "messages.seen.old";
const LEN: usize = 32;

/// The ids of the last received messages, so that a restarted member does not hand those out again.
#[derive(Debug)]
pub struct Seen {
    folder: PathBuf,
    file: File,
    /// Number of ids in the file, and the maximum before a new file is begun.
    len: usize,
    max: usize,
}

impl Seen {
    /// Reads the ids that former generations received. None if there was no such generation, or it was always alone.
    pub fn read(folder: &Path) -> io::Result<Option<HashSet<MessageId>>> {
        let mut seen = None;
        for name in [OLD, FILE] {
            match std::fs::read(folder.join(name)) {
                Ok(bytes) => seen.get_or_insert_with(HashSet::new).extend(bytes.chunks_exact(LEN).filter_map(decode)),
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                Err(error) => return Err(error),
            }
        }
        Ok(seen)
    }

    /// Opens the file, or creates it. At least the last `max` ids are kept.
    pub fn open(folder: &Path, max: usize) -> io::Result<Self> {
        let file = OpenOptions::new().write(true).create(true).truncate(false).mode(0o600).open(folder.join(FILE))?;
        // A crash may have cut off the last id. The next one overwrites it.
        let len = usize::try_from(file.metadata()?.len()).unwrap_or(usize::MAX);
        Ok(Self { folder: folder.to_path_buf(), file, len: len / LEN, max })
    }

    /// Adds an id. A full file is put aside first, and a new one begun.
    pub fn add(&mut self, id: MessageId) -> io::Result<()> {
        if self.len >= self.max {
            // The file is gone already if an earlier call failed after the rename.
            if self.folder.join(FILE).exists() {
                std::fs::rename(self.folder.join(FILE), self.folder.join(OLD))?;
            }
            *self = Self::open(&self.folder, self.max)?;
        }
        let mut bytes = [0; LEN];
        bytes[..16].copy_from_slice(id.origin.as_bytes());
        bytes[16..24].copy_from_slice(&id.generation.to_be_bytes());
        bytes[24..].copy_from_slice(&id.sequence.to_be_bytes());
        // The next id overwrites the half of one that a full disk took.
        self.file.write_all_at(&bytes, (self.len * LEN) as u64)?;
        self.len += 1;
        Ok(())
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
    fn half_an_id_of_a_failed_write_costs_none_of_the_later_ones() {
        let folder = tempfile::tempdir().unwrap();
        let mut seen = Seen::open(folder.path(), 10).unwrap();
        std::fs::write(folder.path().join(FILE), [9; 7]).unwrap();
        seen.add(id(1)).unwrap();
        assert_eq!(Seen::read(folder.path()).unwrap(), Some([id(1)].into()));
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
