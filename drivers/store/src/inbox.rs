//! Persistence for unread direct messages.
//!
//! ```text
//! inbox         a line for each message: the sender's id and the data, in hexadecimal digits
//! inbox.mark    the checksums of `inbox` before and after its last write, 8 bytes each
//! ```
//! `inbox.mark` is synced first, so one of its checksums matches after a crash. Version 0.1.2 does not write it.

use std::path::Path;

use gossip_core::NodeId;

use crate::error::Error;
use crate::mark::{self, Mark};
use crate::{atomic, checksum};

const FILE: &str = "inbox";
const MARK: &str = "inbox.mark";
const HINT: &str = "restore it from a backup, or move it away to start without the unread messages; if it was last \
                    written by version 0.1.2, remove inbox.mark instead";

/// Reads the sender and payload of each message, oldest first. Returns an empty list if the file does not exist.
///
/// # Errors
/// If the file cannot be read, or its checksum does not match.
pub fn read(folder: &Path) -> Result<Vec<(NodeId, Vec<u8>)>, Error> {
    let path = folder.join(FILE);
    let bytes = atomic::read(&path)?.unwrap_or_default();
    // Version 0.1.2 leaves an empty file when all is read, and does not update the mark.
    if bytes.is_empty() {
        if mark_expects_messages(folder) {
            tracing::error!("{} was emptied or removed, so its unread messages are lost", path.display());
        }
        return Ok(Vec::new());
    }
    let sums = mark::read::<16>(&folder.join(MARK))
        .map_err(|error| error.hint_if_damaged("remove it: it only contains checksums"))?;
    let sum = checksum(&[&bytes]);
    if sums.is_some_and(|sums| !sums.starts_with(&sum) && !sums.ends_with(&sum)) {
        return Err(Error::damaged(&path, "its checksum does not match").hint(HINT));
    }
    let text = String::from_utf8_lossy(&bytes);
    let messages: Vec<_> = text.lines().filter_map(decode).collect();
    // Only files written by 0.1.2 can contain malformed lines, and that version skips them too.
    if let damaged @ 1.. = text.lines().count() - messages.len() {
        tracing::error!("{damaged} lines of {} are damaged and were skipped", path.display());
    }
    Ok(messages)
}

/// Whether the mark rules out an empty inbox.
fn mark_expects_messages(folder: &Path) -> bool {
    let empty = checksum(&[&[]]);
    matches!(mark::read::<16>(&folder.join(MARK)), Ok(Some(sums)) if !sums.starts_with(&empty) && !sums.ends_with(&empty))
}

/// Replaces the messages. They are on disk when this returns.
///
/// # Errors
/// If an I/O operation fails. The file is replaced atomically, so it is never partially written.
pub fn write<'a>(folder: &Path, messages: impl IntoIterator<Item = (NodeId, &'a [u8])>) -> Result<(), Error> {
    const DIGITS: &[u8; 16] = b"0123456789abcdef";
    let mut lines = Vec::new();
    for (sender, data) in messages {
        lines.extend(format!("{sender} ").bytes());
        lines.extend(data.iter().flat_map(|byte| [DIGITS[usize::from(byte >> 4)], DIGITS[usize::from(byte & 15)]]));
        lines.push(b'\n');
    }
    let path = folder.join(FILE);
    let before = atomic::read(&path)?.unwrap_or_default();
    let sum = checksum(&[&lines]);
    let sums = [checksum(&[&before]), sum].concat();
    let mark_error = |error| Error::cannot("write", &folder.join(MARK), &error);
    let mark = Mark::open(folder, MARK, &sums).map_err(mark_error)?;
    mark.set(&sums).and_then(|()| mark.sync()).map_err(mark_error)?;
    atomic::write(folder, FILE, &lines).map_err(|error| Error::cannot("write", &path, &error))?;

    if before.is_empty() {
        // From now on, an empty file indicates data loss. The messages are saved even if this update fails.
        _ = mark.set(&[sum, sum].concat());
    }
    Ok(())
}

fn decode(line: &str) -> Option<(NodeId, Vec<u8>)> {
    let (sender, digits) = line.split_once(' ')?;
    let digit = |digit: u8| char::from(digit).to_digit(16);
    let byte = |pair: &[u8]| u8::try_from(digit(*pair.first()?)? << 4 | digit(*pair.get(1)?)?).ok();
    let data = digits.as_bytes().chunks(2).map(byte).collect::<Option<_>>()?;
    Some((sender.parse().ok()?, data))
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    fn messages() -> Vec<(NodeId, Vec<u8>)> {
        vec![(NodeId::from_name("a"), b"pay 100\xff".to_vec()), (NodeId::from_name("b"), Vec::new())]
    }

    #[test]
    fn each_flipped_bit_and_each_cut_is_named() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join(FILE);
        write(folder.path(), messages().iter().map(|(sender, data)| (*sender, &data[..]))).unwrap();
        assert_eq!(read(folder.path()), Ok(messages()));
        let good = fs::read(&file).unwrap();
        for bit in 0..8 * good.len() {
            let mut bad = good.clone();
            bad[bit / 8] ^= 1 << (bit % 8);
            fs::write(&file, bad).unwrap();
            let error = read(folder.path()).unwrap_err();
            assert_eq!((&error.path, error.hint.as_deref()), (&file, Some(HINT)), "bit {bit}");
        }
        for len in 1..good.len() {
            fs::write(&file, &good[..len]).unwrap();
            assert!(read(folder.path()).is_err(), "{len} bytes");
        }
    }

    #[test]
    fn writes_that_end_between_the_mark_and_the_file_keep_the_old_messages() {
        let folder = tempfile::tempdir().unwrap();
        write(folder.path(), messages().iter().map(|(sender, data)| (*sender, &data[..]))).unwrap();
        fs::create_dir(folder.path().join("inbox.new")).unwrap();
        for data in [b"x", b"y"] {
            assert!(write(folder.path(), [(NodeId::from_name("c"), &data[..])]).is_err());
            assert_eq!(read(folder.path()), Ok(messages()));
        }
    }

    #[test]
    fn a_file_of_the_released_version_is_read_without_its_damaged_lines() {
        let folder = tempfile::tempdir().unwrap();
        assert_eq!(read(folder.path()), Ok(Vec::new()));
        let [a, b] = ["a", "b"].map(NodeId::from_name);
        fs::write(folder.path().join(FILE), format!("{a} 70617920313030ff\n{a} 7\n{b} \n")).unwrap();
        assert_eq!(read(folder.path()), Ok(messages()));
    }

    #[test]
    fn the_mark_tells_whether_an_empty_inbox_has_lost_messages() {
        let folder = tempfile::tempdir().unwrap();
        assert!(!mark_expects_messages(folder.path()));
        for count in [1, 2, 0] {
            write(folder.path(), messages().iter().take(count).map(|(sender, data)| (*sender, &data[..]))).unwrap();
            assert_eq!(mark_expects_messages(folder.path()), count > 0);
        }
    }
}
