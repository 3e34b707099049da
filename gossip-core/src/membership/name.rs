//! Encodes a member's name in its metadata, as the JSON object that agents read: `{"v":1,"n":"NAME"}`. Agents add more
//! fields to the object. It may be followed by a zero byte and the application's own metadata.

use alloc::vec::Vec;

const PREFIX: &[u8] = br#"{"v":1,"n":""#;
const SUFFIX: &[u8] = br#""}"#;
/// Maximum length of a name, in bytes.
const MAX_LEN: usize = 64;

/// Whether a name is valid. Valid names need no escaping in JSON.
fn is_valid(name: &str) -> bool {
    (1..=MAX_LEN).contains(&name.len()) && name.chars().all(|c| c.is_alphanumeric() || "._-".contains(c))
}

pub(crate) fn read(metadata: &[u8]) -> Option<&str> {
    let rest = metadata.strip_prefix(PREFIX)?;
    let len = rest.iter().position(|byte| *byte == b'"')?;
    core::str::from_utf8(&rest[..len]).ok().filter(|name| is_valid(name))
}

/// Splits metadata into the JSON object and the application's data. Either may be empty.
pub(crate) fn split(metadata: &[u8]) -> (&[u8], &[u8]) {
    if read(metadata).is_none() {
        return (&[], metadata);
    }
    split_at(metadata, metadata.iter().position(|byte| *byte == 0).unwrap_or(metadata.len()))
}

/// Like [`split`], for an object whose length is known.
pub(crate) fn split_at(metadata: &[u8], object_len: usize) -> (&[u8], &[u8]) {
    match metadata.split_at_checked(object_len) {
        Some((object @ [_, ..], rest)) => (object, rest.get(1..).unwrap_or_default()),
        _ => (&[], metadata),
    }
}

/// The inverse of [`split`].
pub(crate) fn join(object: &[u8], application: &[u8]) -> Vec<u8> {
    let separator: &[u8] = if object.is_empty() || application.is_empty() { &[] } else { &[0] };
    [object, separator, application].concat()
}

/// Returns a JSON object with this name and the other fields of `object`, which may be empty. Returns `None` if the
/// name is invalid.
pub(crate) fn with_name(object: &[u8], name: &str) -> Option<Vec<u8>> {
    let rest = read(object).map_or(SUFFIX, |old| &object[PREFIX.len() + old.len()..]);
    is_valid(name).then(|| [PREFIX, name.as_bytes(), rest].concat())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn name_can_be_followed_by_arbitrary_bytes() {
        let metadata = join(&with_name(b"", "web-1").unwrap(), b"\0\"\xff");
        assert_eq!(metadata, b"{\"v\":1,\"n\":\"web-1\"}\0\0\"\xff");
        assert_eq!(read(&metadata), Some("web-1"));
        assert_eq!(split(&metadata).1, b"\0\"\xff");
    }

    #[test]
    fn metadata_without_a_valid_name_belongs_to_the_application() {
        for metadata in [&b"a\0b"[..], br#"{"v":1,"n":"a b"}"#, br#"{"v":1,"n":"a"#] {
            assert_eq!(read(metadata), None);
            assert_eq!(split(metadata), (&[][..], metadata));
        }
    }
}
