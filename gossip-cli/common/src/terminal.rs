//! Escapes control characters in output for a terminal, because values and the output of tasks come from other machines.
//!
//! Line ends and tabs pass, and so do backslashes, so escaping a text twice changes nothing.

use std::borrow::Cow;
use std::fmt::Write as _;
use std::io::IsTerminal;

/// Returns the bytes to write to `output`: escaped if it is a terminal, and unchanged otherwise.
pub fn safe_for<'a>(output: &impl IsTerminal, bytes: &'a [u8]) -> Cow<'a, [u8]> {
    if output.is_terminal() { escape(bytes).into() } else { bytes.into() }
}

/// Like [`safe_for`], for output that arrives in pieces, which may end within a character or a CRLF.
#[derive(Debug)]
pub struct Escaper {
    is_terminal: bool,
    /// The end of the last piece, which the next one may complete.
    held: Vec<u8>,
}

impl Escaper {
    pub fn new(output: &impl IsTerminal) -> Self {
        Self { is_terminal: output.is_terminal(), held: Vec::new() }
    }

    /// Takes the next piece, and returns the bytes to write.
    pub fn push(&mut self, piece: &[u8]) -> Vec<u8> {
        if !self.is_terminal {
            return piece.to_vec();
        }
        self.held.extend_from_slice(piece);
        let rest = self.held.split_off(self.held.len() - unfinished_len(&self.held));
        escape(&std::mem::replace(&mut self.held, rest))
    }

    /// Returns the bytes to write after the last piece.
    pub fn finish(&mut self) -> Vec<u8> {
        escape(&std::mem::take(&mut self.held))
    }
}

/// Returns the number of bytes at the end that may be the start of a character or a CRLF.
pub fn unfinished_len(bytes: &[u8]) -> usize {
    match bytes.utf8_chunks().last() {
        Some(chunk) if chunk.invalid().is_empty() => usize::from(chunk.valid().ends_with('\r')),
        Some(chunk) => chunk.invalid().len(),
        None => 0,
    }
}

fn escape(bytes: &[u8]) -> Vec<u8> {
    let mut text = String::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        let mut characters = chunk.valid().chars().peekable();
        while let Some(character) = characters.next() {
            let is_layout = matches!(character, '\n' | '\t') || character == '\r' && characters.peek() == Some(&'\n');
            if character.is_control() && !is_layout {
                text.extend(character.escape_debug());
            } else {
                text.push(character);
            }
        }
        for byte in chunk.invalid() {
            // Writing to a string cannot fail.
            _ = write!(text, "\\x{byte:02x}");
        }
    }
    text.into_bytes()
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "gr\u{fc}n\u{a0}\\n\t\u{1f469}\u{200d}\u{1f4bb}\r\n";
    const CONTROLS: &[u8] = b"\x1b]0;title\x07 \xc2\x9b2J \x9b \x7f\rover\xe2\x82";

    #[test]
    fn text_stays_text_and_controls_become_visible() {
        assert_eq!(escape(TEXT.as_bytes()), TEXT.as_bytes());
        assert_eq!(escape(CONTROLS), br"\u{1b}]0;title\u{7} \u{9b}2J \x9b \u{7f}\rover\xe2\x82");
    }

    #[test]
    fn the_size_of_the_pieces_does_not_matter() {
        let bytes = [TEXT.as_bytes(), CONTROLS].concat();
        for (is_terminal, expected) in [(true, escape(&bytes)), (false, bytes.clone())] {
            for size in 1..=bytes.len() {
                let mut escaper = Escaper { is_terminal, held: Vec::new() };
                let mut written: Vec<u8> = bytes.chunks(size).flat_map(|piece| escaper.push(piece)).collect();
                written.extend(escaper.finish());
                assert_eq!(written, expected, "{size}");
            }
        }
    }
}
