//! The error type for committee operations.

use std::fmt;

use gossip_committee::Refused;
use gossip_committee::registry::Reply;

/// An error returned by the methods of [`CommitteeHandle`](super::CommitteeHandle).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum CommitteeError {
    /// The request was rejected without being submitted to the committee.
    Refused(Refused),
    /// The committee processed the request and denied it with this reply.
    Denied(Reply),
    /// The request was decided while this member was disconnected, so the reply is lost. Read the committee's state to
    /// find out whether it took effect.
    Lost,
    /// Members of the committee have different versions.
    Version,
    /// The member has stopped.
    Stopped,
}

impl From<Refused> for CommitteeError {
    fn from(refused: Refused) -> Self {
        Self::Refused(refused)
    }
}

impl fmt::Display for CommitteeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Refused(refused) => return refused.fmt(f),
            Self::Denied(Reply::Conflict(0)) => "the key does not exist",
            Self::Denied(Reply::Conflict(version)) => return write!(f, "the key has version {version}"),
            Self::Denied(Reply::Unknown) => "this name or number is unknown to the committee",
            Self::Denied(Reply::Closed) => "the proposal is decided, or this member may not vote on it",
            Self::Denied(Reply::Full) => "the committee has reached its limit for this kind of entry",
            Self::Denied(_) => "the committee rejected the command as invalid",
            Self::Lost => "the response was lost: this member was disconnected, or a restore replaced the committee",
            Self::Version => "committee members are running different versions",
            Self::Stopped => "this member no longer participates in the committee",
        })
    }
}

impl std::error::Error for CommitteeError {}
