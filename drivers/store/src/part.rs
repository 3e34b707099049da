//! A subdirectory of the data directory with its own journal and snapshot, as used by the task queue.
//!
//! ```text
//! state.bin    "gossipP2" | number of the last batch that it contains 8 | state | checksum of all before 8
//! ```
//! Version 0.1.1 wrote only the number and the state. The first byte of such a file is 0.

use std::io::Write as _;
use std::path::{Path, PathBuf};

use crate::error::{Error, ErrorKind};
use crate::journal::{Batch, Journal};
use crate::{atomic, checksum};

const STATE: &str = "state.bin";
const MAGIC: &[u8] = b"gossipP2";

/// An open subfolder. The lock on the data directory protects it, too.
#[derive(Debug)]
pub struct Part {
    folder: PathBuf,
    journal: Journal,
    /// The number of the last batch in the snapshot.
    covered: u64,
}

/// The content of a subfolder: the snapshot, and the batches that followed it.
#[derive(Debug)]
pub struct Saved {
    /// The newest snapshot, if there is one.
    pub state: Option<Vec<u8>>,
    /// The batches after it, in their order.
    pub batches: Vec<Batch>,
}

impl Part {
    /// Opens the subfolder `name` of the data directory, or creates it.
    pub fn open(data_dir: &Path, name: &str) -> Result<(Self, Saved), Error> {
        let folder = data_dir.join(name);
        atomic::create_folder(&folder).map_err(|error| Error::cannot("create", &folder, &error))?;
        let file = folder.join(STATE);
        let damaged = |reason: &str| Error::damaged(&file, reason).hint(hint(&folder));
        let snapshot =
            atomic::read(&file)?.map(|bytes| decode(&bytes).map(|(covered, state)| (covered, state.to_vec())));
        let (covered, state) =
            snapshot.transpose().map_err(damaged)?.map_or((0, None), |(covered, state)| (covered, Some(state)));
        let (journal, _) = Journal::open(&folder)?;
        let (first, last) = journal.numbers();
        if first > 1 && state.is_none() {
            let message = format!("{} is missing, but the journal begins with batch {first}", file.display());
            return Err(Error::new(ErrorKind::Damaged, &file, message).hint(hint(&folder)));
        }
        if first <= last && !(first.saturating_sub(1)..=last).contains(&covered) {
            return Err(damaged(&format!("it ends with batch {covered}, but the journal has {first} to {last}")));
        }
        let mut part = Self { folder, journal, covered };
        if let Some(state) = state.as_ref().filter(|_| covered > last) {
            // The journal was moved away. The new one counts from 1, and the snapshot contains none of its batches.
            part.covered = 0;
            part.save(state, 0)?;
        }
        let batches =
            part.journal.batches()?.zip(first..).filter(|(batch, number)| batch.is_err() || *number > covered);
        let batches = batches.map(|(batch, _)| batch).collect::<Result<_, _>>()?;
        Ok((part, Saved { state, batches }))
    }

    /// Appends batches. They are on disk when this returns. After an error, append them again.
    pub fn append(&mut self, batches: &[Batch]) -> Result<u64, Error> {
        self.journal.append(batches, self.covered)
    }

    /// Replaces the snapshot by one that contains all batches up to this number.
    pub fn save(&mut self, state: &[u8], covered: u64) -> Result<(), Error> {
        self.save_pieces(&[state], covered)
    }

    /// Like [`Self::save`], but takes the snapshot in chunks.
    pub fn save_pieces(&mut self, state: &[impl AsRef<[u8]>], covered: u64) -> Result<(), Error> {
        // A caller that has appended nothing yet does not know the number of the snapshot that it restored.
        let covered = covered.max(self.covered);
        let head = [MAGIC, &covered.to_be_bytes()].concat();
        let mut pieces: Vec<&[u8]> = std::iter::once(head.as_slice()).chain(state.iter().map(AsRef::as_ref)).collect();
        let sum = checksum(&pieces);
        pieces.push(&sum);
        let written =
            atomic::write_with(&self.folder, STATE, |file| pieces.iter().try_for_each(|it| file.write_all(it)));
        written.map_err(|error| Error::cannot("write", &self.folder.join(STATE), &error))?;
        self.covered = covered;
        Ok(())
    }

    /// The error for a snapshot or a batch that cannot be read.
    pub fn damaged(&self) -> Error {
        Error::new(ErrorKind::Damaged, &self.folder, format!("{} is damaged", self.folder.display()))
            .hint(hint(&self.folder))
    }
}

fn hint(folder: &Path) -> String {
    format!("restore {} from a backup, or move it away: other members still keep copies of the tasks", folder.display())
}

/// Splits a snapshot into the number of its last batch and its state.
fn decode(bytes: &[u8]) -> Result<(u64, &[u8]), &'static str> {
    let short = "it is truncated";
    let content = if bytes.first() == Some(&0) {
        bytes
    } else {
        let (checked, sum) = bytes.split_last_chunk().ok_or(short)?;
        checked.strip_prefix(MAGIC).filter(|_| checksum(&[checked]) == *sum).ok_or("its checksum does not match")?
    };
    let (covered, state) = content.split_first_chunk().ok_or(short)?;
    Ok((u64::from_be_bytes(*covered), state))
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    fn batch(writes: &[u8]) -> Batch {
        Batch { generation: 1, writes: writes.into() }
    }

    #[test]
    fn a_snapshot_replaces_the_batches_that_it_contains() {
        let folder = tempfile::tempdir().unwrap();
        let (mut part, saved) = Part::open(folder.path(), "tasks").unwrap();
        assert!(saved.state.is_none() && saved.batches.is_empty());
        let last = part.append(&[batch(b"a"), batch(b"b")]).unwrap();
        part.save(b"ab", last).unwrap();
        part.append(&[batch(b"c")]).unwrap();
        drop(part);
        let (_, saved) = Part::open(folder.path(), "tasks").unwrap();
        assert_eq!((saved.state, saved.batches), (Some(b"ab".to_vec()), vec![batch(b"c")]));
    }

    #[test]
    fn a_snapshot_of_the_released_version_opens() {
        let folder = tempfile::tempdir().unwrap();
        Part::open(folder.path(), "tasks").unwrap().0.append(&[batch(b"a"), batch(b"b")]).unwrap();
        fs::write(folder.path().join("tasks").join(STATE), b"\0\0\0\0\0\0\0\x01a").unwrap();
        let (_, saved) = Part::open(folder.path(), "tasks").unwrap();
        assert_eq!((saved.state, saved.batches), (Some(b"a".to_vec()), vec![batch(b"b")]));
    }

    #[test]
    fn a_missing_or_older_snapshot_is_named_once_the_journal_was_cut() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("tasks").join(STATE);
        let (mut part, _) = Part::open(folder.path(), "tasks").unwrap();
        part.save(b"", 0).unwrap();
        let older = fs::read(&file).unwrap();
        let last = part.append(&[batch(&vec![0; 1 << 20])]).unwrap();
        part.save(b"large", last).unwrap();
        part.append(&[batch(b"c")]).unwrap();
        drop(part);
        fs::write(&file, older).unwrap();
        assert!(Part::open(folder.path(), "tasks").unwrap_err().message.contains("it ends with batch 0"));
        fs::remove_file(&file).unwrap();
        assert!(Part::open(folder.path(), "tasks").unwrap_err().message.contains("state.bin is missing"));
    }

    #[test]
    fn batches_count_after_the_journal_was_moved_away() {
        let folder = tempfile::tempdir().unwrap();
        let (mut part, _) = Part::open(folder.path(), "tasks").unwrap();
        let last = part.append(&[batch(b"a"), batch(b"b")]).unwrap();
        part.save(b"ab", last).unwrap();
        drop(part);
        for name in crate::journal::FILES {
            fs::remove_file(folder.path().join("tasks").join(name)).unwrap();
        }
        Part::open(folder.path(), "tasks").unwrap().0.append(&[batch(b"c")]).unwrap();
        let (_, saved) = Part::open(folder.path(), "tasks").unwrap();
        assert_eq!((saved.state, saved.batches), (Some(b"ab".to_vec()), vec![batch(b"c")]));
    }

    #[test]
    fn a_snapshot_that_is_cut_off_is_refused() {
        let folder = tempfile::tempdir().unwrap();
        drop(Part::open(folder.path(), "tasks").unwrap());
        fs::write(folder.path().join("tasks").join(STATE), b"short").unwrap();
        assert!(Part::open(folder.path(), "tasks").unwrap_err().message.contains("state.bin is damaged"));
    }
}
