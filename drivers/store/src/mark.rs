//! Mark files: small sidecar files that record how much of another file has been synced.
//!
//! A mark is updated after the other file is synced, so it is never too high and need not be synced itself. A file that
//! ends before its mark has lost data. Without the mark, that loss could be mistaken for a torn final write.

use std::fs::{File, OpenOptions};
use std::io;
use std::path::Path;

use crate::atomic;
use crate::error::Error;

/// An open mark file. The content is followed by its bitwise complement to detect corruption.
#[derive(Debug)]
pub(crate) struct Mark(File);

impl Mark {
    /// Opens the file, or creates it with `content`. All later updates must have the same length.
    pub(crate) fn open(folder: &Path, name: &str, content: &[u8]) -> io::Result<Self> {
        let (path, bytes) = (folder.join(name), encode(content));
        if !path.metadata().is_ok_and(|file| file.len() == bytes.len() as u64) {
            atomic::write(folder, name, &bytes)?;
        }
        OpenOptions::new().write(true).open(path).map(Self)
    }

    /// Updates the content without syncing. The update survives a process crash, but may be lost on power failure.
    pub(crate) fn set(&self, content: &[u8]) -> io::Result<()> {
        write_at_start(&self.0, &encode(content))
    }

    /// Waits until the content is on disk.
    pub(crate) fn sync(&self) -> io::Result<()> {
        self.0.sync_data()
    }
}

#[cfg(unix)]
fn write_at_start(file: &File, bytes: &[u8]) -> io::Result<()> {
    std::os::unix::fs::FileExt::write_all_at(file, bytes, 0)
}

#[cfg(not(unix))]
fn write_at_start(mut file: &File, bytes: &[u8]) -> io::Result<()> {
    io::Seek::rewind(&mut file)?;
    io::Write::write_all(&mut file, bytes)
}

/// Reads the content of a mark, if the file exists.
pub(crate) fn read<const LEN: usize>(file: &Path) -> Result<Option<[u8; LEN]>, Error> {
    let Some(bytes) = atomic::read(file)? else { return Ok(None) };
    decode(&bytes).map(Some).ok_or_else(|| Error::damaged(file, "its number is invalid"))
}

fn decode<const LEN: usize>(bytes: &[u8]) -> Option<[u8; LEN]> {
    bytes.first_chunk().copied().filter(|content| encode(content) == bytes)
}

pub(crate) fn encode(content: &[u8]) -> Vec<u8> {
    content.iter().copied().chain(content.iter().map(|byte| !byte)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mark_is_read_as_it_was_set() {
        let folder = tempfile::tempdir().unwrap();
        let mark = Mark::open(folder.path(), "m", b"ab").unwrap();
        assert_eq!(read(&folder.path().join("m")), Ok(Some(*b"ab")));
        mark.set(b"cd").unwrap();
        assert_eq!(read(&folder.path().join("m")), Ok(Some(*b"cd")));
    }

    #[test]
    fn any_other_bytes_are_no_mark() {
        let good = encode(&9_u64.to_be_bytes());
        assert_eq!(good, [9_u64.to_be_bytes(), (!9_u64).to_be_bytes()].concat());
        for at in 0..good.len() {
            let mut bad = good.clone();
            bad[at] ^= 1;
            assert_eq!((decode::<8>(&bad), decode::<8>(&good[..at])), (None, None), "byte {at}");
        }
    }
}
