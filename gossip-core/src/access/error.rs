//! The reasons why an invite is refused or an access change fails.

use core::fmt;

/// Why a member refuses to share the cluster key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Refusal {
    /// The invite was revoked, or a member that joined with it was expelled.
    Closed,
    /// The invite has expired.
    Expired,
    /// The invite has an expiry time, which the responding member cannot check because its clock is unset or behind.
    NoDate,
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Closed => "the invite is closed: it was revoked, or a member that joined with it was expelled",
            Self::Expired => "the invite has expired",
            Self::NoDate => "the invite has an expiry date, but the contact's clock is not set or is running behind",
        })
    }
}

/// An error from [`crate::access`]. The failed call has had no effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum AccessError {
    /// The text is not an invite.
    NoInvite,
    /// The invite is truncated or has been modified.
    DamagedInvite,
    /// A contact or the cluster label is longer than 255 bytes.
    TooLong,
    /// The saved state or serialised data is corrupt.
    Damaged,
    /// The invite passed to the call, or the node's own invite, was not issued by an admin.
    NoAdmin,
    /// The cluster has a different admin.
    OtherAdmin,
    /// The node has not received the cluster key yet.
    NoKey,
    /// The change would expel the node that has to propagate it.
    OwnMember,
    /// The change is based on an outdated view: the node has accepted another access list since the view was taken.
    Outdated,
}

impl fmt::Display for AccessError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::NoInvite => "no invite was recognised: an invite must begin with `gossip1:`",
            Self::DamagedInvite => "the invite is incomplete or changed",
            Self::TooLong => "a contact or label in an invite cannot be longer than 255 bytes",
            Self::Damaged => "the access list is corrupt",
            Self::NoAdmin => "this member's invite was not issued by an admin",
            Self::OtherAdmin => "this is not the admin of the cluster",
            Self::NoKey => "this member has not received the cluster key yet",
            Self::OwnMember => "the change would expel the member that has to propagate it",
            Self::Outdated => "the change conflicts with another change that was applied first",
        })
    }
}

impl core::error::Error for AccessError {}
