//! A compact representation of a member's tags, for matching tasks to workers.

use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::string::String;

/// Terminates each key and value. This byte never occurs in UTF-8.
const END: u8 = 0xff;

/// Keys and values in a single allocation. Tags are stored for every member, and a map would take 544 bytes for the
/// first one.
#[derive(Debug, Default)]
pub(super) struct Tags(Box<[u8]>);

impl Tags {
    pub(super) fn new(tags: BTreeMap<String, String>) -> Self {
        let texts = tags.into_iter().flat_map(<[String; 2]>::from);
        Self(texts.flat_map(|text| text.into_bytes().into_iter().chain([END])).collect())
    }

    pub(super) fn add(&mut self, key: &str, value: &str) {
        if !self.has(key, value) {
            self.0 = [&self.0[..], key.as_bytes(), &[END], value.as_bytes(), &[END]].concat().into();
        }
    }

    pub(super) fn has(&self, key: &str, value: &str) -> bool {
        let mut texts = self.0.split(|byte| *byte == END);
        core::iter::from_fn(|| texts.next().zip(texts.next())).any(|tag| tag == (key.as_bytes(), value.as_bytes()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tag_matches_only_as_a_whole() {
        let given = [("empty", ""), ("role", "web"), ("zone", "süd")];
        let tags = Tags::new(given.map(|(key, value)| (key.into(), value.into())).into());
        for (key, value) in given {
            assert!(tags.has(key, value), "{key}");
        }
        for (key, value) in [("role", "we"), ("role", ""), ("web", "zone"), ("", "role"), ("role", "süd"), ("", "")] {
            assert!(!tags.has(key, value), "{key}={value}");
        }
    }
}
