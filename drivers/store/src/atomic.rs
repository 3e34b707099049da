//! Atomic, durable file replacement: write a temporary file, sync it, rename it and sync the directory.

use std::fs::{self, File, OpenOptions};
use std::io::{self, ErrorKind, Write as _};
use std::path::{Path, PathBuf};

use crate::error::Error;

/// Replaces `folder/name`, which only its owner can read. After a crash the file has the old content or the new one.
pub fn write(folder: &Path, name: &str, bytes: &[u8]) -> io::Result<()> {
    write_with(folder, name, |file| file.write_all(bytes))
}

/// Like [`write()`], but calls `content` to write the file, which is also open for reading.
pub fn write_with(folder: &Path, name: &str, content: impl FnOnce(&mut File) -> io::Result<()>) -> io::Result<()> {
    drop(prepare(folder, name, content)?);
    replace(folder, name)
}

/// Like [`write()`], but safe in a directory that contains unrelated files, where `write` could overwrite an existing
/// `NAME.new`. A crash may leave a hidden temporary file behind.
pub fn write_among_others(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let (temporary, mut file) = create_beside(path)?;
    let written = file.write_all(bytes).and_then(|()| file.sync_all());
    drop(file);
    written.and_then(|()| fs::rename(&temporary, path)).inspect_err(|_| _ = fs::remove_file(&temporary))?;
    sync_name(path)
}

/// Creates a file with an unused name in the folder of `path`.
fn create_beside(path: &Path) -> io::Result<(PathBuf, File)> {
    for number in 0..u16::MAX {
        let temporary = path.with_file_name(format!(".gossip-{}-{number}.tmp", std::process::id()));
        match for_owner().read(true).create_new(true).open(&temporary) {
            Err(error) if error.kind() == ErrorKind::AlreadyExists => {}
            opened => return Ok((temporary, opened?)),
        }
    }
    Err(ErrorKind::AlreadyExists.into())
}

/// Options for writing. On Unix only its owner can read a new file.
pub(crate) fn for_owner() -> OpenOptions {
    let mut options = OpenOptions::new();
    #[cfg(unix)]
    std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
    options.write(true);
    options
}

/// Writes and syncs the file that is to replace `folder/name`.
pub(crate) fn prepare(
    folder: &Path,
    name: &str,
    content: impl FnOnce(&mut File) -> io::Result<()>,
) -> io::Result<File> {
    let temporary = temporary(folder, name);
    let mut file = for_owner().read(true).create(true).truncate(true).open(&temporary)?;
    if let Err(error) = content(&mut file).and_then(|()| file.sync_all()) {
        drop(file);
        // Remove the partial file so that it does not waste space on a full disk.
        let _ = fs::remove_file(&temporary);
        return Err(error);
    }
    Ok(file)
}

/// Replaces `folder/name` by the prepared file.
pub(crate) fn replace(folder: &Path, name: &str) -> io::Result<()> {
    let path = folder.join(name);
    fs::rename(temporary(folder, name), &path)?;
    sync_name(&path)
}

fn temporary(folder: &Path, name: &str) -> PathBuf {
    folder.join(format!("{name}.new"))
}

/// Syncs the parent directory of `path`, which makes the file's creation or rename durable.
pub fn sync_name(path: &Path) -> io::Result<()> {
    let folder = path.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or(Path::new("."));
    sync_folder(folder)
}

/// Ignores errors, because only some Windows file systems can sync a directory.
#[cfg(windows)]
fn sync_folder(folder: &Path) -> io::Result<()> {
    use std::os::windows::fs::OpenOptionsExt as _;
    const FILE_FLAG_BACKUP_SEMANTICS: u32 = 0x0200_0000;

    let opened = OpenOptions::new().write(true).custom_flags(FILE_FLAG_BACKUP_SEMANTICS).open(folder);
    if let Err(error) = opened.and_then(|opened| opened.sync_all()) {
        let message = format!("cannot sync {}: {error}", folder.display());
        gossip_handle::logging::emit(move || tracing::debug!("{message}"));
    }
    Ok(())
}

#[cfg(not(windows))]
fn sync_folder(folder: &Path) -> io::Result<()> {
    match File::open(folder) {
        // We may have write permission on the directory but no read permission.
        Err(error) if error.kind() == ErrorKind::PermissionDenied => Ok(()),
        folder => folder?.sync_all().map_err(|error| crate::error::name_missing_feature("syncing directories", error)),
    }
}

/// Durably creates a directory and any missing parents. On Unix, only the owner can access them.
#[cfg(any(unix, windows))]
pub fn create_folder(folder: &Path) -> io::Result<()> {
    let new: Vec<_> = folder.ancestors().take_while(|folder| !folder.exists()).collect();
    crate::system::create_folders(folder)?;
    new.into_iter().try_for_each(sync_name)
}

/// Reads a file, if it exists.
pub(crate) fn read(file: &Path) -> Result<Option<Vec<u8>>, Error> {
    match fs::read(file) {
        Ok(bytes) => Ok(Some(bytes)),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) => Err(Error::cannot("read", file, &error)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_write_replaces_the_file_and_leaves_nothing_beside_it() {
        let folder = tempfile::tempdir().unwrap();
        write(folder.path(), "f", b"old").unwrap();
        write(folder.path(), "f", b"new").unwrap();
        assert_eq!(fs::read(folder.path().join("f")).unwrap(), b"new");
        assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 1);
    }

    #[test]
    fn a_write_that_cannot_finish_keeps_the_old_file() {
        let folder = tempfile::tempdir().unwrap();
        write(folder.path(), "f", b"old").unwrap();
        fs::create_dir(folder.path().join("f.new")).unwrap();
        assert!(write(folder.path(), "f", b"new").is_err());
        assert_eq!(fs::read(folder.path().join("f")).unwrap(), b"old");
    }
}
