//! Storage for the committee's consensus log, `committee.log`. A *mark* file, `committee.mark`, records the log's
//! synced length so that truncation can be detected.
//!
//! Version 0.1.1 replaces the log without updating the mark. The mark therefore also stores the log's first bytes, and
//! is ignored if they do not match. Those bytes include the first record's checksum, so the committee still detects
//! corruption in them.

use std::fs::{File, OpenOptions};
use std::io::{self, Seek as _, SeekFrom, Write as _};
use std::path::{Path, PathBuf};

use crate::atomic;
use crate::error::Error;
use crate::mark::{self, Mark};

pub(crate) const FILE: &str = "committee.log";
const MARK: &str = "committee.mark";

/// The first bytes of a log, padded with zeros.
type Head = [u8; 16];

/// The committee's log, open for writing.
#[derive(Debug)]
pub struct Log {
    folder: PathBuf,
    /// The length after the last good write. None if a replacement failed, so that either log may be on disk.
    len: Option<u64>,
    head: Head,
    /// The log, open at `len`, and its mark. None before the first append and after an error.
    open: Option<(File, Mark)>,
}

/// The content of a log when it was opened.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Logged {
    /// The whole file.
    pub bytes: Vec<u8>,
    /// The length known to have been synced, or 0 if unknown. If the valid records end before this offset, the log is
    /// corrupt or truncated. An invalid record after it may just be a torn final write.
    pub synced: usize,
}

impl Log {
    /// Reads the log in a folder, if there is one. Changes nothing on disk.
    ///
    /// # Errors
    /// If a file cannot be read, or the mark is damaged.
    pub fn open(folder: &Path) -> Result<(Self, Option<Logged>), Error> {
        let (file, mark_file) = (folder.join(FILE), folder.join(MARK));
        let mut log = Self { folder: folder.to_path_buf(), len: Some(0), head: Head::default(), open: None };
        let Some(bytes) = atomic::read(&file)? else {
            if mark_file.exists() {
                tracing::warn!(
                    "{} is missing, so this member has forgotten its committee; if too many other seats have also \
                     lost their logs, the committee cannot recover by itself, and `gossip status` shows what to do",
                    file.display()
                );
            }
            return Ok((log, None));
        };
        let marked = mark::read::<24>(&mark_file)
            .map_err(|error| error.hint_if_damaged("remove it: the log is then read without checking its length"))?;
        let synced = marked.and_then(|marked| {
            let (len, head) = marked.split_first_chunk()?;
            let len = usize::try_from(u64::from_be_bytes(*len)).unwrap_or(usize::MAX);
            head.iter().zip(&bytes).take(len).all(|(marked, found)| marked == found).then_some(len)
        });
        (log.len, log.head) = (Some(bytes.len() as u64), extended(Head::default(), 0, &bytes));
        Ok((log, Some(Logged { bytes, synced: synced.unwrap_or(0) })))
    }

    /// Appends bytes to the log, or replaces the log by them. They are on disk when this returns. A log that ends with
    /// a torn write must be replaced first.
    ///
    /// # Errors
    /// If an I/O operation fails. You can then retry the write or replace the log.
    pub fn write(&mut self, bytes: &[u8], replace: bool) -> Result<(), Error> {
        let written = match self.len {
            Some(len) if len > 0 && !replace => self.append(len, bytes),
            None if !replace => Err(io::Error::other("the write that replaces it has not succeeded yet")),
            _ => self.replace(bytes),
        };
        written.map_err(|error| Error::cannot("write", &self.folder.join(FILE), &error))
    }

    fn replace(&mut self, bytes: &[u8]) -> io::Result<()> {
        (self.len, self.open) = (None, None);
        let unknown = content(0, &Head::default());
        let mark = Mark::open(&self.folder, MARK, &unknown)?;
        atomic::write_with(&self.folder, FILE, |file| {
            file.write_all(bytes)?;
            // The new log may be shorter, so the old length must be gone from the disk before the rename.
            mark.set(&unknown)?;
            mark.sync()
        })?;
        let (len, head) = (bytes.len() as u64, extended(Head::default(), 0, bytes));
        mark.set(&content(len, &head))?;
        (self.len, self.head) = (Some(len), head);
        Ok(())
    }

    fn append(&mut self, len: u64, bytes: &[u8]) -> io::Result<()> {
        let (mut file, mark) = match self.open.take() {
            Some(open) => open,
            None => (self.open_at(len)?, Mark::open(&self.folder, MARK, &content(0, &self.head))?),
        };
        file.write_all(bytes)?;
        file.sync_data()?;
        let (head, len) = (extended(self.head, len, bytes), len + bytes.len() as u64);
        mark.set(&content(len, &head))?;
        (self.len, self.head, self.open) = (Some(len), head, Some((file, mark)));
        Ok(())
    }

    /// Opens the log for appending at `len`, truncating any data left by a failed write.
    fn open_at(&self, len: u64) -> io::Result<File> {
        let mut file = OpenOptions::new().write(true).open(self.folder.join(FILE))?;
        if file.metadata()?.len() < len {
            return Err(io::Error::other("another program has truncated it"));
        }
        file.set_len(len)?;
        file.seek(SeekFrom::Start(len))?;
        Ok(file)
    }
}

/// The head of a log of the length `len`, after `bytes` were appended.
fn extended(mut head: Head, len: u64, bytes: &[u8]) -> Head {
    let free = head.iter_mut().skip(usize::try_from(len).unwrap_or(usize::MAX));
    free.zip(bytes).for_each(|(to, byte)| *to = *byte);
    head
}

/// The content of the mark.
fn content(len: u64, head: &Head) -> Vec<u8> {
    [&len.to_be_bytes()[..], head].concat()
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use crate::ErrorKind;

    fn found(folder: &Path) -> (String, usize) {
        let logged = Log::open(folder).unwrap().1.unwrap();
        (String::from_utf8(logged.bytes).unwrap(), logged.synced)
    }

    /// A folder with the log `first record, then more`.
    fn written() -> (tempfile::TempDir, Log) {
        let folder = tempfile::tempdir().unwrap();
        let (mut log, _) = Log::open(folder.path()).unwrap();
        log.write(b"first record, then", true).unwrap();
        log.write(b" more", false).unwrap();
        (folder, log)
    }

    #[test]
    fn writes_are_added_until_one_replaces_them() {
        let folder = tempfile::tempdir().unwrap();
        let (mut log, logged) = Log::open(folder.path()).unwrap();
        assert_eq!(logged, None);
        for (replace, bytes, expected) in [(true, "a", "a"), (false, "b", "ab"), (false, "c", "abc"), (true, "a", "a")]
        {
            log.write(bytes.as_bytes(), replace).unwrap();
            assert_eq!(found(folder.path()), (expected.into(), expected.len()));
        }
        Log::open(folder.path()).unwrap().0.write(b"e", false).unwrap();
        assert_eq!(found(folder.path()), ("ae".into(), 2));
        assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 2);
    }

    #[test]
    fn the_synced_length_outlives_a_cut_and_a_torn_write() {
        let (folder, _) = written();
        for content in ["", "first", "first record, then", "first record, then more, torn"] {
            fs::write(folder.path().join(FILE), content).unwrap();
            assert_eq!(found(folder.path()), (content.into(), 23));
        }
    }

    #[test]
    fn the_mark_says_nothing_about_a_log_of_the_released_version() {
        let (folder, _) = written();
        fs::write(folder.path().join(FILE), "another log").unwrap();
        assert_eq!(found(folder.path()).1, 0);
        fs::remove_file(folder.path().join(MARK)).unwrap();
        assert_eq!(found(folder.path()).1, 0);
        Log::open(folder.path()).unwrap().0.write(b"!", false).unwrap();
        assert_eq!(found(folder.path()), ("another log!".into(), 12));
    }

    #[test]
    fn a_deleted_log_begins_again_whatever_its_mark_holds() {
        let (folder, _) = written();
        fs::remove_file(folder.path().join(FILE)).unwrap();
        fs::write(folder.path().join(MARK), [7; 100]).unwrap();
        let (mut log, logged) = Log::open(folder.path()).unwrap();
        assert_eq!(logged, None);
        log.write(b"first", true).unwrap();
        assert_eq!(found(folder.path()), ("first".into(), 5));
    }

    #[test]
    fn a_failed_append_is_repeated_in_its_place() {
        let (folder, mut log) = written();
        let file = folder.path().join(FILE);
        // Simulate a write that fails halfway.
        fs::write(&file, "first record, then more and a ha").unwrap();
        log.open.as_mut().unwrap().0 = File::open(&file).unwrap();
        assert_eq!(log.write(b" and", false).unwrap_err().path, file);
        assert_eq!(found(folder.path()).1, 23);
        log.write(b" and", false).unwrap();
        assert_eq!(found(folder.path()), ("first record, then more and".into(), 27));
    }

    #[test]
    fn a_failed_replacement_keeps_the_old_log_and_takes_no_append() {
        let (folder, mut log) = written();
        let obstacle = folder.path().join("committee.log.new");
        fs::create_dir(&obstacle).unwrap();
        assert!(log.write(b"new", true).is_err() && log.write(b"er", false).is_err());
        assert_eq!(found(folder.path()), ("first record, then more".into(), 23));
        fs::remove_dir(obstacle).unwrap();
        log.write(b"new", true).unwrap();
        assert_eq!(found(folder.path()), ("new".into(), 3));
    }

    #[cfg(target_os = "linux")]
    #[test]
    fn a_full_disk_has_a_kind_of_its_own() {
        let (_folder, mut log) = written();
        log.open.as_mut().unwrap().0 = OpenOptions::new().write(true).open("/dev/full").unwrap();
        assert_eq!(log.write(b"x", false).unwrap_err().kind, ErrorKind::Full);
    }

    #[test]
    fn a_damaged_mark_is_named() {
        let (folder, _) = written();
        fs::write(folder.path().join(MARK), b"x").unwrap();
        let error = Log::open(folder.path()).unwrap_err();
        assert_eq!((error.kind, error.path), (ErrorKind::Damaged, folder.path().join(MARK)));
    }
}
