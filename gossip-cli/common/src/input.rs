//! Files and standard input, read up to a limit.

use std::fs::File;
use std::io::{self, BufRead as _, BufReader, Read, Seek as _};
use std::path::Path;

use crate::exit::Failure;

/// Number of leading bytes inspected to detect a file of the wrong type.
const BEGINNING: u64 = 4096;

/// An open file or pipe, and its name in messages.
#[derive(Debug)]
pub struct Input {
    pub(crate) reader: BufReader<File>,
    pub name: String,
}

impl Input {
    /// Opens a file.
    pub fn file(path: &Path) -> Result<Self, Failure> {
        Self::new(File::open(path), path.display().to_string())
    }

    /// Opens a file, or standard input if the path is `-`.
    pub fn file_or_stdin(path: &Path) -> Result<Self, Failure> {
        if path.as_os_str() != "-" {
            return Self::file(path);
        }

        #[cfg(not(windows))]
        let stdin = std::os::fd::AsFd::as_fd(&io::stdin()).try_clone_to_owned();
        #[cfg(windows)]
        let stdin = std::os::windows::io::AsHandle::as_handle(&io::stdin()).try_clone_to_owned();
        Self::new(stdin.map(File::from), "standard input".into())
    }

    fn new(file: io::Result<File>, name: String) -> Result<Self, Failure> {
        Ok(Self { reader: BufReader::new(file.map_err(|error| unreadable(&name, &error))?), name })
    }

    /// Reads on until the input ends or `bytes` has `max` bytes. Returns false if the input is longer.
    pub fn read_up_to(&mut self, max: u64, bytes: &mut Vec<u8>) -> Result<bool, Failure> {
        let room = max.saturating_sub(bytes.len() as u64);
        let read = self.reader.by_ref().take(room).read_to_end(bytes).and_then(|count| {
            // A terminal reports EOF only once.
            Ok((count as u64) < room || self.reader.fill_buf()?.is_empty())
        });
        Ok(read.map_err(|error| unreadable(&self.name, &error))? && bytes.len() as u64 <= max)
    }

    /// Reads the whole input. `what` names its kind in the error for more than `max` bytes.
    ///
    /// `is_wrong` inspects the first bytes. If it returns true, only those are returned, for the parser to reject.
    pub fn read(&mut self, max: u64, what: &str, is_wrong: fn(&[u8]) -> bool) -> Result<Vec<u8>, Failure> {
        if self.remaining().is_some_and(|len| len > max) {
            return Err(too_large(&self.name, what, max));
        }
        let mut bytes = Vec::new();
        if self.read_up_to(BEGINNING.min(max), &mut bytes)? || is_wrong(&bytes) {
            return Ok(bytes);
        }
        if self.read_up_to(max, &mut bytes)? { Ok(bytes) } else { Err(too_large(&self.name, what, max)) }
    }

    /// Returns the number of unread bytes of a regular file, and `None` for pipes and devices.
    pub fn remaining(&mut self) -> Option<u64> {
        let metadata = self.reader.get_ref().metadata().ok().filter(std::fs::Metadata::is_file)?;
        Some(metadata.len().saturating_sub(self.reader.stream_position().ok()?))
    }
}

/// The error for input beyond its limit. `what` names its kind, such as "a value".
pub fn too_large(name: &str, what: &str, max: u64) -> Failure {
    Failure::input(format!("{name} is too large: {what} cannot be longer than {max} bytes"))
}

/// Reports only permanent errors as bad input, because a supervisor does not restart the agent after bad input. Others,
/// such as too many open files, may be transient.
pub(crate) fn unreadable(name: &str, error: &io::Error) -> Failure {
    use io::ErrorKind::{InvalidData, InvalidFilename, IsADirectory, NotADirectory, NotFound, PermissionDenied};
    let message = format!("cannot read {name}: {error}");
    match error.kind() {
        NotFound | PermissionDenied | IsADirectory | NotADirectory | InvalidData | InvalidFilename => {
            Failure::input(message)
        }
        _ => Failure::failed(message),
    }
}
