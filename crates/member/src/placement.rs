//! Where a member runs, and whether it lasts.

use gossip_core::Member;

use crate::profile::Metadata;

/// The facts by which copies of tasks and seats of the committee are placed. They travel in the member's metadata, if
/// name and tags leave room for them. Members of version 0.1.2 and earlier have only a zone.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Placement {
    /// Whether the member has a data directory.
    pub has_disk: Option<bool>,
    /// The first generation that had this data directory. Versions up to 0.1.4 do not tell it.
    pub first_generation: Option<u64>,
    /// Equal for members on one machine: see [`Settings::host`](crate::Settings::host).
    pub host: Option<String>,
    /// `membership.zone` of the member's configuration, or else its tag `zone`. Empty if it has neither.
    pub zone: String,
    /// The version of the member's library.
    pub version: Option<String>,
    /// Whether the member hands its work over, and is about to leave.
    pub is_draining: bool,
    /// Whether the member has a silent contact, behind which there may be a committee. Nobody should found one then.
    pub(crate) awaits_contact: bool,
}

impl Placement {
    /// Reads a member's placement. That decodes its metadata.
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
