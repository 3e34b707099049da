//! Decodes a stream that may be text or binary data.

use std::collections::VecDeque;
use std::io::{self, BufRead, BufReader, Cursor, Read};

use encoding_rs::{Decoder, DecoderResult, Encoding, UTF_8};

use super::Reason;

const MAX_MARK_LEN: usize = 3;
/// Maximum number of bytes of UTF-8 that one step decodes.
const STEP: usize = 4096;

/// Removes a byte-order mark, and converts UTF-16 to UTF-8. All other input passes through unchanged, so binary data
/// stays binary. Waits for the first three bytes or the first line, whichever is shorter.
///
/// # Errors
/// Returns the errors of `reader`. The new reader fails with [`io::ErrorKind::InvalidData`] where UTF-16 is invalid.
pub fn utf8_reader(mut reader: impl BufRead + Send + 'static) -> io::Result<BufReader<Box<dyn Read + Send>>> {
    let mut start = Vec::new();
    let mut has_ended = false;
    while !has_ended && start.len() < MAX_MARK_LEN && !matches!(start.last(), Some(b'\n' | b'\r')) {
        has_ended = reader.by_ref().take(1).read_to_end(&mut start)? == 0;
    }

    let (encoding, mark_len) = Encoding::for_bom(&start).unwrap_or((UTF_8, 0));
    // A terminal reports EOF only once, so it must not be read again.
    let rest = reader.take(if has_ended { 0 } else { u64::MAX });
    let content = Cursor::new(start.split_off(mark_len)).chain(rest);
    if encoding == UTF_8 {
        return Ok(BufReader::new(Box::new(content)));
    }
    let decoder = encoding.new_decoder_without_bom_handling();
    Ok(BufReader::new(Box::new(Utf16 { content, decoder, decoded: VecDeque::new(), end: None })))
}

/// Reads UTF-16 as UTF-8.
struct Utf16<R> {
    content: R,
    decoder: Decoder,
    /// Text that has not been read yet. The caller's buffer may be too small for a character.
    decoded: VecDeque<u8>,
    /// How the text has ended. An error is reported only after the text before it has been read.
    end: Option<Result<(), Reason>>,
}

impl<R: BufRead> Utf16<R> {
    /// Decodes the input that is available, which may be only part of a character.
    fn decode(&mut self) -> io::Result<()> {
        let input = self.content.fill_buf()?;
        let is_last = input.is_empty();
        let mut text = [0; STEP];
        let (result, read, written) = self.decoder.decode_to_utf8_without_replacement(input, &mut text, is_last);
        self.content.consume(read);

        let nul = text[..written].iter().position(|byte| *byte == 0);
        self.decoded.extend(&text[..nul.unwrap_or(written)]);
        self.end = match result {
            _ if nul.is_some() => Some(Err(Reason::Nul)),
            DecoderResult::Malformed(..) => Some(Err(Reason::Utf16)),
            _ => is_last.then_some(Ok(())),
        };
        Ok(())
    }
}

impl<R: BufRead> Read for Utf16<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.decoded.is_empty() {
            match self.end {
                Some(Ok(())) => return Ok(0),
                Some(Err(reason)) => return Err(io::Error::new(io::ErrorKind::InvalidData, reason.to_string())),
                None => self.decode()?,
            }
        }
        self.decoded.read(buffer)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Reads input that arrives one byte at a time. Returns the output, and the error that ended it.
    fn read(bytes: &[u8]) -> (Vec<u8>, Option<String>) {
        let mut output = Vec::new();
        let mut reader = utf8_reader(BufReader::with_capacity(1, Cursor::new(bytes.to_vec()))).unwrap();
        let error = reader.read_to_end(&mut output).err();
        (output, error.map(|error| error.to_string()))
    }

    #[test]
    fn a_mark_and_characters_may_arrive_in_pieces() {
        let marked = "\u{feff}東京🌱";
        let utf16 = |bytes: fn(u16) -> [u8; 2]| marked.encode_utf16().flat_map(bytes).collect::<Vec<u8>>();
        for bytes in [marked.into(), utf16(u16::to_le_bytes), utf16(u16::to_be_bytes)] {
            assert_eq!(read(&bytes), ("東京🌱".into(), None), "{bytes:x?}");
        }
    }

    #[test]
    fn a_buffer_may_be_smaller_than_a_character() {
        let mut reader = utf8_reader(&b"\xff\xfe\xfc\0"[..]).unwrap().into_inner();
        let mut byte = [0];
        assert_eq!((reader.read(&mut byte).unwrap(), byte), (1, [0xc3]));
        assert_eq!((reader.read(&mut byte).unwrap(), byte), (1, [0xbc]));
    }

    #[test]
    fn text_may_be_longer_than_a_step() {
        let text = "a東🌱\n".repeat(STEP);
        let bytes: Vec<u8> = format!("\u{feff}{text}").encode_utf16().flat_map(u16::to_le_bytes).collect();
        assert_eq!(io::read_to_string(utf8_reader(Cursor::new(bytes)).unwrap()).unwrap(), text);
    }

    #[test]
    fn input_without_a_mark_is_unchanged() {
        for bytes in [&b""[..], b"\xff", b"\xef\xbb", b"a\0b\0", b"\xff\0\xff\xfe\n"] {
            assert_eq!(read(bytes), (bytes.to_vec(), None));
        }
    }

    #[test]
    fn an_error_follows_the_valid_text() {
        assert_eq!(read(b"\xff\xfea\0b"), ("a".into(), Some(Reason::Utf16.to_string())));
        assert_eq!(read(b"\xff\xfea\0\0\0b\0"), ("a".into(), Some(Reason::Nul.to_string())));
    }

    #[test]
    fn a_short_first_line_does_not_wait_for_more_input() {
        struct Silent;
        impl Read for Silent {
            fn read(&mut self, _: &mut [u8]) -> io::Result<usize> {
                Err(io::ErrorKind::WouldBlock.into())
            }
        }

        let mut line = String::new();
        utf8_reader(BufReader::new(Read::chain(&b"a\n"[..], Silent))).unwrap().read_line(&mut line).unwrap();
        assert_eq!(line, "a\n");
    }
}
