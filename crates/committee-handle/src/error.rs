//! Reasons why a call has no result.

use std::fmt;

use gossip_committee::Refused;
use gossip_committee::registry::Reply;

/// Why a call has no result.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Error {
    /// The committee was not asked.
    Refused(Refused),
    /// The committee has decided, and this is its answer.
    Denied(Reply),
    /// It was decided while this member was out of touch, so the answer is lost. The state tells whether it is done.
    Lost,
    /// Members of the committee have different versions.
    Version,
    /// Another protocol uses the committee's port.
    InUse,
    /// The node or the handle is closed.
    Stopped,
}

impl From<Refused> for Error {
    fn from(refused: Refused) -> Self {
        Self::Refused(refused)
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Refused(refused) => return refused.fmt(f),
            Self::Denied(Reply::Conflict(0)) => "the key does not exist",
            Self::Denied(Reply::Conflict(version)) => return write!(f, "the key has version {version}"),
            Self::Denied(Reply::Unknown) => "the committee knows nothing of this name or number",
            Self::Denied(Reply::Closed) => "the proposal is decided, or this member may not vote about it",
            Self::Denied(Reply::Full) => "the committee has too many of them",
            Self::Denied(_) => "the committee finds the command invalid",
            Self::Lost => "the answer is lost: this member was out of touch, or a restore replaced the committee",
            Self::Version => "members of the committee have different versions",
            Self::InUse => "another protocol uses the committee's port",
            Self::Stopped => "this member takes no part in the committee any more",
        })
    }
}

impl std::error::Error for Error {}
