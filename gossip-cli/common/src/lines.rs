//! A binary-safe line reader with a length limit. Lines may end with LF, CRLF or CR.

use std::io::{BufRead, BufReader, ErrorKind, Read};

use memchr::memchr2;

use crate::exit::Failure;
use crate::input::{Input, too_large, unreadable};

/// A line and its number.
pub type Line = Result<(u64, Vec<u8>), Failure>;

/// An iterator over lines, without their terminators, and their 1-based line numbers. It skips blank lines and a
/// byte-order mark, converts UTF-16 to UTF-8, and stops after an error.
pub struct Lines {
    reader: BufReader<Box<dyn Read + Send>>,
    name: String,
    what: &'static str,
    max: u64,
    number: u64,
    is_after_cr: bool,
    is_over: bool,
}

impl Lines {
    /// Waits for the first bytes of the input. `what` names a line in the error for more than `max` bytes.
    pub fn new(input: Input, max: u64, what: &'static str) -> Result<Self, Failure> {
        Self::of(input.reader, input.name, max, what)
    }

    fn of(reader: impl BufRead + Send + 'static, name: String, max: u64, what: &'static str) -> Result<Self, Failure> {
        let reader = gossip_mesh::internal::utf8_reader(reader).map_err(|error| unreadable(&name, &error))?;
        Ok(Self { reader, name, what, max, number: 0, is_after_cr: false, is_over: false })
    }

    /// Waits for the next line, and returns it with all further ones that need no waiting. The last batch is empty.
    pub fn next_batch(&mut self) -> Vec<Line> {
        let mut batch = Vec::from_iter(self.next());
        while !self.is_over && self.has_buffered_line() {
            batch.extend(self.line_unless_blank());
        }
        batch
    }

    fn has_buffered_line(&self) -> bool {
        let buffer = self.reader.buffer();
        let unread = buffer.strip_prefix(b"\n").filter(|_| self.is_after_cr).unwrap_or(buffer);
        memchr2(b'\n', b'\r', unread).is_some()
    }

    fn line_unless_blank(&mut self) -> Option<Line> {
        let line = self.line();
        self.is_over |= line.is_err();
        let is_blank = line.as_ref().is_ok_and(|line| line.trim_ascii().is_empty());
        (!is_blank).then(|| line.map(|line| (self.number, line)))
    }

    fn line(&mut self) -> Result<Vec<u8>, Failure> {
        self.number += 1;
        let place = || format!("line {} of {}", self.number, self.name);
        let mut line = Vec::new();
        loop {
            let buffer = match self.reader.fill_buf() {
                Ok([]) => break,
                Ok(buffer) => buffer,
                Err(error) if error.kind() == ErrorKind::Interrupted => continue,
                Err(error) => return Err(unreadable(&place(), &error)),
            };
            // A line is complete at its CR. Waiting for an LF would stall a pipe.
            if std::mem::take(&mut self.is_after_cr) && buffer[0] == b'\n' {
                self.reader.consume(1);
                continue;
            }

            let end = memchr2(b'\n', b'\r', buffer);
            let len = end.unwrap_or(buffer.len());
            if (line.len() + len) as u64 > self.max {
                return Err(too_large(&place(), self.what, self.max));
            }
            line.extend_from_slice(&buffer[..len]);
            self.is_after_cr = buffer.get(len) == Some(&b'\r');
            self.reader.consume(len + usize::from(end.is_some()));
            if end.is_some() {
                return Ok(line);
            }
        }
        self.is_over = true;
        Ok(line)
    }
}

impl Iterator for Lines {
    type Item = Line;

    fn next(&mut self) -> Option<Line> {
        while !self.is_over {
            if let Some(line) = self.line_unless_blank() {
                return Some(line);
            }
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use std::io::Cursor;

    use super::*;

    fn lines(bytes: &[u8]) -> Vec<Result<(u64, Vec<u8>), String>> {
        let lines = Lines::of(Cursor::new(bytes.to_vec()), "f".into(), 8, "a line").unwrap();
        lines.map(|line| line.map_err(|failure| failure.message)).collect()
    }

    #[test]
    fn all_line_ends_count_and_blank_lines_keep_their_numbers() {
        let expected = [(1, &b"a"[..]), (2, b" b "), (4, b"c"), (7, b"\xff\0"), (8, b"12345678")];
        let expected = expected.map(|(number, line)| Ok((number, line.to_vec())));
        assert_eq!(lines(b"\xef\xbb\xbfa\n b \r\n\r\nc\r\r \t\n\xff\0\n12345678"), expected);
        assert_eq!(lines(b""), []);
    }

    #[test]
    fn a_batch_ends_before_a_line_that_needs_more_input() {
        let pieces = (&b"first\na\r\n\nb\r\nc"[..]).chain(&b"d\r"[..]).chain(&b"\ne"[..]);
        let mut lines = Lines::of(pieces, "f".into(), 8, "a line").unwrap();
        let mut next = || Vec::from_iter(lines.next_batch().into_iter().map(|line| line.unwrap()));
        let batches: Vec<_> = std::iter::from_fn(|| Some(next()).filter(|batch| !batch.is_empty())).collect();
        let line = |number, text: &str| (number, text.as_bytes().to_vec());
        assert_eq!(
            batches,
            [vec![line(1, "first"), line(2, "a"), line(4, "b")], vec![line(5, "cd")], vec![line(6, "e")]]
        );
    }

    #[test]
    fn a_long_line_is_the_last_one_and_has_its_number() {
        let error = "line 3 of f is too large: a line cannot be longer than 8 bytes";
        assert_eq!(lines(b"a\n\n123456789\nb\n"), [Ok((1, b"a".to_vec())), Err(error.into())]);
    }

    #[test]
    fn wide_text_becomes_utf8_and_binary_lines_stay() {
        let text = "\u{feff}\u{10a}🌱\r\nb";
        let narrow = |bytes: fn(u16) -> [u8; 2]| text.encode_utf16().flat_map(bytes).collect::<Vec<u8>>();
        for bytes in [narrow(u16::to_le_bytes), narrow(u16::to_be_bytes)] {
            assert_eq!(lines(&bytes), [Ok((1, "\u{10a}🌱".into())), Ok((2, "b".into()))]);
            assert!(lines(&bytes[..bytes.len() - 1])[1].as_ref().unwrap_err().contains("line 2 of f: the UTF-"));
        }
        assert_eq!(lines(b"\xff\0x\n"), [Ok((1, b"\xff\0x".to_vec()))]);
    }
}
