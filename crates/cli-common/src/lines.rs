//! A binary-safe line reader with a length limit. Lines may end with LF, CRLF or CR.

use std::io::{self, BufRead, BufReader, Read};

use crate::exit::Failure;
use crate::input::{Input, too_large, unreadable};

/// An iterator over lines, without their terminators, and their 1-based line numbers. It skips blank lines and a
/// byte-order mark, converts UTF-16 to UTF-8, and stops after an error.
pub struct Lines {
    bytes: io::Bytes<BufReader<Box<dyn Read + Send>>>,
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
        let reader = gossip_text::utf8_reader(reader).map_err(|error| unreadable(&name, &error))?;
        Ok(Self { bytes: reader.bytes(), name, what, max, number: 0, is_after_cr: false, is_over: false })
    }

    fn line(&mut self) -> Result<Vec<u8>, Failure> {
        self.number += 1;
        let place = || format!("line {} of {}", self.number, self.name);
        let mut line = Vec::new();
        for byte in &mut self.bytes {
            let byte = byte.map_err(|error| unreadable(&place(), &error))?;
            // A line is complete at its CR. Waiting for an LF would stall a pipe.
            match (std::mem::replace(&mut self.is_after_cr, byte == b'\r'), byte) {
                (true, b'\n') => {}
                (_, b'\n' | b'\r') => return Ok(line),
                _ if line.len() as u64 >= self.max => return Err(too_large(&place(), self.what, self.max)),
                _ => line.push(byte),
            }
        }
        self.is_over = true;
        Ok(line)
    }
}

impl Iterator for Lines {
    type Item = Result<(u64, Vec<u8>), Failure>;

    fn next(&mut self) -> Option<Self::Item> {
        while !self.is_over {
            let line = self.line();
            self.is_over |= line.is_err();
            if !line.as_ref().is_ok_and(|line| line.trim_ascii().is_empty()) {
                return Some(line.map(|line| (self.number, line)));
            }
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lines(bytes: &[u8]) -> Vec<Result<(u64, Vec<u8>), String>> {
        let lines = Lines::of(io::Cursor::new(bytes.to_vec()), "f".into(), 8, "a line").unwrap();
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
