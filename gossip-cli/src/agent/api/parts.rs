//! Reads the streamed output of a running task in bounded parts.

use gossip_api::current::TaskPart;
use gossip_tasks::{TaskId, Tasks};

use crate::digits;

/// Maximum length of a part. Each client gets its own copy, which is made under the node's lock.
pub(super) const MAX_PART: usize = 128 << 10;

/// A client's position in the output of one task.
#[derive(Default)]
pub(super) struct Cursor {
    attempt: u32,
    offset: usize,
    is_behind: bool,
}

pub(super) struct Part {
    pub(super) attempt: u32,
    pub(super) offset: usize,
    pub(super) data: Vec<u8>,
}

impl Cursor {
    /// Returns the next part, if there is new output.
    pub(super) fn read(&mut self, tasks: &Tasks, id: TaskId) -> Option<Part> {
        self.is_behind = false;
        let (attempt, output) = tasks.parts(id)?;
        self.advance(attempt, output)
    }

    /// Whether the last part left output unread. No notification follows for that output.
    pub(super) fn is_behind(&self) -> bool {
        self.is_behind
    }

    fn advance(&mut self, attempt: u32, output: &[u8]) -> Option<Part> {
        let offset = if attempt == self.attempt { self.offset } else { 0 };
        let unread = output.get(offset..).filter(|unread| !unread.is_empty())?;
        let data = prefix(unread, MAX_PART).to_vec();
        *self = Self { attempt, offset: offset + data.len(), is_behind: data.len() < unread.len() };
        Some(Part { attempt, offset, data })
    }
}

impl From<Part> for TaskPart {
    fn from(Part { attempt, offset, data }: Part) -> Self {
        let (data, data_hex) = digits::split(&data);
        Self { index: None, attempt, offset, data, data_hex }
    }
}

/// Returns up to `max` bytes. If they are text, it does not split a character.
pub(super) fn prefix(bytes: &[u8], max: usize) -> &[u8] {
    if bytes.len() <= max {
        return bytes;
    }
    match str::from_utf8(&bytes[..max]) {
        Err(error) if error.error_len().is_none() => &bytes[..error.valid_up_to()],
        _ => &bytes[..max],
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_text_is_read_completely_and_stays_text() {
        let output = "€".repeat(MAX_PART);
        let mut cursor = Cursor::default();
        let mut read = String::new();
        while let Some(part) = cursor.advance(1, output.as_bytes()) {
            assert!(part.data.len() <= MAX_PART && part.offset == read.len());
            read += str::from_utf8(&part.data).unwrap();
            assert_eq!(cursor.is_behind(), read.len() < output.len());
        }
        assert!(read == output);
        assert_eq!(cursor.advance(2, b"retry").map(|part| part.offset), Some(0));
    }
}
