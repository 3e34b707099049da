//! Name and tags of a member, which this program keeps in the member's metadata.

use std::collections::BTreeMap;

use gossip_core::NodeId;
use serde::{Deserialize, Serialize};

use crate::exit::Failure;

/// Maximum length of a name, in bytes.
const MAX_NAME: usize = 64;
/// Version of the metadata format.
const VERSION: u8 = 1;

/// Name and tags of a member, visible to all members.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Profile {
    pub name: String,
    pub tags: BTreeMap<String, String>,
}

/// Metadata format: compact JSON with one-letter fields, readable and small enough for a few hundred bytes of tags.
#[derive(Deserialize, Serialize)]
struct Encoded {
    v: u8,
    n: String,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    t: BTreeMap<String, String>,
}

impl Profile {
    /// Checks a name and tags from the user.
    pub fn new(name: &str, tags: BTreeMap<String, String>) -> Result<Self, Failure> {
        check_name(name)?;
        // Such a key could not be written as KEY=VALUE, so no command could select members by it.
        if let Some(key) = tags.keys().find(|key| key.is_empty() || key.contains('=')) {
            return Err(Failure::input(format!("`{key}` cannot be the key of a tag"))
                .hint("a key must not be empty or contain `=`"));
        }
        Ok(Self { name: name.to_string(), tags })
    }

    /// Encodes name and tags as metadata of at most `max` bytes.
    pub fn encode(&self, max: usize) -> Result<Vec<u8>, Failure> {
        let encoded = Encoded { v: VERSION, n: self.name.clone(), t: self.tags.clone() };
        let bytes = serde_json::to_vec(&encoded)
            .map_err(|error| Failure::failed(format!("cannot write name and tags: {error}")))?;
        if bytes.len() > max {
            let message =
                format!("name and tags take {} bytes, but a member's metadata can have at most {max}", bytes.len());
            return Err(
                Failure::input(message).hint("use fewer or shorter tags, and store the rest with `gossip set --own`")
            );
        }
        Ok(bytes)
    }

    /// Decodes a member's metadata. If it is not from this program, the name is the first eight digits of the id.
    pub fn decode(id: NodeId, metadata: &[u8]) -> Self {
        let known = serde_json::from_slice::<Encoded>(metadata).ok();
        match known.filter(|encoded| encoded.v == VERSION && check_name(&encoded.n).is_ok()) {
            Some(encoded) => Self { name: encoded.n, tags: encoded.t },
            None => Self { name: id.to_string()[..8].to_string(), tags: BTreeMap::new() },
        }
    }
}

/// Refuses names that do not fit in a key such as `@name/key`, in a table or in a shell command.
pub fn check_name(name: &str) -> Result<(), Failure> {
    let allowed = |c: char| c.is_alphanumeric() || "._-".contains(c);
    let problem = if name.is_empty() {
        "is empty".to_string()
    } else if name.len() > MAX_NAME {
        format!("is {} bytes long; at most {MAX_NAME} are allowed", name.len())
    } else if let Some(c) = name.chars().find(|c| !allowed(*c)) {
        format!("contains {c:?}")
    } else {
        return Ok(());
    };
    Err(Failure::input(format!("the name `{}` {problem}", name.escape_debug()))
        .hint("a name may contain letters, digits, `.`, `_` and `-`"))
}

/// Parses tags that are written as `KEY=VALUE`.
pub fn parse_tags(list: &[String]) -> Result<BTreeMap<String, String>, Failure> {
    let mut tags = BTreeMap::new();
    for tag in list {
        let (key, value) = parse_tag(tag)?;
        if tags.insert(key.clone(), value).is_some() {
            return Err(Failure::input(format!("the tag `{key}` is given twice")));
        }
    }
    Ok(tags)
}

/// Splits `NAME=VALUE`. With a space before the equals sign, as in TOML, spaces after it are dropped, too.
pub fn split_assignment(text: &str) -> Option<(&str, &str)> {
    let (name, value) = text.split_once('=')?;
    let spaced = name.ends_with(char::is_whitespace);
    Some((name.trim(), if spaced { value.trim_start() } else { value }))
}

pub fn parse_tag(tag: &str) -> Result<(String, String), Failure> {
    match split_assignment(tag) {
        Some((key, value)) if !key.is_empty() => Ok((key.to_string(), value.to_string())),
        _ => Err(Failure::input(format!("`{tag}` is not a tag")).hint("write KEY=VALUE, such as --tag role=web")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tags(list: &[&str]) -> Result<BTreeMap<String, String>, Failure> {
        parse_tags(&list.iter().map(ToString::to_string).collect::<Vec<_>>())
    }

    #[test]
    fn name_and_tags_survive_the_metadata() {
        let written = tags(&["role = web", "zone=ä=b", "empty=", "padded= x"]).unwrap();
        assert_eq!((written["role"].as_str(), written["padded"].as_str()), ("web", " x"));
        let profile = Profile::new("web-1", written).unwrap();
        let bytes = profile.encode(512).unwrap();
        assert_eq!(Profile::decode(NodeId::from_name("web-1"), &bytes), profile);
    }

    #[test]
    fn too_many_tags_are_refused_with_the_limit() {
        let many = (0..60).map(|i| (format!("key-{i}"), "value".to_string())).collect();
        let failure = Profile::new("web-1", many).unwrap().encode(512).unwrap_err();
        assert!(failure.message.contains("at most 512"), "{}", failure.message);
    }

    #[test]
    fn a_tag_without_a_key_or_given_twice_is_refused() {
        for bad in [&["role"][..], &["=x"], &["a=1", "a=2"]] {
            assert!(tags(bad).is_err(), "{bad:?}");
        }
        for bad in ["", "a=b"] {
            assert!(Profile::new("n", [(bad.to_string(), String::new())].into()).is_err(), "{bad:?}");
        }
    }

    #[test]
    fn a_name_that_could_not_stand_in_a_key_is_refused() {
        for name in ["", "a/b", "@a", "a b", "a\n", &"x".repeat(65)] {
            assert!(check_name(name).is_err(), "{name}");
        }
        assert!(check_name("knoten-ä.1_x").is_ok());
    }

    #[test]
    fn metadata_of_another_program_is_shown_by_the_id() {
        let id = NodeId::from_name("x");
        for metadata in [&b""[..], b"\xff\xff", b"{\"v\":2,\"n\":\"y\"}", b"{\"v\":1,\"n\":\"a/b\"}"] {
            assert_eq!(Profile::decode(id, metadata).name, id.to_string()[..8]);
        }
    }
}
