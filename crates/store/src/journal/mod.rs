//! A journal: numbered batches in a file that only grows. An append is one write and one sync. When a snapshot holds the
//! older batches, a copy of the newer ones replaces the file.
//!
//! After a failed sync Linux may mark pages clean that never reached the disk. So the file is then replaced by a copy,
//! too.

mod memory;
mod record;
mod released;
#[cfg(test)]
mod tests;

use std::fs::{File, OpenOptions};
use std::io::{self, BufWriter, Write as _};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

use crate::atomic;
use crate::error::{Error, ErrorKind};
use crate::mark::{self, Mark};
use record::Reader;

const FILE: &str = "journal.log";
const MARK: &str = "journal.mark";
/// The journal of versions 0.1.0 and 0.1.1. Once its batches are in [`FILE`], it holds [`NOTICE`]. These versions refuse
/// that, whereas they would take a folder without the file for one without batches.
const RELEASED: &str = "journal.redb";
const NOTICE: &[u8] = b"The journal is in journal.log. This file stops versions up to 0.1.1, which cannot read that.\n";
/// The files of the journal.
pub(crate) const FILES: [&str; 3] = [FILE, MARK, RELEASED];

/// Writes that go to disk together.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Batch {
    /// The newest generation of this member among the writes. A [`Part`](crate::Part) takes any number.
    pub generation: u64,
    /// The writes, in the form that their layer restores.
    pub writes: Vec<u8>,
}

/// The changes since the last snapshot, as numbered batches.
#[derive(Debug)]
pub struct Journal {
    folder: PathBuf,
    file: File,
    mark: Mark,
    layout: Layout,
    state: State,
    /// The last batch that the journal has tried to forget.
    covered: u64,
}

/// The places of the whole batches in the file.
#[derive(Debug)]
struct Layout {
    /// The number of the first batch, or of the next one if there is none.
    first: u64,
    /// The offset of each batch, and the end of the last one.
    starts: Vec<u64>,
    end: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Whole,
    /// A write has failed, and may have left bytes after the last batch.
    Torn,
    /// A sync or a replacement has failed, so the file must be replaced.
    Lost,
}

impl Layout {
    fn new(first: u64) -> Self {
        Self { first, starts: Vec::new(), end: record::HEAD }
    }

    fn last(&self) -> u64 {
        self.first - 1 + self.starts.len() as u64
    }

    /// Adds a batch that ends at this offset.
    fn push(&mut self, end: u64) {
        self.starts.push(std::mem::replace(&mut self.end, end));
    }

    /// The offset of a batch, or the end if it is not there yet.
    fn start(&self, number: u64) -> u64 {
        let index = usize::try_from(number.saturating_sub(self.first)).unwrap_or(usize::MAX);
        self.starts.get(index).copied().unwrap_or(self.end)
    }
}

impl Journal {
    /// Opens and checks the journal of a folder, or creates one. Also returns the highest generation among its batches.
    pub(crate) fn open(folder: &Path) -> Result<(Self, Option<u64>), Error> {
        let (path, mark_path) = (folder.join(FILE), folder.join(MARK));
        let marked = mark::read(&mark_path).map_err(|error| error.hint(HINT))?.map(u64::from_be_bytes);
        prepare(folder, marked)?;
        let (layout, newest) = check(&path, marked.unwrap_or(0))?;
        let file =
            settle(&path, &layout, marked.unwrap_or(0)).map_err(|error| Error::cannot("write", &path, &error))?;
        let last = layout.last().to_be_bytes();
        let mark = Mark::open(folder, MARK, &last).and_then(|mark| mark.set(&last).map(|()| mark));
        let mark = mark.map_err(|error| Error::cannot("write", &mark_path, &error))?;
        Ok((Self { folder: folder.into(), file, mark, layout, state: State::Whole, covered: 0 }, newest))
    }

    /// The numbers of the first batch and of the last. An empty journal that is new has 1 and 0.
    pub(crate) fn numbers(&self) -> (u64, u64) {
        (self.layout.first, self.layout.last())
    }

    /// Reads the batches one by one.
    ///
    /// # Errors
    /// If the file cannot be read.
    pub fn batches(&self) -> Result<impl Iterator<Item = Result<Batch, Error>> + use<>, Error> {
        let (path, &Layout { first, ref starts, end }) = (self.folder.join(FILE), &self.layout);
        let reader = File::open(&path).and_then(|file| Reader::new(file, (record::HEAD, first), end));
        let mut reader = reader.map_err(|error| Error::cannot("read", &path, &error))?;
        Ok((0..starts.len()).map(move |_| reader.read_valid().map_err(|error| Error::cannot("read", &path, &error))))
    }

    /// Appends batches and returns the number of the last one. They are on disk when this returns. Batches up to the
    /// number `covered` are in a snapshot and may be forgotten.
    ///
    /// # Errors
    /// If the disk refuses. The batches may then be in the journal or not: append them again, which does no harm.
    pub fn append(&mut self, batches: &[Batch], covered: u64) -> Result<u64, Error> {
        self.try_append(batches, covered).map_err(|error| Error::cannot("write", &self.folder.join(FILE), &error))
    }

    fn try_append(&mut self, batches: &[Batch], covered: u64) -> io::Result<u64> {
        let first = covered.saturating_add(1).clamp(self.layout.first, self.layout.last() + 1);
        if self.state == State::Lost {
            self.rewrite(first)?;
            tracing::warn!("{} could not be synced and was written anew", self.folder.join(FILE).display());
        } else if covered > std::mem::replace(&mut self.covered, covered) && first > self.layout.first {
            match self.rewrite(first) {
                Err(error) if self.state == State::Lost => return Err(error),
                Err(error) => tracing::warn!("cannot shorten {}: {error}", self.folder.join(FILE).display()),
                Ok(()) => {}
            }
        }
        if self.state == State::Torn {
            self.file.set_len(self.layout.end)?;
        }
        let (mut bytes, mut ends, mut last) = (Vec::new(), Vec::new(), self.layout.last());
        for batch in batches {
            last += 1;
            record::put(&mut bytes, last, batch, ends.is_empty());
            ends.push(self.layout.end + bytes.len() as u64);
        }
        self.state = State::Torn;
        self.file.write_all_at(&bytes, self.layout.end)?;
        self.state = State::Lost;
        self.file.sync_data()?;
        self.state = State::Whole;
        ends.into_iter().for_each(|end| self.layout.push(end));
        self.mark.set(&last.to_be_bytes())?;
        Ok(last)
    }

    /// Replaces the file by a checked copy of the batches from `first` on.
    fn rewrite(&mut self, first: u64) -> io::Result<()> {
        let mut reader = Reader::new(self.file.try_clone()?, (self.layout.start(first), first), self.layout.end)?;
        let batches = (first..=self.layout.last()).map(|_| reader.read_valid());
        let mut layout = Layout::new(first);
        let file = atomic::prepare(&self.folder, FILE, |file| fill(file, &mut layout, batches))?;
        self.state = State::Lost;
        atomic::replace(&self.folder, FILE)?;
        (self.file, self.layout, self.state) = (file, layout, State::Whole);
        Ok(())
    }
}

/// Writes a whole journal into an empty file.
fn fill(file: &mut File, layout: &mut Layout, batches: impl Iterator<Item = io::Result<Batch>>) -> io::Result<()> {
    let (mut file, mut bytes) = (BufWriter::new(file), Vec::new());
    file.write_all(&record::head(layout.first))?;
    for batch in batches {
        bytes.clear();
        record::put(&mut bytes, layout.last() + 1, &batch?, true);
        file.write_all(&bytes)?;
        layout.push(layout.end + bytes.len() as u64);
    }
    file.flush()
}

/// Creates the journal of a new folder, or migrates a released one. That one holds until the notice replaces it, so a
/// migration that a crash ended is repeated.
fn prepare(folder: &Path, marked: Option<u64>) -> Result<(), Error> {
    let (path, old) = (folder.join(FILE), folder.join(RELEASED));
    let bytes = atomic::read(&old)?;
    let has_notice = bytes.as_deref() == Some(NOTICE);
    let content = match bytes.filter(|_| !has_notice) {
        Some(bytes) => {
            let hint = if path.exists() { "remove it: journal.log has taken its place" } else { RELEASED_HINT };
            let refused = |reason: String| Error::damaged(&old, reason).hint(hint);
            let (first, batches) = released::read(bytes).map_err(refused)?;
            check_end(first - 1 + batches.len() as u64, marked.unwrap_or(0)).map_err(refused)?;
            Some((first, batches))
        }
        None if path.exists() => None,
        None if marked.is_none() => Some((1, Vec::new())),
        None => {
            let (file, hint) = if has_notice { (&path, HINT) } else { (&old, RELEASED_HINT) };
            let message = format!("{} is missing, but {} exists", file.display(), folder.join(MARK).display());
            return Err(Error::new(ErrorKind::Damaged, file, message).hint(hint));
        }
    };
    if let Some((first, batches)) = content {
        atomic::write_with(folder, FILE, |file| fill(file, &mut Layout::new(first), batches.into_iter().map(Ok)))
            .map_err(|error| Error::cannot("write", &path, &error))?;
    }
    if !has_notice {
        atomic::write(folder, RELEASED, NOTICE).map_err(|error| Error::cannot("write", &old, &error))?;
    }
    Ok(())
}

/// Finds the whole batches of a file, and their highest generation. Only the last append may be torn.
fn check(path: &Path, marked: u64) -> Result<(Layout, Option<u64>), Error> {
    let unreadable = |error| Error::cannot("read", path, &error);
    let reader = File::open(path).and_then(Reader::from_head).map_err(unreadable)?;
    let mut reader = reader.ok_or_else(|| damaged(path, "it does not begin as a journal"))?;
    let (mut layout, mut newest, mut is_torn) = (Layout::new(reader.number), None, false);
    while let Some(record) = reader.read().map_err(unreadable)? {
        is_torn |= !record.is_valid;
        if !is_torn {
            layout.push(reader.at);
            newest = newest.max(Some(record.batch.generation));
        } else if record.is_valid && record.begins_append {
            return Err(damaged(path, &format!("the checksum of batch {} does not match", layout.last() + 1)));
        }
    }
    check_end(layout.last(), marked).map_err(|reason| damaged(path, &reason))?;
    Ok((layout, newest))
}

fn check_end(last: u64, marked: u64) -> Result<(), String> {
    if marked > last { Err(format!("it ends with batch {last}, but batch {marked} was written")) } else { Ok(()) }
}

/// Opens a checked file for appends, and cuts off a torn one. The batches after the mark are written again, since their
/// sync may have failed in the last generation.
fn settle(path: &Path, layout: &Layout, marked: u64) -> io::Result<File> {
    let file = OpenOptions::new().read(true).write(true).open(path)?;
    let mut buffer = vec![0; 1 << 16];
    for at in (layout.start(marked + 1)..layout.end).step_by(buffer.len()) {
        let len = (layout.end - at).min(buffer.len() as u64) as usize;
        file.read_exact_at(&mut buffer[..len], at)?;
        file.write_all_at(&buffer[..len], at)?;
    }
    file.set_len(layout.end)?;
    file.sync_data()?;
    Ok(file)
}

/// The error for batches that the node refuses.
pub(crate) fn refused(folder: &Path, reason: &str) -> Error {
    damaged(&folder.join(FILE), reason)
}

fn damaged(file: &Path, reason: &str) -> Error {
    Error::damaged(file, reason).hint(HINT)
}

const HINT: &str = "restore the whole folder from a backup, without committee.log, or move journal.log and journal.mark away: the agent \
                    then starts without the changes since the last state.bin, and gets back those that the members it \
                    joins have";
const RELEASED_HINT: &str = "restore the whole folder from a backup, without committee.log, or move journal.redb and journal.mark away: the \
                             agent then starts without its writes since the last state.bin, and gets back those that \
                             the members it joins have";
