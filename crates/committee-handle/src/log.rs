//! The log of the committee, `committee.log` in the member's folder.

use std::fs::{self, File, OpenOptions};
use std::io::{self, ErrorKind, Write as _};
use std::path::{Path, PathBuf};

use gossip_committee::Write;

const NAME: &str = "committee.log";

/// The log on disk, or none if the member has no folder.
pub(crate) struct Log {
    folder: Option<PathBuf>,
    /// The log, open at its end.
    file: Option<File>,
}

impl Log {
    pub(crate) fn new(folder: Option<&Path>) -> Self {
        Self { folder: folder.map(Path::to_path_buf), file: None }
    }

    /// The content of the log, if there is one.
    pub(crate) fn read(&self) -> Option<Vec<u8>> {
        let path = self.folder.as_ref()?.join(NAME);
        match fs::read(&path) {
            Ok(log) => Some(log),
            Err(error) if error.kind() == ErrorKind::NotFound => None,
            Err(error) => {
                tracing::error!("cannot read {}: {error}", path.display());
                None
            }
        }
    }

    /// Makes a write. It is on disk when this returns.
    pub(crate) fn write(&mut self, write: &Write) -> io::Result<()> {
        let Some(folder) = &self.folder else { return Ok(()) };
        let path = folder.join(NAME);
        let mut file = match self.file.take().filter(|_| !write.replace) {
            Some(file) => file,
            None if write.replace => create(&path.with_extension("log.new"))?,
            None => OpenOptions::new().append(true).open(&path)?,
        };
        file.write_all(&write.bytes)?;
        file.sync_data()?;
        if write.replace {
            fs::rename(path.with_extension("log.new"), path)?;
            // The new name is on disk only once the folder is. Only Unix can sync one.
            #[cfg(unix)]
            File::open(folder)?.sync_all()?;
        }
        self.file = Some(file);
        Ok(())
    }
}

/// Creates a file that only its owner can read.
fn create(path: &Path) -> io::Result<File> {
    let mut options = OpenOptions::new();
    #[cfg(unix)]
    std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
    options.write(true).create(true).truncate(true).open(path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn writes_are_added_until_one_replaces_them() {
        let folder = tempfile::tempdir().unwrap();
        let mut log = Log::new(Some(folder.path()));
        assert_eq!(log.read(), None);
        for (replace, bytes, expected) in [(true, "a", "a"), (false, "b", "ab"), (false, "c", "abc"), (true, "d", "d")]
        {
            log.write(&Write { number: 1, replace, bytes: bytes.into() }).unwrap();
            assert_eq!(log.read().unwrap(), expected.as_bytes());
        }
        let mut log = Log::new(Some(folder.path()));
        log.write(&Write { number: 1, replace: false, bytes: "e".into() }).unwrap();
        assert_eq!(log.read().unwrap(), b"de");
        assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 1);
    }
}
