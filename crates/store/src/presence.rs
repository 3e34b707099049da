//! Notices that an open folder was removed, moved or replaced.

use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::{fs, io};

use crate::error::{Error, ErrorKind};

/// The place and the identity that a folder had when it was opened.
#[derive(Debug)]
pub(crate) struct Presence {
    folder: PathBuf,
    inode: (u64, u64),
}

impl Presence {
    pub(crate) fn of(folder: &Path) -> Result<Self, Error> {
        let cannot = |error| Error::cannot("open", folder, &error);
        Ok(Self { folder: std::path::absolute(folder).map_err(cannot)?, inode: inode(folder).map_err(cannot)? })
    }

    /// Fails if another folder or none is in this place, or if one of these files is missing. Other errors prove nothing.
    pub(crate) fn check(&self, files: &[&str]) -> Result<(), Error> {
        let gone = |what: &str, path: &Path| {
            let message = format!("the {what} {} was removed or replaced", path.display());
            Err(Error::new(ErrorKind::Damaged, path, message))
        };
        if inode(&self.folder).map_or_else(|error| is_missing(&error), |inode| inode != self.inode) {
            return gone("data directory", &self.folder);
        }
        let mut paths = files.iter().map(|name| self.folder.join(name));
        let missing = paths.find(|path| fs::metadata(path).is_err_and(|error| is_missing(&error)));
        missing.map_or(Ok(()), |path| gone("file", &path))
    }
}

/// The numbers of the device and of the inode.
fn inode(path: &Path) -> io::Result<(u64, u64)> {
    fs::metadata(path).map(|metadata| (metadata.dev(), metadata.ino()))
}

fn is_missing(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory)
}
