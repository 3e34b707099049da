//! Text files in UTF-8, UTF-16 or UTF-32, with or without a byte-order mark.

use std::path::Path;

use crate::exit::Failure;
use crate::input::Input;

/// Reads and decodes a text file. `what` names its kind in the error for more than `max` bytes.
pub fn read(file: &Path, max: u64, what: &str) -> Result<String, Failure> {
    read_from(Input::file(file)?, max, what)
}

/// Like `read`, for an open file or pipe.
pub fn read_from(mut input: Input, max: u64, what: &str) -> Result<String, Failure> {
    decode(input.read(max, what, is_binary)?, &input.name)
}

/// Whether [`decode`] refuses these bytes, whatever follows them.
fn is_binary(beginning: &[u8]) -> bool {
    let may_be_wide = matches!(beginning, [0 | 0xfe | 0xff, ..] | [_, 0, ..]);
    !may_be_wide && str::from_utf8(beginning).is_err_and(|error| error.error_len().is_some())
}

fn hint_for_binary(bytes: &[u8]) -> &'static str {
    if bytes.starts_with(b"gossip-backup") {
        "this is a snapshot: use `gossip snapshot restore FILE` to load it"
    } else if bytes.starts_with(&[0x1f, 0x8b]) {
        "the file is compressed: decompress it with gunzip first"
    } else {
        "save the file as UTF-8; for example, to convert from Windows-1252: iconv -f WINDOWS-1252 -t UTF-8 OLD > NEW"
    }
}

/// Decodes text and removes its byte-order mark. Error messages begin with `name`.
pub fn decode(bytes: Vec<u8>, name: &str) -> Result<String, Failure> {
    // JSON and TOML begin with an ASCII character, so the zero bytes around it show the encoding (RFC 4627, 3).
    let (encoding, units) = match bytes.as_slice() {
        [0xff, 0xfe, 0, 0, rest @ ..] => ("UTF-32", wide(rest, u32::from_le_bytes)),
        [0, 0, 0xfe, 0xff, rest @ ..] => ("UTF-32", wide(rest, u32::from_be_bytes)),
        [0xff, 0xfe, rest @ ..] => ("UTF-16", narrow(rest, u16::from_le_bytes)),
        [0xfe, 0xff, rest @ ..] => ("UTF-16", narrow(rest, u16::from_be_bytes)),
        [1..=255, 0, 0, 0, ..] => ("UTF-32", wide(&bytes, u32::from_le_bytes)),
        [0, 0, 0, 1..=255, ..] => ("UTF-32", wide(&bytes, u32::from_be_bytes)),
        [1..=255, 0, ..] => ("UTF-16", narrow(&bytes, u16::from_le_bytes)),
        [0, 1..=255, ..] => ("UTF-16", narrow(&bytes, u16::from_be_bytes)),
        _ => return utf8(bytes, name),
    };
    units.ok_or_else(|| {
        Failure::input(format!("{name}: this looks like {encoding} text, but it is corrupt or was cut short"))
            .hint("save the file as UTF-8")
    })
}

fn utf8(mut bytes: Vec<u8>, name: &str) -> Result<String, Failure> {
    if bytes.starts_with(&[0xef, 0xbb, 0xbf]) {
        bytes.drain(..3);
    }
    String::from_utf8(bytes).map_err(|error| {
        let (before, rest) = error.as_bytes().split_at(error.utf8_error().valid_up_to());
        let line = before.iter().filter(|byte| **byte == b'\n').count() + 1;
        let column = before.iter().rev().take_while(|byte| **byte != b'\n').count() + 1;
        let byte = rest.first().copied().unwrap_or_default();
        Failure::input(format!("{name}: line {line}, column {column}: the byte 0x{byte:02x} is not valid UTF-8"))
            .hint(hint_for_binary(error.as_bytes()))
    })
}

fn narrow(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> Option<String> {
    let (units, rest) = bytes.as_chunks::<2>();
    let text = char::decode_utf16(units.iter().copied().map(unit)).collect::<Result<_, _>>().ok();
    text.filter(|_| rest.is_empty())
}

fn wide(bytes: &[u8], unit: fn([u8; 4]) -> u32) -> Option<String> {
    let (units, rest) = bytes.as_chunks::<4>();
    let text = units.iter().copied().map(unit).map(char::from_u32).collect();
    rest.is_empty().then_some(text)?
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "{\"a\": \"grün 🌱\"}\r\n";

    #[test]
    fn every_unicode_encoding_is_read_with_and_without_its_mark() {
        for mark in ["\u{feff}", ""] {
            let text = format!("{mark}{TEXT}");
            let narrow = |bytes: fn(u16) -> [u8; 2]| text.encode_utf16().flat_map(bytes).collect::<Vec<u8>>();
            let wide = |bytes: fn(u32) -> [u8; 4]| text.chars().flat_map(|c| bytes(c.into())).collect::<Vec<u8>>();
            for bytes in [
                text.clone().into_bytes(),
                narrow(u16::to_le_bytes),
                narrow(u16::to_be_bytes),
                wide(u32::to_le_bytes),
                wide(u32::to_be_bytes),
            ] {
                assert_eq!(decode(bytes.clone(), "f").as_deref(), Ok(TEXT), "{bytes:x?}");
            }
        }
    }

    #[test]
    fn an_empty_file_is_an_empty_text() {
        assert_eq!(decode(Vec::new(), "f").as_deref(), Ok(""));
    }

    #[test]
    fn what_is_no_text_is_refused_with_its_place() {
        let failure = decode(b"{\n \"a\": \"gr\xfcn\"}".to_vec(), "f.json").unwrap_err();
        assert!(failure.message.contains("f.json: line 2, column 10: the byte 0xfc"), "{}", failure.message);
        assert!(decode(b"\xff\xfe{\0}".to_vec(), "f").unwrap_err().message.contains("UTF-16"));
    }
}
