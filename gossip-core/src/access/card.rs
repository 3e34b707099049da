//! Member certificates. A *card* binds a member's id to its access key. The card is signed with the key of the member's
//! invite, and the invite is signed by the admin.

use alloc::vec::Vec;

use gossip_collections::Cursor;

use super::crypto::{Purpose, Realm, Signature, signer};
use super::{DAY_SECONDS, InviteId};
use crate::identity::NodeId;

/// The public attributes of an invite.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct InviteClaims {
    pub(super) id: InviteId,
    /// The number of the access list that was current when the invite was issued.
    pub(super) number: u32,
    /// The expiry as a Unix time in seconds, or 0 if the invite never expires.
    pub(super) expires: u32,
}

impl InviteClaims {
    pub(super) fn encode(&self) -> Vec<u8> {
        [&self.id.as_bytes()[..], &self.number.to_be_bytes(), &self.expires.to_be_bytes()].concat()
    }

    pub(super) fn read(rest: &mut Cursor<'_>) -> Option<Self> {
        Some(Self { id: read_id(rest)?, number: read_u32(rest)?, expires: read_u32(rest)? })
    }

    pub(super) fn expires_ms(&self) -> Option<u64> {
        (self.expires > 0).then(|| u64::from(self.expires) * 1000)
    }
}

/// The signed content of a card (member certificate), which states that a member joined with a particular invite.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Entry {
    /// The id of the member's access key.
    pub(super) key: NodeId,
    pub(super) member: NodeId,
    pub(super) invite: InviteClaims,
    /// Whether the member's access key survives a restart.
    pub(super) has_disk: bool,
}

impl Entry {
    pub(super) fn encode(&self) -> Vec<u8> {
        [&self.key.as_bytes()[..], self.member.as_bytes(), &self.invite.encode(), &[self.has_disk.into()]].concat()
    }

    pub(super) fn read(rest: &mut Cursor<'_>) -> Option<Self> {
        Some(Self {
            key: read_id(rest)?,
            member: read_id(rest)?,
            invite: InviteClaims::read(rest)?,
            has_disk: rest.array()? != [0],
        })
    }

    /// Returns the card's lifetime in seconds. The card expires once its member has been absent for this long, and the
    /// member's entry in the access list is dropped once the card has not been seen for this long.
    pub(super) fn lifetime(&self) -> u32 {
        if self.has_disk { 90 * DAY_SECONDS } else { 2 * DAY_SECONDS }
    }
}

#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Card {
    pub(super) entry: Entry,
    pub(super) by_admin: Signature,
    pub(super) by_invite: Signature,
}

impl Card {
    pub(crate) fn member(&self) -> NodeId {
        self.entry.member
    }

    pub(super) fn is_valid(&self, realm: &Realm) -> bool {
        let invite = self.entry.invite;
        realm.is_signed(realm.admin, Purpose::Invite, &invite.encode(), &self.by_admin)
            && realm.is_signed(invite.id, Purpose::Card, &self.entry.encode(), &self.by_invite)
    }

    /// Whether the card claims to come from this admin. No signature is verified.
    pub(super) fn claims_admin(&self, realm: &Realm) -> bool {
        signer(&self.by_admin) == realm.admin
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        [&self.entry.encode()[..], &self.by_admin, &self.by_invite].concat()
    }

    pub(crate) fn read(rest: &mut Cursor<'_>) -> Option<Self> {
        Some(Self { entry: Entry::read(rest)?, by_admin: rest.array()?, by_invite: rest.array()? })
    }
}

pub(super) fn read_id(rest: &mut Cursor<'_>) -> Option<NodeId> {
    rest.array().map(NodeId::from_bytes)
}

pub(super) fn read_u32(rest: &mut Cursor<'_>) -> Option<u32> {
    rest.array().map(u32::from_be_bytes)
}

/// Reads a count, followed by that many items.
pub(super) fn read_all<'a, T>(rest: &mut Cursor<'a>, read: impl Fn(&mut Cursor<'a>) -> Option<T>) -> Option<Vec<T>> {
    (0..read_u32(rest)?).map(|_| read(rest)).collect()
}

pub(super) fn write_all<T>(out: &mut Vec<u8>, items: &[T], encode: impl Fn(&T) -> Vec<u8>) {
    out.extend((items.len() as u32).to_be_bytes());
    out.extend(items.iter().flat_map(encode));
}
