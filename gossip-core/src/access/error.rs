//! The reasons why an invite or a change does not work.

use core::fmt;

/// The reason why a member does not give the key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Refusal {
    /// The invite was revoked, or one of its members was expelled.
    Closed,
    /// The invite's date has passed.
    Expired,
    /// The invite has a date, and the asked member does not know today's.
    NoDate,
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Closed => "the invite is closed: it was revoked, or a member that came by it was expelled",
            Self::Expired => "the invite has expired",
            Self::NoDate => "the invite has a date, and the contact's clock is unset or behind",
        })
    }
}

/// An error of [`crate::access`]. Nothing has changed after it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum AccessError {
    /// The text is no invite.
    NoInvite,
    /// A part of the invite is missing or changed.
    DamagedInvite,
    /// A contact or the label is longer than 255 bytes.
    TooLong,
    /// Saved or passed bytes are damaged.
    Damaged,
    /// The invite, or the node's invite, has no admin.
    NoAdmin,
    /// The cluster has another admin.
    OtherAdmin,
    /// The node has not been given the key yet.
    NoKey,
    /// The change would shut out the node that is to spread it.
    OwnMember,
    /// The node has taken another list since the view for this change.
    Outdated,
}

impl fmt::Display for AccessError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::NoInvite => "this is no invite: it does not begin with `gossip1:`",
            Self::DamagedInvite => "the invite is incomplete or changed",
            Self::TooLong => "a contact or label in an invite cannot be longer than 255 bytes",
            Self::Damaged => "the access list is damaged",
            Self::NoAdmin => "this member's invite has no admin",
            Self::OtherAdmin => "this is not the admin of the cluster",
            Self::NoKey => "this member has not been given the cluster's key yet",
            Self::OwnMember => "the change would shut out the member that is to spread it",
            Self::Outdated => "another change has come first",
        })
    }
}

impl core::error::Error for AccessError {}
