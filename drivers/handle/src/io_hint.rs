//! Advice for failed file operations. An error gets advice only if its kind identifies the cause.

use std::io::{self, ErrorKind};

/// "Too many open files" in the system and in the process, on Unix. `io::ErrorKind` has no names for them.
const ENFILE: i32 = 23;
const EMFILE: i32 = 24;

/// Returns advice for an error in a member's data directory.
pub fn for_data_dir(error: &io::Error) -> Option<&'static str> {
    match error.kind() {
        ErrorKind::PermissionDenied => Some(
            "the data directory must be writable by the agent: check the owner and mode of the directory and all its \
             files, especially if the agent was run or the files were copied as root",
        ),
        ErrorKind::ReadOnlyFilesystem => Some("put the data directory on a file system that is mounted read-write"),
        ErrorKind::AlreadyExists | ErrorKind::NotADirectory => {
            Some("a file is in the place of a directory: move it, or choose another data directory")
        }
        _ => for_any_file(error),
    }
}

/// Returns advice for an error at a path that the user can choose. That is `choose_another` if the path is unsuitable.
pub fn for_path<'a>(error: &io::Error, choose_another: &'a str) -> Option<&'a str> {
    match error.kind() {
        ErrorKind::PermissionDenied
        | ErrorKind::ReadOnlyFilesystem
        | ErrorKind::NotFound
        | ErrorKind::NotADirectory
        | ErrorKind::IsADirectory
        | ErrorKind::AlreadyExists
        | ErrorKind::InvalidFilename => Some(choose_another),
        // The standard library has rejected the path, for example because it is too long for a socket.
        ErrorKind::InvalidInput if error.raw_os_error().is_none() => Some(choose_another),
        _ => for_any_file(error),
    }
}

/// Whether the disk is full, or a quota or a limit on the file size has been reached.
pub fn is_full(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded | ErrorKind::FileTooLarge)
}

/// Whether the process or the system has reached its limit on open files.
pub fn is_out_of_files(error: &io::Error) -> bool {
    cfg!(unix) && matches!(error.raw_os_error(), Some(ENFILE | EMFILE))
}

fn for_any_file(error: &io::Error) -> Option<&'static str> {
    match error.kind() {
        ErrorKind::StorageFull => Some("free space on that disk, or inodes if `df -i` shows none left"),
        ErrorKind::QuotaExceeded => Some("free space on that disk, or raise this user's disk quota"),
        ErrorKind::FileTooLarge => Some("raise the limit on file sizes (`ulimit -f`), or use another file system"),
        ErrorKind::Unsupported => Some("use a directory on a local disk, whose file system supports this operation"),
        _ if is_out_of_files(error) => Some("raise the limit on open files, for example with `ulimit -n 8192`"),
        _ => None,
    }
}
