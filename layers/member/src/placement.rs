//! [`Placement`]: a member's failure domain (host and zone), and whether it has persistent storage.

use gossip_core::Member;

use crate::profile::Metadata;

/// The attributes used to place task replicas and committee seats. They are gossiped in the member's metadata if its
/// name and tags leave enough space.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Placement {
    /// Whether the member has a data directory.
    pub has_disk: Option<bool>,
    /// The generation that created this data directory.
    pub first_generation: Option<u64>,
    /// Identifies the machine: see [`Settings::host`](crate::Settings::host).
    pub host: Option<String>,
    /// `membership.zone` of the member's configuration, or else its tag `zone`. Empty if it has neither.
    pub zone: String,
    /// The version of the member's library.
    pub version: Option<String>,
    /// Whether the member is handing off its work before it leaves.
    pub is_draining: bool,
    /// Whether the member has an unresponsive contact that may know of a committee. No member should found one in that
    /// case.
    pub(crate) awaits_contact: bool,
}

impl Placement {
    /// Decodes a member's placement from its metadata.
    pub fn of<P>(member: &Member<'_, P>) -> Self {
        let mut metadata = Metadata::decode(member.metadata).unwrap_or_default();
        let zone = match member.zone {
            [] => metadata.tags.remove("zone").unwrap_or_default(),
            configured => String::from_utf8_lossy(configured).into_owned(),
        };
        let Metadata { has_disk, first_generation, host, release, is_draining, awaits_contact, .. } = metadata;
        Self { has_disk, first_generation, host, zone, version: release, is_draining, awaits_contact }
    }

    /// Reads the tag `zone` from a member's metadata.
    pub(crate) fn tagged_zone(metadata: &[u8]) -> Option<String> {
        Metadata::decode(metadata)?.tags.remove("zone")
    }
}
