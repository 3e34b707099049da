//! The journal's file as redb uses it. Only its owner can read it. A failed sync is recorded: after one, the system may
//! have marked pages clean that never reached the disk, so nothing in the file can be trusted any more.

use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::{FileExt as _, OpenOptionsExt as _};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use redb::StorageBackend;

#[derive(Debug)]
pub(super) struct Disk {
    file: File,
    lost: Arc<AtomicBool>,
}

impl Disk {
    /// Opens the file. `lost` is set when a sync fails.
    pub(super) fn open(path: &Path, lost: &Arc<AtomicBool>) -> io::Result<Self> {
        let file = OpenOptions::new().read(true).write(true).open(path)?;
        Ok(Self { file, lost: Arc::clone(lost) })
    }

    /// Creates the file, which must not exist.
    pub(super) fn create(path: &Path, lost: &Arc<AtomicBool>) -> io::Result<Self> {
        let file = OpenOptions::new().read(true).write(true).create_new(true).mode(0o600).open(path)?;
        Ok(Self { file, lost: Arc::clone(lost) })
    }

    /// Writes the file's content again and syncs it. A sync may have failed in a former generation, so it may not be on
    /// disk.
    pub(super) fn renew(path: &Path, content: &[u8]) -> io::Result<()> {
        let file = OpenOptions::new().write(true).open(path)?;
        file.write_all_at(content, 0)?;
        file.sync_data()
    }
}

impl StorageBackend for Disk {
    fn len(&self) -> io::Result<u64> {
        self.file.metadata().map(|metadata| metadata.len())
    }

    fn read(&self, offset: u64, len: usize) -> io::Result<Vec<u8>> {
        let mut bytes = vec![0; len];
        self.file.read_exact_at(&mut bytes, offset)?;
        Ok(bytes)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.file.set_len(len)?;
        // redb 2 cannot open a file whose header reached the disk before the length that it names.
        self.sync_data(false)
    }

    fn sync_data(&self, _eventual: bool) -> io::Result<()> {
        self.file.sync_data().inspect_err(|_| self.lost.store(true, Ordering::Relaxed))
    }

    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        self.file.write_all_at(data, offset)
    }
}
