//! Platform-specific file operations for Windows.

use std::fs::{self, File};
use std::io::{self, Read as _, Seek as _, SeekFrom, Write as _};
use std::os::windows::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

use crate::atomic::for_owner;
use crate::error::Error;

const FILE_SHARE_READ: u32 = 1;
const ERROR_SHARING_VIOLATION: i32 = 32;

/// Reads and writes at an offset. Unlike on Unix, they move the file's cursor.
pub(crate) trait FileExt {
    fn read_exact_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()>;
    fn write_all_at(&self, bytes: &[u8], offset: u64) -> io::Result<()>;
}

impl FileExt for File {
    fn read_exact_at(mut self: &Self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        self.seek(SeekFrom::Start(offset))?;
        self.read_exact(buffer)
    }

    fn write_all_at(mut self: &Self, bytes: &[u8], offset: u64) -> io::Result<()> {
        self.seek(SeekFrom::Start(offset))?;
        self.write_all(bytes)
    }
}

/// The path without links. A folder with an open [`Lock`] cannot be moved or removed, but a link to it can change.
pub(crate) type FolderId = PathBuf;

pub(crate) fn folder_id(folder: &Path) -> io::Result<FolderId> {
    match fs::canonicalize(folder) {
        // Some drivers, such as those of RAM disks, cannot resolve paths.
        Err(_) if folder.is_dir() => std::path::absolute(folder),
        resolved => resolved,
    }
}

/// Creates a directory and any missing parents. They inherit their parent's ACL.
pub(crate) fn create_folders(folder: &Path) -> io::Result<()> {
    fs::create_dir_all(folder)
}

/// Does nothing: files have no mode, and inherit the access list of their folder.
pub(crate) fn close_to_others(_: &Path) -> io::Result<()> {
    Ok(())
}

pub(crate) fn free_bytes(folder: &Path) -> Option<u64> {
    let disk = fs4::statvfs(folder).ok().filter(|disk| disk.total_space() > 0)?;
    Some(disk.available_space())
}

/// A file that others can open only for reading. `LockFileEx` would also keep them from reading who holds it.
#[derive(Debug)]
pub(crate) struct Lock {
    pub(crate) file: File,
    pub(crate) process: u32,
}

impl Lock {
    /// Acquires the lock without blocking. If it is already held, `in_use` builds the error from the file's content.
    pub(crate) fn take(path: &Path, in_use: impl FnOnce(&str) -> Error) -> Result<Self, Error> {
        match for_owner().create(true).truncate(false).share_mode(FILE_SHARE_READ).open(path) {
            Ok(file) => Ok(Self { file, process: std::process::id() }),
            Err(error) if error.raw_os_error() == Some(ERROR_SHARING_VIOLATION) => {
                Err(in_use(&fs::read_to_string(path).unwrap_or_default()))
            }
            Err(error) => Err(Error::cannot("open", path, &error)),
        }
    }
}
