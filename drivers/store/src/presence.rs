//! Detects that the data directory was removed, moved or replaced while in use.

use std::path::{Path, PathBuf};
use std::{fs, io};

use crate::error::{Error, ErrorKind};
use crate::system::{FolderId, folder_id};

/// The path and file system identity of a directory at the time it was opened.
#[derive(Debug)]
pub(crate) struct Presence {
    folder: PathBuf,
    id: FolderId,
}

impl Presence {
    pub(crate) fn of(folder: &Path) -> Result<Self, Error> {
        let cannot = |error| Error::cannot("open", folder, &error);
        Ok(Self { folder: std::path::absolute(folder).map_err(cannot)?, id: folder_id(folder).map_err(cannot)? })
    }

    /// Fails if the directory was removed or replaced, or if one of `files` is missing. Other I/O errors are
    /// inconclusive and are ignored.
    pub(crate) fn check(&self, files: &[&str]) -> Result<(), Error> {
        let gone = |what: &str, path: &Path| {
            let message = format!("the {what} {} was removed or replaced", path.display());
            Err(Error::new(ErrorKind::Damaged, path, message))
        };
        if folder_id(&self.folder).map_or_else(|error| is_missing(&error), |id| id != self.id) {
            return gone("data directory", &self.folder);
        }
        let mut paths = files.iter().map(|name| self.folder.join(name));
        let missing = paths.find(|path| fs::metadata(path).is_err_and(|error| is_missing(&error)));
        missing.map_or(Ok(()), |path| gone("file", &path))
    }
}

fn is_missing(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory)
}
