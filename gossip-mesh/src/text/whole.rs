//! Decodes text that is in memory.

use std::borrow::Cow;
use std::fmt;

use encoding_rs::{DecoderResult, Encoding, UTF_8};

/// The place where bytes stop being text. It contains none of them, because they may be secret.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct DecodeError {
    /// The cause.
    pub reason: Reason,
    line: usize,
    /// Counts the bytes of the decoded text, as the JSON parser does.
    column: usize,
}

/// The reason why bytes are not text.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Reason {
    /// The input is invalid UTF-8 from this offset on.
    Utf8(usize),
    /// The input has the byte-order mark of UTF-16, but is invalid or truncated.
    Utf16,
    /// The text has a NUL character. Unsupported encodings decode without an error, but to such text.
    Nul,
}

/// Replaces `text` with the decoded bytes, without their byte-order mark. It allocates only once, so wiping `text`
/// leaves no copy of a secret, even after an error.
///
/// # Errors
/// Returns an error if the bytes are not text.
pub fn decode_into(bytes: &[u8], text: &mut String) -> Result<(), DecodeError> {
    let (encoding, mark_len) = Encoding::for_bom(bytes).unwrap_or((UTF_8, 0));
    let mut decoder = encoding.new_decoder_without_bom_handling();
    let content = &bytes[mark_len..];

    text.clear();
    text.reserve_exact(decoder.max_utf8_buffer_length_without_replacement(content.len()).unwrap_or_default());
    let (result, _) = decoder.decode_to_string_without_replacement(content, text, true);

    if result != DecoderResult::InputEmpty {
        let reason = if encoding == UTF_8 { Reason::Utf8(mark_len + text.len()) } else { Reason::Utf16 };
        return Err(DecodeError::after(text, reason));
    }
    match text.split_once('\0') {
        Some((before, _)) => Err(DecodeError::after(before, Reason::Nul)),
        None => Ok(()),
    }
}

/// Decodes UTF-8 without its byte-order mark, and replaces invalid sequences with U+FFFD.
pub fn decode_lossy(bytes: &[u8]) -> Cow<'_, str> {
    UTF_8.decode_with_bom_removal(bytes).0
}

impl DecodeError {
    fn after(text: &str, reason: Reason) -> Self {
        let last_line = text.rsplit('\n').next().unwrap_or_default();
        Self { reason, line: text.matches('\n').count() + 1, column: last_line.len() + 1 }
    }
}

impl fmt::Display for DecodeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "line {}, column {}: {}", self.line, self.column, self.reason)
    }
}

impl std::error::Error for DecodeError {}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Utf8(_) => "this is not valid UTF-8",
            Self::Utf16 => "the UTF-16 text is corrupt or truncated",
            Self::Nul => "a NUL character suggests binary data, UTF-32, or UTF-16 without a byte-order mark",
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn decode(bytes: &[u8]) -> Result<String, String> {
        let mut text = String::new();
        decode_into(bytes, &mut text).map(|()| text).map_err(|error| error.to_string())
    }

    #[test]
    fn a_mark_selects_the_encoding_and_is_removed() {
        for text in ["", "東京", "{\"a\": \"grün 🌱\"}\r\n"] {
            let marked = format!("\u{feff}{text}");
            let utf16 = |bytes: fn(u16) -> [u8; 2]| marked.encode_utf16().flat_map(bytes).collect::<Vec<u8>>();
            for bytes in [text.into(), marked.clone().into(), utf16(u16::to_le_bytes), utf16(u16::to_be_bytes)] {
                assert_eq!(decode(&bytes).as_deref(), Ok(text), "{bytes:x?}");
            }
        }
    }

    #[test]
    fn an_error_has_the_place_and_the_cause() {
        for (bytes, expected) in [
            (&b"{\n \"a\": \"gr\xfcn\"}"[..], "line 2, column 10: this is not valid UTF-8"),
            (b"\xff\xfe{\0}", "line 1, column 2: the UTF-16 text is corrupt"),
            (b"{\0}\0", "line 1, column 2: a NUL character"),
            (b"\xff\xfe\0\0{\0\0\0", "line 1, column 1: a NUL character"),
        ] {
            let error = decode(bytes).unwrap_err();
            assert!(error.starts_with(expected), "{error}");
        }
    }
}
