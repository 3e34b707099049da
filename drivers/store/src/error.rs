//! The error type for data directory operations.

use std::path::{Path, PathBuf};
use std::{fmt, io};

use gossip_handle::internal::io_hint;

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

    /// Converts an I/O error, adding the operation, the path and, if the cause is known, a hint.
    pub(crate) fn cannot(what: &str, path: &Path, error: &io::Error) -> Self {
        let message = format!("cannot {what} {}: {error}", path.display());
        let kind = if io_hint::is_full(error) { ErrorKind::Full } else { ErrorKind::Io };
        Self { hint: io_hint::for_data_dir(error).map(String::from), ..Self::new(kind, path, message) }
    }
}

/// Names the feature that a file system lacks, if that is what the failure of a call with valid arguments means.
#[cfg(not(windows))]
pub(crate) fn name_missing_feature(feature: &str, error: io::Error) -> io::Error {
    // NFS without a lock daemon responds with ENOLCK.
    #[cfg(unix)]
    let has_no_locks = error.raw_os_error() == Some(rustix::io::Errno::NOLCK.raw_os_error());
    #[cfg(not(unix))]
    let has_no_locks = false;

    if has_no_locks || matches!(error.kind(), io::ErrorKind::InvalidInput | io::ErrorKind::Unsupported) {
        return io::Error::new(
            io::ErrorKind::Unsupported,
            format!("the file system does not support {feature}: {error}"),
        );
    }
    error
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl std::error::Error for Error {}

#[cfg(all(test, unix))]
mod tests {
    use rustix::io::Errno;

    use super::*;

    fn error(cause: impl Into<io::Error>) -> Error {
        Error::cannot("write", Path::new("data"), &cause.into())
    }

    #[test]
    fn each_known_cause_has_its_own_hint() {
        for (cause, advice) in [
            (Errno::MFILE, "ulimit -n"),
            (Errno::ACCESS, "owner and mode"),
            (Errno::ROFS, "read-write"),
            (Errno::NOSPC, "free space"),
            (Errno::DQUOT, "quota"),
            (Errno::EXIST, "a file is in the place"),
        ] {
            assert!(error(cause).hint.unwrap().contains(advice), "{cause}");
        }
    }

    #[test]
    fn an_unknown_cause_has_no_hint() {
        for cause in [Errno::IO, Errno::STALE, Errno::INVAL, Errno::NOMEM] {
            assert_eq!(error(cause).hint, None, "{cause}");
        }
        assert_eq!(error(name_missing_feature("locks", Errno::IO.into())), error(Errno::IO));
    }

    #[test]
    fn a_missing_feature_of_the_file_system_is_named() {
        for cause in [Errno::NOLCK, Errno::INVAL, Errno::NOSYS, Errno::OPNOTSUPP] {
            let Error { message, hint, .. } = error(name_missing_feature("locks", cause.into()));
            assert!(message.contains("the file system does not support locks"), "{message}");
            assert!(hint.unwrap().contains("local disk"));
        }
    }
}
