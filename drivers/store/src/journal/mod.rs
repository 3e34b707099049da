//! A journal: an append-only file of numbered *batches*, which hold the changes since the last snapshot.
//!
//! An append is one write and one sync. When a snapshot *covers* the older batches, which means that it holds their
//! changes, the file is replaced by a copy of the newer ones. The file is also replaced after a failed sync, because
//! Linux may then mark pages as clean that never reached the disk.
//!
//! A crash can leave the last append incomplete, or *torn*. Such an append is cut off when the journal is opened. A
//! second file, the *mark*, holds the number of a batch that is known to be synced. A journal that ends before that
//! batch is not torn but damaged.

mod record;
#[cfg(test)]
mod tests;

use std::fs::{File, OpenOptions};
use std::io::{self, BufWriter, Write as _};
use std::path::{Path, PathBuf};

use gossip_handle::logging;

use crate::atomic;
use crate::error::{Error, ErrorKind};
use crate::mark::{self, Mark};
use crate::migration::redb_journal;
use crate::system::FileExt as _;
pub(crate) use record::VALID_FIRST_NUMBERS;
use record::{PlaceInAppend, Position, Reader};

pub(crate) const JOURNAL_FILE: &str = "journal.log";
/// The file with the number of the last batch that is known to be synced.
const MARK_FILE: &str = "journal.mark";
/// The journal of versions 0.1.0 and 0.1.1, a redb database. Its batches are migrated to [`JOURNAL_FILE`].
const LEGACY_FILE: &str = "journal.redb";
/// The content of [`LEGACY_FILE`] after the migration. It makes the old versions refuse to start. If the file were
/// removed, they would start with an empty journal.
const MIGRATION_NOTICE: &[u8] =
    b"The journal is in journal.log. This file stops versions up to 0.1.1, which cannot read that.\n";
/// The names of all files that belong to a journal.
pub(crate) const FILES: [&str; 3] = [JOURNAL_FILE, MARK_FILE, LEGACY_FILE];
/// Bytes that are read and written back at a time when unsynced batches are rewritten.
const REWRITE_CHUNK_LEN: usize = 1 << 16;

/// One record of a journal: writes that are saved together, all or none.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Batch {
    /// The newest generation of this member among the writes. In the journal of a
    /// [`Part`](crate::Part), the caller may store any number here.
    pub generation: u64,
    /// The encoded writes. The journal does not interpret them.
    pub writes: Vec<u8>,
}

/// The changes since the last snapshot, as numbered batches.
#[derive(Debug)]
pub struct Journal {
    folder: PathBuf,
    file: File,
    mark: Mark,
    layout: Layout,
    state: FileState,
    /// The number of the last batch that a snapshot covers, as the latest append gave it. The file is compacted only
    /// when this number grows, so a failed compaction is not repeated with every append.
    covered: u64,
}

/// Where the complete batches are in the journal file.
#[derive(Debug)]
struct Layout {
    /// The number of the first batch in the file. If the file has none, the number that the next batch will get.
    first_number: u64,
    /// The byte offset at which each batch begins.
    batch_offsets: Vec<u64>,
    /// The byte offset at which the last batch ends, and the next append begins.
    end_offset: u64,
}

/// Whether the journal file needs a repair before the next append.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum FileState {
    /// The file holds only complete, synced batches.
    Intact,
    /// A write has failed, and may have left bytes after the last batch.
    NeedsTruncation,
    /// A sync or a replacement of the file has failed, so it is unknown what the disk holds.
    NeedsRewrite,
}

/// The result of reading through a journal file.
struct Scan {
    layout: Layout,
    /// The highest generation among the batches. `None` if there are no batches.
    highest_generation: Option<u64>,
}

impl Layout {
    fn new(first_number: u64) -> Self {
        Self { first_number, batch_offsets: Vec::new(), end_offset: record::HEADER_LEN }
    }

    /// Returns the number of the last batch. If the file has none, that is `first_number - 1`.
    fn last_number(&self) -> u64 {
        self.first_number - 1 + self.batch_offsets.len() as u64
    }

    /// Adds a batch that follows the last one and ends at `end_offset`.
    fn push_batch(&mut self, end_offset: u64) {
        self.batch_offsets.push(self.end_offset);
        self.end_offset = end_offset;
    }

    /// Returns the byte offset of the batch with this number, or the end of the last batch if the number is higher.
    fn offset_of(&self, number: u64) -> u64 {
        let index = usize::try_from(number.saturating_sub(self.first_number)).unwrap_or(usize::MAX);
        self.batch_offsets.get(index).copied().unwrap_or(self.end_offset)
    }
}

impl Journal {
    /// Opens and verifies the journal in a directory, or creates one. Also returns the highest generation among its
    /// batches.
    pub(crate) fn open(folder: &Path) -> Result<(Self, Option<u64>), Error> {
        let path = folder.join(JOURNAL_FILE);
        let mark_path = folder.join(MARK_FILE);
        let marked_number =
            mark::read(&mark_path).map_err(|error| error.hint_if_damaged(RECOVERY_HINT))?.map(u64::from_be_bytes);
        create_or_migrate(folder, marked_number)?;

        let last_synced = marked_number.unwrap_or(0);
        let Scan { layout, highest_generation } = scan_and_verify(&path, last_synced)?;
        let file =
            open_for_append(&path, &layout, last_synced).map_err(|error| Error::cannot("write", &path, &error))?;

        // All batches are synced now, so the mark can move to the last one.
        let mark_bytes = layout.last_number().to_be_bytes();
        let mark_error = |error| Error::cannot("write", &mark_path, &error);
        let mark = Mark::open(folder, MARK_FILE, &mark_bytes).map_err(mark_error)?;
        mark.set(&mark_bytes).map_err(mark_error)?;

        let journal = Self { folder: folder.into(), file, mark, layout, state: FileState::Intact, covered: 0 };
        Ok((journal, highest_generation))
    }

    /// Returns the numbers of the first batch and of the last. A new, empty journal returns 1 and 0.
    pub(crate) fn numbers(&self) -> (u64, u64) {
        (self.layout.first_number, self.layout.last_number())
    }

    /// Reads the batches one by one, oldest first.
    ///
    /// # Errors
    /// If the file cannot be read.
    pub fn batches(&self) -> Result<impl Iterator<Item = Result<Batch, Error>> + use<>, Error> {
        let path = self.folder.join(JOURNAL_FILE);
        let start = Position { offset: record::HEADER_LEN, number: self.layout.first_number };
        let mut reader = File::open(&path)
            .and_then(|file| Reader::new(file, start, self.layout.end_offset))
            .map_err(|error| Error::cannot("read", &path, &error))?;

        let batch_count = self.layout.batch_offsets.len();
        Ok((0..batch_count).map(move |_| reader.read_batch().map_err(|error| Error::cannot("read", &path, &error))))
    }

    /// Appends batches and returns the number of the last one. They are on disk when this returns. Batches up to the
    /// number `covered` are in a snapshot, so the journal may drop them.
    ///
    /// # Errors
    /// If a write or a sync fails. The batches may or may not be in the journal, and it is safe to append them again.
    pub fn append(&mut self, batches: &[Batch], covered: u64) -> Result<u64, Error> {
        self.repair_and_compact(covered)
            .and_then(|()| self.write_and_sync(batches))
            .map_err(|error| Error::cannot("write", &self.folder.join(JOURNAL_FILE), &error))
    }

    /// Repairs what a failed append has left behind, and drops the batches up to the number `covered`.
    fn repair_and_compact(&mut self, covered: u64) -> io::Result<()> {
        let first_to_keep = covered.saturating_add(1).clamp(self.layout.first_number, self.layout.last_number() + 1);

        if self.state == FileState::NeedsRewrite {
            self.rewrite_from(first_to_keep)?;
            let path = self.folder.join(JOURNAL_FILE);
            logging::emit(move || tracing::warn!("{} could not be synced and was rewritten", path.display()));
        } else {
            let has_new_snapshot = covered > self.covered;
            self.covered = covered;
            if has_new_snapshot && first_to_keep > self.layout.first_number {
                match self.rewrite_from(first_to_keep) {
                    Ok(()) => {}
                    Err(error) if self.state == FileState::NeedsRewrite => return Err(error),
                    // The old file is still in place, so the append can go on without the compaction.
                    Err(error) => {
                        let message = format!("cannot truncate {}: {error}", self.folder.join(JOURNAL_FILE).display());
                        logging::emit(move || tracing::warn!("{message}"));
                    }
                }
            }
        }

        if self.state == FileState::NeedsTruncation {
            self.file.set_len(self.layout.end_offset)?;
        }
        Ok(())
    }

    /// Writes the batches at the end of the file, syncs it, and updates the mark. Returns the last batch's number.
    fn write_and_sync(&mut self, batches: &[Batch]) -> io::Result<u64> {
        let mut bytes = Vec::new();
        let mut end_offsets = Vec::new();
        let mut last_number = self.layout.last_number();
        for batch in batches {
            last_number += 1;
            let place = if end_offsets.is_empty() { PlaceInAppend::First } else { PlaceInAppend::Later };
            record::encode(&mut bytes, last_number, batch, place);
            end_offsets.push(self.layout.end_offset + bytes.len() as u64);
        }

        // Before each step, set the state that the file is in if that step fails.
        self.state = FileState::NeedsTruncation;
        self.file.write_all_at(&bytes, self.layout.end_offset)?;
        self.state = FileState::NeedsRewrite;
        self.file.sync_data()?;
        self.state = FileState::Intact;

        for end_offset in end_offsets {
            self.layout.push_batch(end_offset);
        }
        self.mark.set(&last_number.to_be_bytes())?;
        Ok(last_number)
    }

    /// Replaces the file atomically by a copy of its batches from `first_number` on. Verifies their checksums.
    fn rewrite_from(&mut self, first_number: u64) -> io::Result<()> {
        let start = Position { offset: self.layout.offset_of(first_number), number: first_number };
        // On Windows a failed replacement has closed the old file, which still has the journal's name.
        let old_file = if cfg!(windows) { File::open(self.folder.join(JOURNAL_FILE)) } else { self.file.try_clone() };
        let mut reader = Reader::new(old_file?, start, self.layout.end_offset)?;
        let batches = (first_number..=self.layout.last_number()).map(|_| reader.read_batch());
        let mut new_layout = Layout::new(first_number);
        let new_file =
            atomic::prepare(&self.folder, JOURNAL_FILE, |file| write_new_journal(file, &mut new_layout, batches))?;

        // If the replacement fails, it is unknown which of the two files has the journal's name.
        self.state = FileState::NeedsRewrite;
        if cfg!(windows) {
            // Only some file systems of Windows can replace an open file, so close both handles of the old one.
            drop(reader);
            self.file = new_file.try_clone()?;
        }
        atomic::replace(&self.folder, JOURNAL_FILE)?;

        self.file = new_file;
        self.layout = new_layout;
        self.state = FileState::Intact;
        Ok(())
    }
}

/// Writes a header and the batches into an empty file, and records their offsets in `layout`.
fn write_new_journal(
    file: &mut File,
    layout: &mut Layout,
    batches: impl Iterator<Item = io::Result<Batch>>,
) -> io::Result<()> {
    let mut writer = BufWriter::new(file);
    writer.write_all(&record::encode_header(layout.first_number))?;

    let mut record_bytes = Vec::new();
    for batch in batches {
        record_bytes.clear();
        record::encode(&mut record_bytes, layout.last_number() + 1, &batch?, PlaceInAppend::First);
        writer.write_all(&record_bytes)?;
        layout.push_batch(layout.end_offset + record_bytes.len() as u64);
    }
    writer.flush()
}

/// Makes sure that the journal file exists: creates an empty one in a new directory, or migrates the legacy journal.
/// `marked_number` is the batch number in the mark file, if that exists.
///
/// The legacy file stays valid until the migration notice replaces it in the last step. So a migration that a crash has
/// interrupted is repeated at the next start.
fn create_or_migrate(folder: &Path, marked_number: Option<u64>) -> Result<(), Error> {
    let path = folder.join(JOURNAL_FILE);
    let legacy_path = folder.join(LEGACY_FILE);
    let legacy_bytes = atomic::read(&legacy_path)?;
    let is_migrated = legacy_bytes.as_deref() == Some(MIGRATION_NOTICE);

    match legacy_bytes {
        Some(bytes) if !is_migrated => {
            let hint =
                if path.exists() { "remove it: it has been replaced by journal.log" } else { LEGACY_RECOVERY_HINT };
            let legacy_error = |reason: String| Error::damaged(&legacy_path, reason).hint(hint);
            let (first_number, batches) = redb_journal::read(bytes).map_err(legacy_error)?;
            let last_number = first_number - 1 + batches.len() as u64;
            check_no_synced_batch_lost(last_number, marked_number.unwrap_or(0)).map_err(legacy_error)?;
            create_journal_file(folder, first_number, batches)?;
        }
        _ if path.exists() => {}
        _ if marked_number.is_none() => create_journal_file(folder, 1, Vec::new())?,
        // The mark shows that the directory once had a journal.
        _ => {
            let missing_path = if is_migrated { &path } else { &legacy_path };
            let hint = if is_migrated { RECOVERY_HINT } else { LEGACY_RECOVERY_HINT };
            let mark_path = folder.join(MARK_FILE);
            let message = format!("{} is missing, but {} exists", missing_path.display(), mark_path.display());
            return Err(Error::new(ErrorKind::Damaged, missing_path, message).hint(hint));
        }
    }

    if !is_migrated {
        atomic::write(folder, LEGACY_FILE, MIGRATION_NOTICE)
            .map_err(|error| Error::cannot("write", &legacy_path, &error))?;
    }
    Ok(())
}

/// Creates the journal file atomically, with these batches numbered from `first_number`.
fn create_journal_file(folder: &Path, first_number: u64, batches: Vec<Batch>) -> Result<(), Error> {
    let mut layout = Layout::new(first_number);
    let batches = batches.into_iter().map(Ok);
    atomic::write_with(folder, JOURNAL_FILE, |file| write_new_journal(file, &mut layout, batches))
        .map_err(|error| Error::cannot("write", &folder.join(JOURNAL_FILE), &error))?;
    Ok(())
}

/// Reads the whole file, and finds the batches before the first invalid record.
///
/// A crash can tear only the last append. So the file is damaged if another append follows an invalid record, or if the
/// valid batches end before the number `last_synced`.
fn scan_and_verify(path: &Path, last_synced: u64) -> Result<Scan, Error> {
    let read_error = |error| Error::cannot("read", path, &error);
    let Some(mut reader) = File::open(path).and_then(Reader::from_header).map_err(read_error)? else {
        return Err(damaged_error(path, "it does not start with a journal header"));
    };

    let mut layout = Layout::new(reader.position.number);
    let mut highest_generation = None;
    let mut has_seen_invalid_record = false;
    while let Some(record) = reader.read_record().map_err(read_error)? {
        has_seen_invalid_record |= !record.is_valid;
        if !has_seen_invalid_record {
            layout.push_batch(reader.position.offset);
            highest_generation = highest_generation.max(Some(record.batch.generation));
        } else if record.is_valid && record.begins_append {
            let reason = format!("the checksum of batch {} does not match", layout.last_number() + 1);
            return Err(damaged_error(path, &reason));
        }
    }

    check_no_synced_batch_lost(layout.last_number(), last_synced).map_err(|reason| damaged_error(path, &reason))?;
    Ok(Scan { layout, highest_generation })
}

/// Fails if the journal's last batch has a lower number than one that is known to have been synced.
fn check_no_synced_batch_lost(last_number: u64, last_synced: u64) -> Result<(), String> {
    if last_synced > last_number {
        return Err(format!("it ends with batch {last_number}, but batch {last_synced} was written"));
    }
    Ok(())
}

/// Opens a verified journal file for appending, cuts off an incomplete last append, and syncs the file.
fn open_for_append(path: &Path, layout: &Layout, last_synced: u64) -> io::Result<File> {
    let file = OpenOptions::new().read(true).write(true).open(path)?;

    // If a sync failed in the previous run, the batches after `last_synced` may exist only in the page cache, marked as
    // clean. Write them again, so that the sync below takes them to the disk.
    let mut buffer = vec![0; REWRITE_CHUNK_LEN];
    for offset in (layout.offset_of(last_synced + 1)..layout.end_offset).step_by(REWRITE_CHUNK_LEN) {
        let len = (layout.end_offset - offset).min(REWRITE_CHUNK_LEN as u64) as usize;
        file.read_exact_at(&mut buffer[..len], offset)?;
        file.write_all_at(&buffer[..len], offset)?;
    }

    file.set_len(layout.end_offset)?;
    file.sync_data()?;
    Ok(file)
}

/// Returns the error for a journal whose checksums match, but whose batches the node cannot restore.
pub(crate) fn refused(folder: &Path, reason: &str) -> Error {
    damaged_error(&folder.join(JOURNAL_FILE), reason)
}

fn damaged_error(file: &Path, reason: &str) -> Error {
    Error::damaged(file, reason).hint(RECOVERY_HINT)
}

/// Tells the operator what to do about a damaged journal.
const RECOVERY_HINT: &str = "restore the whole directory from a backup, without committee.log, or move journal.log \
                             and journal.mark away: the agent then starts without the changes since the last \
                             state.bin, and recovers any that other members still have";
/// Tells the operator what to do about a damaged journal of versions 0.1.0 and 0.1.1.
const LEGACY_RECOVERY_HINT: &str = "restore the whole directory from a backup, without committee.log, or move \
                                    journal.redb and journal.mark away: the agent then starts without its writes \
                                    since the last state.bin, and recovers any that other members still have";
