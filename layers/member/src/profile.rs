//! A member's name and tags, and their encoding in its gossiped metadata.

use std::collections::BTreeMap;
use std::fmt;

use gossip_core::{Members, NodeId, Peer};
use serde::{Deserialize, Serialize};

use crate::placement::Placement;

/// Maximum length of a name, in bytes.
const MAX_NAME: usize = 64;
/// Version of the metadata format.
const VERSION: u8 = 1;

/// Name and tags of a member, visible to all members.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Profile {
    /// Up to 64 bytes of letters, digits, `.`, `_` and `-`.
    pub name: String,
    /// Key-value pairs for selecting members.
    pub tags: BTreeMap<String, String>,
}

/// Why a name or tags cannot be used.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProfileError {
    /// The problem.
    pub message: String,
    /// Advice on how to fix it.
    pub hint: &'static str,
}

impl fmt::Display for ProfileError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl std::error::Error for ProfileError {}

impl From<gossip_core::CommandError> for ProfileError {
    fn from(error: gossip_core::CommandError) -> Self {
        let message = format!("name and tags cannot be sent: {error}");
        let hint = "use fewer tags or less metadata; if they are within `membership.max_metadata`, raise \
                    `transport.datagram_mtu` or enable the stream lane";
        Self { message, hint }
    }
}

/// Metadata format: compact JSON with one-letter fields, readable and small enough for a few hundred bytes of tags.
#[derive(Default, Deserialize, Serialize)]
pub(crate) struct Metadata {
    #[serde(rename = "v")]
    version: u8,
    #[serde(rename = "n")]
    name: String,
    #[serde(rename = "t", default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) tags: BTreeMap<String, String>,
    #[serde(rename = "d", skip_serializing_if = "Option::is_none")]
    pub(crate) has_disk: Option<bool>,
    #[serde(rename = "f", skip_serializing_if = "Option::is_none")]
    pub(crate) first_generation: Option<u64>,
    #[serde(rename = "h", skip_serializing_if = "Option::is_none")]
    pub(crate) host: Option<String>,
    #[serde(rename = "r", skip_serializing_if = "Option::is_none")]
    pub(crate) release: Option<String>,
    #[serde(rename = "x", default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_draining: bool,
    #[serde(rename = "w", default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) awaits_contact: bool,
}

impl Metadata {
    fn of(profile: &Profile) -> Self {
        Self { version: VERSION, name: profile.name.clone(), tags: profile.tags.clone(), ..Self::default() }
    }

    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        // Application-defined bytes may follow.
        let object = bytes.split(|byte| *byte == 0).next()?;
        let metadata = serde_json::from_slice::<Self>(object).ok()?;
        (metadata.version == VERSION && check_name(&metadata.name).is_ok()).then_some(metadata)
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        serde_json::to_vec(self).expect("a map with texts as keys is JSON")
    }
}

impl Profile {
    /// Checks a name and tags from the user.
    ///
    /// # Errors
    /// Fails if the name or the key of a tag is invalid.
    pub fn new(name: &str, tags: BTreeMap<String, String>) -> Result<Self, ProfileError> {
        check_name(name)?;
        // Such a key could not be written as KEY=VALUE, so no command could select members by it.
        if let Some(key) = tags.keys().find(|key| key.is_empty() || key.contains('=')) {
            let message = format!("`{key}` is not a valid tag key");
            return Err(ProfileError { message, hint: "a key must not be empty or contain `=`" });
        }
        Ok(Self { name: name.to_string(), tags })
    }

    /// Encodes name and tags as metadata of at most `max` bytes.
    ///
    /// # Errors
    /// Fails if they are longer.
    pub fn encode(&self, max: usize) -> Result<Vec<u8>, ProfileError> {
        let bytes = Metadata::of(self).encode();
        if bytes.len() > max {
            let message = format!(
                "name and tags take up {} bytes, but a member's metadata can be at most {max} bytes",
                bytes.len()
            );
            let hint = "use fewer or shorter tags, and store the rest with `gossip set --own`";
            return Err(ProfileError { message, hint });
        }
        Ok(bytes)
    }

    /// Like [`Self::encode`], but includes the placement if it fits.
    pub(crate) fn encode_with(&self, placement: &Placement, max: usize) -> Result<Vec<u8>, ProfileError> {
        let Placement { has_disk, first_generation, host, version, is_draining, awaits_contact, .. } =
            placement.clone();
        let mut metadata = Metadata {
            has_disk,
            first_generation,
            host,
            release: version,
            is_draining,
            awaits_contact,
            ..Metadata::of(self)
        };
        if metadata.encode().len() > max {
            // The version is only informational, so it is dropped first.
            metadata.release = None;
        }
        if metadata.encode().len() > max {
            metadata.first_generation = None;
        }
        let bytes = metadata.encode();
        if bytes.len() <= max { Ok(bytes) } else { self.encode(max) }
    }

    /// Returns name and tags of a member. An unknown member is named by its id.
    pub fn of<P: Peer>(members: &Members<'_, P>, id: NodeId) -> Self {
        Self::decode(id, members.get(id).map_or(&[], |member| member.metadata))
    }

    /// Decodes a member's metadata. If it has another format, the name is the first eight digits of the id.
    pub fn decode(id: NodeId, metadata: &[u8]) -> Self {
        match Metadata::decode(metadata) {
            Some(Metadata { name, tags, .. }) => Self { name, tags },
            None => Self { name: id.to_string()[..8].to_string(), tags: BTreeMap::new() },
        }
    }
}

/// Rejects names that cannot be used in a key such as `@name/key`, in a table or in a shell command.
fn check_name(name: &str) -> Result<(), ProfileError> {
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
    let message = format!("the name `{}` {problem}", name.escape_debug());
    Err(ProfileError { message, hint: "a name may only contain letters, digits, `.`, `_` and `-`" })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn name_and_tags_survive_the_metadata() {
        let tags = [("role", "web"), ("zone", "ä=b"), ("empty", "")].map(|(key, value)| (key.into(), value.into()));
        let profile = Profile::new("web-1", tags.into()).unwrap();
        let bytes = profile.encode(512).unwrap();
        assert_eq!(Profile::decode(NodeId::from_name("web-1"), &bytes), profile);
    }

    #[test]
    fn a_key_that_cannot_be_selected_is_refused() {
        for bad in ["", "a=b"] {
            assert!(Profile::new("n", [(bad.to_string(), String::new())].into()).is_err(), "{bad:?}");
        }
    }

    #[test]
    fn too_many_tags_are_refused_with_the_limit() {
        let many = (0..60).map(|i| (format!("key-{i}"), "value".to_string())).collect();
        let failure = Profile::new("web-1", many).unwrap().encode(512).unwrap_err();
        assert!(failure.message.contains("at most 512"), "{}", failure.message);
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
