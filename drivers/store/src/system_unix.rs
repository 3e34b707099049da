//! Platform-specific file operations for Unix.

use std::fs::{self, DirBuilder, File, Permissions};
use std::io::{self, Read as _};
pub(crate) use std::os::unix::fs::FileExt;
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _, PermissionsExt as _};
use std::path::Path;

use rustix::fs::{FlockOperation, flock, statvfs};
use rustix::io::Errno;

use crate::atomic::for_owner;
use crate::error::{Error, name_missing_feature};

/// The numbers of the device and of the inode.
pub(crate) type FolderId = (u64, u64);

pub(crate) fn folder_id(folder: &Path) -> io::Result<FolderId> {
    fs::metadata(folder).map(|metadata| (metadata.dev(), metadata.ino()))
}

/// Creates a directory and any missing parents, accessible only to the owner.
pub(crate) fn create_folders(folder: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(folder)
}

/// Restricts a file's permissions to its owner, if the file exists.
pub(crate) fn close_to_others(file: &Path) -> io::Result<()> {
    let mode = fs::metadata(file).map_or(0, |metadata| metadata.mode());
    if mode & 0o077 == 0 {
        return Ok(());
    }

    let is_open_to_all = mode & 0o007 != 0;
    match fs::set_permissions(file, Permissions::from_mode(0o600)) {
        // A container may run as a different user with group access to the volume, and only the owner can `chmod`.
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied && !is_open_to_all => Ok(()),
        outcome => outcome,
    }
}

pub(crate) fn free_bytes(folder: &Path) -> Option<u64> {
    let disk = statvfs(folder).ok().filter(|disk| disk.f_blocks > 0)?;
    Some(disk.f_bavail.saturating_mul(disk.f_frsize))
}

/// A file with an exclusive `flock`.
#[derive(Debug)]
pub(crate) struct Lock {
    pub(crate) file: File,
    pub(crate) process: u32,
}

impl Lock {
    /// Acquires the lock without blocking. If it is already held, `in_use` builds the error from the file's content.
    pub(crate) fn take(path: &Path, in_use: impl FnOnce(&str) -> Error) -> Result<Self, Error> {
        let opened = for_owner().read(true).create(true).truncate(false).open(path);
        let mut file = opened.map_err(|error| Error::cannot("open", path, &error))?;
        match flock(&file, FlockOperation::NonBlockingLockExclusive) {
            Ok(()) => Ok(Self { file, process: std::process::id() }),
            Err(Errno::WOULDBLOCK) => {
                let mut content = String::new();
                _ = file.read_to_string(&mut content);
                Err(in_use(&content))
            }
            Err(error) => Err(Error::cannot("lock", path, &name_missing_feature("locks", error.into()))),
        }
    }
}

impl Drop for Lock {
    /// Unlocks explicitly, because a child being spawned by another thread shares the descriptor until it calls `exec`.
    fn drop(&mut self) {
        // A forked child must not release its parent's lock.
        if self.process == std::process::id() {
            _ = flock(&self.file, FlockOperation::Unlock);
        }
    }
}
