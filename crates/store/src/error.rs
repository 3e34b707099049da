//! The error type for data directory operations.

use std::path::{Path, PathBuf};
use std::{fmt, io};

/// A file or a directory that cannot be used.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Error {
    /// The kind of the problem.
    pub kind: ErrorKind,
    /// The file or directory.
    pub path: PathBuf,
    /// A user-facing message that includes the path.
    pub message: String,
    /// A suggestion for resolving the problem.
    pub hint: Option<String>,
}

/// The kind of an [`Error`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ErrorKind {
    /// A file is missing or corrupt.
    Damaged,
    /// The disk is full, or a quota or file size limit has been reached.
    Full,
    /// Another process has the data directory open.
    InUse,
    /// The data directory belongs to a member with another name.
    WrongName,
    /// Any other I/O error.
    Io,
}

/// "Too many open files" on Unix. `io::ErrorKind` has no name for it.
const EMFILE: i32 = 24;

impl Error {
    pub(crate) fn new(kind: ErrorKind, path: &Path, message: String) -> Self {
        Self { kind, path: path.to_path_buf(), message, hint: None }
    }

    pub(crate) fn hint(self, hint: impl fmt::Display) -> Self {
        Self { hint: Some(hint.to_string()), ..self }
    }

    /// Sets advice that discards data. An I/O error keeps its own advice, because the file may be intact.
    pub(crate) fn hint_if_damaged(self, hint: impl fmt::Display) -> Self {
        if self.kind == ErrorKind::Damaged { self.hint(hint) } else { self }
    }

    pub(crate) fn damaged(path: &Path, reason: impl fmt::Display) -> Self {
        Self::new(ErrorKind::Damaged, path, format!("{} is damaged: {reason}", path.display()))
    }

    /// Converts an I/O error, adding the operation, the path and a hint.
    pub(crate) fn cannot(what: &str, path: &Path, error: &io::Error) -> Self {
        let message = format!("cannot {what} {}: {error}", path.display());
        match error.kind() {
            io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded | io::ErrorKind::FileTooLarge => {
                Self::new(ErrorKind::Full, path, message).hint("make room on the disk that holds the data directory")
            }
            io::ErrorKind::PermissionDenied => Self::new(ErrorKind::Io, path, message).hint(
                "the data directory must be writable by the agent: check the owner and mode of the directory and all \
                 its files, especially if the agent was run or the files were copied as root",
            ),
            _ if cfg!(unix) && error.raw_os_error() == Some(EMFILE) => Self::new(ErrorKind::Io, path, message)
                .hint("raise the limit on open files, for example with `ulimit -n 8192`"),
            _ => Self::new(ErrorKind::Io, path, message).hint("the data directory must be writable by the agent"),
        }
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl std::error::Error for Error {}

#[cfg(all(test, unix))]
mod tests {
    use super::*;

    #[test]
    fn a_lack_of_open_files_is_not_blamed_on_the_directory() {
        let error = Error::cannot("open", Path::new("data"), &io::Error::from_raw_os_error(EMFILE));
        assert!(error.hint.unwrap().contains("ulimit"), "{}", error.message);
    }
}
