//! The journal in a redb file: a copy-on-write B-tree, so that a crash leaves the old tree or the new one.
//!
//! Each append is one transaction with one fsync. Before a file is used, a copy in memory is checked down to the last
//! page. A damaged file is refused and left as it is.
//!
//! Batches that no snapshot holds are kept in memory, too. After a failed fsync Linux marks pages clean that never
//! reached the disk, older ones included. So the file is then given up, and a new one is written from memory.

mod disk;
mod memory;

use std::collections::VecDeque;
use std::fs;
use std::panic::{self, AssertUnwindSafe};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use redb::{Builder, Database, ReadableTable as _, TableDefinition};

use crate::atomic;
use crate::error::{Error, ErrorKind};
use crate::mark::{self, Mark};
use disk::Disk;
use memory::Memory;

const FILE: &str = "journal.redb";
const MARK: &str = "journal.mark";
/// The files of the journal.
pub(crate) const FILES: [&str; 2] = [FILE, MARK];
/// Name of a new journal while it is written, so that half a file is not taken for a damaged journal.
const NEXT: &str = "next-journal.redb";

/// The batches by number, without gaps. A value is the generation, 8 bytes, and then the writes.
const BATCHES: TableDefinition<'_, u64, &[u8]> = TableDefinition::new("batches");

/// Size of redb's page cache, in bytes: enough for the path to the newest batch.
const CACHE: usize = 1 << 20;
/// Batches that a snapshot holds are removed in the same commit as new ones are added: at this number of them, or of
/// bytes written since the last removal. That is so rare that few commits take longer for it.
const REMOVE_COUNT: u64 = 256;
const REMOVE_BYTES: usize = 1 << 20;

/// Writes that go to disk together.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Batch {
    /// The newest generation of this member among the writes. A [`Part`](crate::Part) takes any number.
    pub generation: u64,
    /// The writes, in the form that their layer restores.
    pub writes: Vec<u8>,
}

/// The content of the file when it was opened.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Found {
    /// The number of the first batch, or 0 if there is none.
    pub(crate) first: u64,
    pub(crate) batches: Vec<Batch>,
}

impl Found {
    pub(crate) fn last(&self) -> u64 {
        self.first + (self.batches.len() as u64).saturating_sub(1)
    }
}

/// The writes since the last snapshot, as numbered batches.
#[derive(Debug)]
pub struct Journal {
    folder: PathBuf,
    file: PathBuf,
    /// None after an error, after which redb has to be opened again.
    db: Option<Database>,
    /// Whether a sync has failed, so that the file is of no use any more.
    lost: Arc<AtomicBool>,
    mark: Mark,
    first: u64,
    last: u64,
    /// The newest batches, including all that no snapshot holds.
    kept: VecDeque<Batch>,
    /// Bytes written since batches were last removed.
    bytes: usize,
}

impl Journal {
    /// Opens the journal of a folder, or creates one, and reads it.
    pub(crate) fn open(folder: &Path) -> Result<(Self, Found), Error> {
        let (file, mark_file) = (folder.join(FILE), folder.join(MARK));
        let marked = mark::read(&mark_file).map_err(|error| error.hint(HINT))?.map(u64::from_be_bytes);
        let bytes = atomic::read(&file)?;
        let (found, is_clean) = match &bytes {
            Some(bytes) => check(bytes.clone()).map_err(|reason| damaged(&file, &reason))?,
            None if marked.is_some() => return Err(missing(&file, &mark_file)),
            None => (Found::default(), false),
        };
        let last = found.last();
        if let Some(marked) = marked.filter(|marked| *marked > last) {
            return Err(damaged(&file, &format!("it ends with batch {last}, but batch {marked} was written")));
        }
        if bytes.is_some() && !is_clean {
            tracing::warn!("{} needed a repair and is written again, with all its batches", file.display());
        }
        let kept: VecDeque<_> = found.batches.iter().cloned().collect();
        let written = match bytes.filter(|_| is_clean) {
            Some(bytes) => Disk::renew(&file, &bytes),
            None => create(folder, &Arc::default(), found.first, &kept).map(drop).map_err(Refused::into_io),
        };
        written.map_err(|error| Error::cannot("write", &file, &error))?;
        let mark =
            Mark::open(folder, MARK, &last.to_be_bytes()).map_err(|error| Error::cannot("open", &mark_file, &error))?;
        let lost = Arc::default();
        let db = Some(open(&file, &lost).map_err(|refused| Error::cannot("open", &file, &refused.into_io()))?);
        let bytes = found.batches.iter().map(|batch| batch.writes.len()).sum();
        let (folder, first) = (folder.to_path_buf(), found.first);
        Ok((Self { folder, file, db, lost, mark, first, last, kept, bytes }, found))
    }

    fn try_append(&mut self, batches: &[Batch], covered: u64) -> Result<u64, Refused> {
        if self.lost.load(Ordering::Relaxed) {
            self.write_anew()?;
        } else if self.db.is_none() {
            self.reopen()?;
        }
        let Some(db) = &self.db else { return Ok(self.last) };
        let (mut last, mut bytes, mut first) = (self.last, self.bytes, self.first);
        let transaction = db.begin_write()?;
        {
            let mut table = transaction.open_table(BATCHES)?;
            for batch in batches {
                last += 1;
                let value = batch.encode();
                table.insert(last, value.as_slice())?;
                bytes += value.len();
            }
            first = first.max(1);
            let enough = bytes >= REMOVE_BYTES || covered.saturating_sub(first) >= REMOVE_COUNT;
            // The newest batch stays: its number is needed.
            if enough && covered >= first && covered < last {
                table.retain_in(..=covered, |_, _| false)?;
                (first, bytes) = (covered + 1, 0);
            }
        }
        transaction.commit()?;
        (self.first, self.last, self.bytes) = (first, last, bytes);
        self.keep(batches, covered);
        self.mark.set(&last.to_be_bytes())?;
        Ok(last)
    }

    /// Keeps new batches in memory, and forgets old ones that a snapshot holds.
    fn keep(&mut self, batches: &[Batch], covered: u64) {
        self.kept.extend(batches.iter().cloned());
        let uncovered = self.last.saturating_sub(covered).max(1);
        while self.kept.len() as u64 > uncovered {
            self.kept.pop_front();
        }
    }

    /// Opens the file again after an error, and reads it: the last transaction may have reached the disk or not.
    fn reopen(&mut self) -> Result<(), Refused> {
        let db = open(&self.file, &self.lost)?;
        let found = batches(&db)?;
        (self.first, self.last) = (found.first, found.last());
        self.kept = found.batches.into();
        self.db = Some(db);
        Ok(())
    }

    /// Replaces a file that cannot be trusted by a new one with all batches in memory.
    fn write_anew(&mut self) -> Result<(), Refused> {
        self.db = None;
        let (lost, first) = (Arc::default(), self.last + 1 - self.kept.len() as u64);
        let db = create(&self.folder, &lost, first, &self.kept)?;
        tracing::warn!("{} could not be synced and was rewritten from memory", self.file.display());
        (self.db, self.lost) = (Some(db), lost);
        (self.first, self.bytes) = (first, self.kept.iter().map(|batch| batch.writes.len()).sum());
        Ok(())
    }

    /// Appends batches and returns the number of the last one. They are on disk when this returns. Batches up to the
    /// number `covered` are in a snapshot and may be forgotten.
    ///
    /// # Errors
    /// If the disk refuses. The batches may then be in the journal or not: append them again, which does no harm.
    pub fn append(&mut self, batches: &[Batch], covered: u64) -> Result<u64, Error> {
        // A panic in redb must fail this write, not the agent.
        let appended = panic::catch_unwind(AssertUnwindSafe(|| self.try_append(batches, covered)));
        let error = match appended {
            Ok(Ok(last)) => return Ok(last),
            Ok(Err(refused)) => refused.into_io(),
            Err(_) => std::io::Error::other("an internal check failed"),
        };
        self.db = None;
        Err(Error::cannot("write", &self.file, &error))
    }
}

impl Batch {
    /// Encodes the batch as a value of [`BATCHES`].
    fn encode(&self) -> Vec<u8> {
        let mut value = Vec::with_capacity(8 + self.writes.len());
        value.extend_from_slice(&self.generation.to_be_bytes());
        value.extend_from_slice(&self.writes);
        value
    }
}

/// An error of redb, in a box because it is large.
#[derive(Debug)]
struct Refused(Box<redb::Error>);

impl<E: Into<redb::Error>> From<E> for Refused {
    fn from(error: E) -> Self {
        Self(Box::new(error.into()))
    }
}

impl Refused {
    fn into_io(self) -> std::io::Error {
        match *self.0 {
            redb::Error::Io(error) => error,
            error => std::io::Error::other(error),
        }
    }
}

fn builder() -> Builder {
    let mut builder = Builder::new();
    // redb 2 has two formats, and redb 3 and 4 read the newer one.
    builder.set_cache_size(CACHE).create_with_file_format_v3(true);
    builder
}

fn open(file: &Path, lost: &Arc<AtomicBool>) -> Result<Database, Refused> {
    Ok(builder().create_with_backend(Disk::open(file, lost)?)?)
}

/// Creates a journal with these batches, and replaces the one that may be there.
fn create(folder: &Path, lost: &Arc<AtomicBool>, first: u64, batches: &VecDeque<Batch>) -> Result<Database, Refused> {
    let temporary = folder.join(NEXT);
    // A crash may have left the file of an earlier attempt.
    if temporary.exists() {
        fs::remove_file(&temporary)?;
    }
    let db = builder().create_with_backend(Disk::create(&temporary, lost)?)?;
    let transaction = db.begin_write()?;
    {
        let mut table = transaction.open_table(BATCHES)?;
        for (number, batch) in (first..).zip(batches) {
            table.insert(number, batch.encode().as_slice())?;
        }
    }
    transaction.commit()?;
    atomic::rename(folder, &temporary, FILE)?;
    Ok(db)
}

/// Reads all batches from the bytes of a file, and whether the file needs no repair. Fails if a batch may be damaged.
fn check(bytes: Vec<u8>) -> Result<(Found, bool), String> {
    if bytes.is_empty() {
        return Err("it is empty".into());
    }
    quietly(|| {
        let mut db = builder().create_with_backend(Memory::new(bytes))?;
        // redb 2 may also repair a healthy file after a crash. It has verified the checksums of all that it keeps, and
        // the mark shows whether that is everything.
        let is_clean = db.check_integrity()?;
        Ok((batches(&db)?, is_clean))
    })
}

/// Reads all batches of a journal.
fn batches(db: &Database) -> Result<Found, Refused> {
    let transaction = db.begin_read()?;
    let table = transaction.open_table(BATCHES)?;
    let mut found = Found::default();
    for entry in table.iter()? {
        let (number, value) = entry?;
        let number = number.value();
        let follows = found.batches.is_empty() || number == found.last() + 1;
        let Some((generation, writes)) = value.value().split_first_chunk::<8>().filter(|_| follows) else {
            let reason = format!("batch {number} is incomplete or out of order");
            return Err(redb::Error::Corrupted(reason).into());
        };
        if found.batches.is_empty() {
            found.first = number;
        }
        let generation = u64::from_be_bytes(*generation);
        found.batches.push(Batch { generation, writes: writes.to_vec() });
    }
    Ok(found)
}

/// Runs `f`, and returns a panic as an error without printing it. redb trusts the headers of its file, so damaged ones
/// can make it panic.
fn quietly<T>(f: impl FnOnce() -> Result<T, Refused>) -> Result<T, String> {
    // The panic hook belongs to the whole process.
    static ONE_AT_A_TIME: Mutex<()> = Mutex::new(());
    let guard = ONE_AT_A_TIME.lock().unwrap_or_else(PoisonError::into_inner);
    let hook = panic::take_hook();
    panic::set_hook(Box::new(|_| ()));
    let result = panic::catch_unwind(AssertUnwindSafe(f));
    panic::set_hook(hook);
    drop(guard);
    match result {
        Ok(result) => result.map_err(|Refused(error)| error.to_string()),
        Err(_) => Err("its headers contradict each other".into()),
    }
}

/// The error for batches that the node refuses.
pub(crate) fn refused(folder: &Path, reason: &str) -> Error {
    damaged(&folder.join(FILE), reason)
}

fn damaged(file: &Path, reason: &str) -> Error {
    Error::damaged(file, reason).hint(HINT)
}

fn missing(file: &Path, mark: &Path) -> Error {
    Error::new(ErrorKind::Damaged, file, format!("{} is missing, but {} exists", file.display(), mark.display()))
        .hint(HINT)
}

const HINT: &str = "restore the whole folder from a backup, or move journal.redb and journal.mark away: the agent \
                    then starts without its writes since the last state.bin, and gets back those that the members it \
                    joins have";

#[cfg(test)]
mod tests {
    use redb::StorageBackend as _;

    use super::*;

    fn batch(number: u64) -> Batch {
        Batch { generation: number / 3, writes: number.to_string().repeat(20).into_bytes() }
    }

    /// A folder with a journal of that many batches, closed in order.
    fn folder_with(batches: u64) -> tempfile::TempDir {
        let folder = tempfile::tempdir().unwrap();
        let (mut journal, _) = Journal::open(folder.path()).unwrap();
        for number in 1..=batches {
            assert_eq!(journal.append(&[batch(number)], 0), Ok(number));
        }
        folder
    }

    #[test]
    fn batches_come_back_in_order_life_after_life() {
        let folder = folder_with(3);
        let (mut journal, found) = Journal::open(folder.path()).unwrap();
        assert_eq!(found, Found { first: 1, batches: (1..=3).map(batch).collect() });
        assert_eq!(journal.append(&[batch(4), batch(5)], 0), Ok(5));
        drop(journal);
        assert_eq!(Journal::open(folder.path()).unwrap().1.batches, (1..=5).map(batch).collect::<Vec<_>>());
    }

    #[test]
    fn covered_batches_are_removed_in_lots_and_the_newest_stays() {
        let folder = folder_with(1);
        let (mut journal, _) = Journal::open(folder.path()).unwrap();
        for number in 2..=REMOVE_COUNT + 1 {
            journal.append(&[batch(number)], number - 1).unwrap();
        }
        assert_eq!(journal.first, 1);
        journal.append(&[batch(0)], REMOVE_COUNT + 1).unwrap();
        drop(journal);
        let (_, found) = Journal::open(folder.path()).unwrap();
        assert_eq!(found, Found { first: REMOVE_COUNT + 2, batches: vec![batch(0)] });
    }

    #[test]
    fn a_file_that_was_never_closed_is_opened_as_it_is() {
        let folder = folder_with(5);
        let (mut journal, _) = Journal::open(folder.path()).unwrap();
        journal.append(&[batch(6)], 0).unwrap();
        // Copy the files while they are open: a kill leaves them like that.
        let copy = tempfile::tempdir().unwrap();
        for name in [FILE, MARK] {
            fs::copy(folder.path().join(name), copy.path().join(name)).unwrap();
        }
        assert_eq!(Journal::open(copy.path()).unwrap().1.batches, (1..=6).map(batch).collect::<Vec<_>>());
    }

    #[test]
    fn a_crash_after_the_file_grew_and_before_the_commit_loses_nothing() {
        let folder = folder_with(5);
        let (mut journal, _) = Journal::open(folder.path()).unwrap();
        journal.append(&[batch(6)], 0).unwrap();
        for factor in [2, 4] {
            let copy = tempfile::tempdir().unwrap();
            let mut bytes = fs::read(folder.path().join(FILE)).unwrap();
            bytes.resize((bytes.len() - 4096) * factor + 4096, 0);
            fs::write(copy.path().join(FILE), bytes).unwrap();
            fs::copy(folder.path().join(MARK), copy.path().join(MARK)).unwrap();
            assert_eq!(Journal::open(copy.path()).unwrap().0.append(&[batch(7)], 0), Ok(7));
            assert_eq!(Journal::open(copy.path()).unwrap().1.batches, (1..=7).map(batch).collect::<Vec<_>>());
        }
    }

    /// Opens a journal whose file was changed. All batches must be there, or the file is refused by name and unchanged.
    fn all_or_refused(folder: &Path, batches: u64, what: &str) -> bool {
        let file = folder.join(FILE);
        let bytes = fs::read(&file).unwrap();
        match Journal::open(folder) {
            Ok((_, found)) => {
                assert_eq!(found.batches, (1..=batches).map(batch).collect::<Vec<_>>(), "lost something: {what}");
                true
            }
            Err(failure) => {
                assert!(failure.message.contains(&file.display().to_string()), "{what}: {}", failure.message);
                assert!(failure.message.contains("damaged") && failure.hint.is_some(), "{what}: {}", failure.message);
                assert!(fs::read(&file).unwrap() == bytes, "the evidence was changed: {what}");
                false
            }
        }
    }

    #[test]
    #[ignore = "long: flips bits in every header byte and page of two journals"]
    fn damage_anywhere_is_refused_or_harmless_and_never_loses_a_batch() {
        let folder = folder_with(30);
        let killed = tempfile::tempdir().unwrap();
        let (journal, _) = Journal::open(folder.path()).unwrap();
        fs::copy(folder.path().join(FILE), killed.path().join(FILE)).unwrap();
        fs::copy(folder.path().join(MARK), killed.path().join(MARK)).unwrap();
        drop(journal);
        for (folder, step) in [(folder.path(), 1), (killed.path(), 7)] {
            let file = folder.join(FILE);
            let good = fs::read(&file).unwrap();
            // Every byte of the headers, and some of each page that is in use.
            let pages = (0..good.len()).step_by(4096).filter(|at| good[*at..*at + 4096].iter().any(|byte| *byte != 0));
            let within = pages.step_by(step).flat_map(|at| [at, at + 5, at + 40, at + 700]);
            let mut refused = 0;
            for at in (0..320).step_by(step).chain(within) {
                let mut bad = good.clone();
                bad[at] ^= 0x10;
                // Skip what is complete in memory: opening a file takes several trips to the disk.
                if check(bad.clone())
                    .is_ok_and(|(found, is_clean)| is_clean && found.batches.iter().cloned().eq((1..=30).map(batch)))
                {
                    continue;
                }
                fs::write(&file, &bad).unwrap();
                refused += u32::from(!all_or_refused(folder, 30, &format!("byte {at} flipped")));
            }
            assert!(refused > 5, "{refused}");
            for len in [0, 1, 8, 100, 4096, good.len() / 2, good.len() - 1] {
                fs::write(&file, &good[..len]).unwrap();
                assert!(!all_or_refused(folder, 30, &format!("cut at {len}")) || len == good.len() - 1);
            }
            fs::write(&file, b"garbage").unwrap();
            assert!(!all_or_refused(folder, 30, "garbage"));
            fs::write(&file, &good).unwrap();
            assert!(all_or_refused(folder, 30, "nothing"));
        }
    }

    #[test]
    fn a_journal_older_than_its_mark_is_refused() {
        let folder = folder_with(3);
        let old = fs::read(folder.path().join(FILE)).unwrap();
        let (mut journal, _) = Journal::open(folder.path()).unwrap();
        journal.append(&[batch(4)], 0).unwrap();
        drop(journal);
        fs::write(folder.path().join(FILE), old).unwrap();
        let failure = Journal::open(folder.path()).unwrap_err();
        assert!(failure.message.contains("ends with batch 3, but batch 4 was written"), "{}", failure.message);
    }

    #[test]
    fn a_journal_that_is_gone_is_missed_by_its_mark() {
        let folder = folder_with(1);
        fs::remove_file(folder.path().join(FILE)).unwrap();
        assert!(Journal::open(folder.path()).unwrap_err().message.contains("journal.redb is missing"));
        fs::remove_file(folder.path().join(MARK)).unwrap();
        assert_eq!(Journal::open(folder.path()).unwrap().1, Found::default());
    }

    #[test]
    fn a_damaged_mark_is_refused_by_file() {
        let folder = folder_with(1);
        fs::write(folder.path().join(MARK), b"x").unwrap();
        let failure = Journal::open(folder.path()).unwrap_err();
        assert!(failure.message.contains("journal.mark is damaged"), "{}", failure.message);
    }

    #[test]
    fn what_a_crash_left_while_the_journal_was_made_is_replaced() {
        let folder = tempfile::tempdir().unwrap();
        fs::write(folder.path().join(NEXT), b"half").unwrap();
        assert_eq!(Journal::open(folder.path()).unwrap().1, Found::default());
        assert!(!folder.path().join(NEXT).exists());
    }

    #[test]
    fn after_a_failed_sync_nothing_depends_on_the_old_file() {
        let folder = folder_with(3);
        let file = folder.path().join(FILE);
        let (mut journal, _) = Journal::open(folder.path()).unwrap();
        assert_eq!(journal.append(&[batch(4)], 2), Ok(4));
        // The disk has lost the whole file, and the system has not noticed.
        journal.lost.store(true, Ordering::Relaxed);
        journal.db = None;
        fs::write(&file, b"what was never written").unwrap();
        assert_eq!(journal.append(&[batch(5)], 2), Ok(5));
        assert_eq!(journal.append(&[batch(6)], 2), Ok(6));
        drop(journal);
        let (_, found) = Journal::open(folder.path()).unwrap();
        assert_eq!(found, Found { first: 3, batches: (3..=6).map(batch).collect() });
    }

    #[test]
    fn a_failed_sync_is_noticed() {
        let (file, lost) = (tempfile::NamedTempFile::new().unwrap(), Arc::default());
        let disk = Disk::open(file.path(), &lost).unwrap();
        disk.sync_data(false).unwrap();
        assert!(!lost.load(Ordering::Relaxed));
        // A pipe cannot be synced.
        let (reader, _writer) = std::io::pipe().unwrap();
        let pipe = format!("/proc/self/fd/{}", std::os::fd::AsRawFd::as_raw_fd(&reader));
        assert!(Disk::open(Path::new(&pipe), &lost).unwrap().sync_data(false).is_err());
        assert!(lost.load(Ordering::Relaxed));
    }

    #[test]
    fn a_journal_opens_its_file_again_after_an_error() {
        let folder = folder_with(2);
        let (mut journal, _) = Journal::open(folder.path()).unwrap();
        journal.db = None;
        let (file, away) = (folder.path().join(FILE), folder.path().join("away"));
        fs::rename(&file, &away).unwrap();
        let failure = journal.append(&[batch(3)], 0).unwrap_err();
        assert!(failure.message.contains(&file.display().to_string()), "{}", failure.message);
        fs::rename(&away, &file).unwrap();
        assert_eq!(journal.append(&[batch(3)], 0), Ok(3));
        drop(journal);
        assert_eq!(Journal::open(folder.path()).unwrap().1.batches, (1..=3).map(batch).collect::<Vec<_>>());
    }
}
