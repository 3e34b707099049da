//! Text files in UTF-8, or in UTF-16 with a byte-order mark.

use std::path::Path;

use gossip_mesh::internal::Reason;

use crate::exit::Failure;
use crate::input::Input;

/// Reads and decodes a text file. `what` names its kind in the error for more than `max` bytes.
pub fn read(file: &Path, max: u64, what: &str) -> Result<String, Failure> {
    read_from(Input::file(file)?, max, what)
}

/// Like `read`, for an open file or pipe.
pub fn read_from(mut input: Input, max: u64, what: &str) -> Result<String, Failure> {
    decode(&input.read(max, what, is_binary)?, &input.name)
}

/// Decodes text and removes its byte-order mark. Error messages begin with `name`.
pub fn decode(bytes: &[u8], name: &str) -> Result<String, Failure> {
    let mut text = String::new();
    let Err(error) = gossip_mesh::internal::decode_into(bytes, &mut text) else { return Ok(text) };

    let found = match error.reason {
        Reason::Utf8(offset) => bytes.get(offset).map(|byte| format!(" (byte 0x{byte:02x})")),
        _ => None,
    };
    Err(Failure::input(format!("{name}: {error}{}", found.unwrap_or_default())).hint(hint(bytes, error.reason)))
}

/// Whether [`decode`] refuses these bytes, whatever follows them. Their last character may be incomplete.
fn is_binary(beginning: &[u8]) -> bool {
    const MAX_CHAR_LEN: usize = 4;
    let reason = gossip_mesh::internal::decode_into(beginning, &mut String::new()).map_err(|error| error.reason);
    matches!(reason, Err(Reason::Utf8(offset)) if offset + MAX_CHAR_LEN <= beginning.len())
}

fn hint(bytes: &[u8], reason: Reason) -> &'static str {
    if bytes.starts_with(b"gossip-backup") {
        "this is a snapshot: use `gossip snapshot restore FILE` to load it"
    } else if bytes.starts_with(&[0x1f, 0x8b]) {
        "the file is compressed: decompress it with gunzip first"
    } else if matches!(reason, Reason::Utf8(_)) {
        "save the file as UTF-8; for example, to convert from Windows-1252: iconv -f WINDOWS-1252 -t UTF-8 OLD > NEW"
    } else {
        "save the file as UTF-8"
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_no_text_is_refused_with_its_place() {
        let message = decode(b"\xef\xbb\xbf{\n \"a\": \"gr\xfcn\"}", "f.json").unwrap_err().message;
        assert_eq!(message, "f.json: line 2, column 10: this is not valid UTF-8 (byte 0xfc)");
    }

    #[test]
    fn a_beginning_that_ends_inside_a_character_is_not_binary() {
        assert!(!is_binary(&"abc🌱".as_bytes()[..6]) && !is_binary(b"\xff\xfea\0\x3c\xd8"));
        assert!(is_binary(b"\x1f\x8b\x08\0\0\0"));
    }
}
