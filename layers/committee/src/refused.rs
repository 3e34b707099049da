//! [`Refused`], the error type of the committee's methods.

use std::fmt;

use crate::committee::MAX_COMMAND;
use crate::state::MAX_SEATS;

/// The reason why a call was rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Refused {
    /// The cluster has no committee, or this member has not heard of it yet.
    NoCommittee,
    /// The cluster has a committee already.
    Exists,
    /// The member list is invalid: a committee needs 1 to [`MAX_SEATS`] distinct members.
    Members,
    /// The command is longer than [`MAX_COMMAND`].
    TooLong,
    /// Too many commands of this member are in flight.
    Busy,
    /// The log is corrupt in a way that a torn last write does not explain.
    BadLog,
    /// The committee runs in Byzantine mode, and this member has no key pair to sign with.
    NoKey,
    /// This member has dropped keys because of a storage limit, so the cluster may have a committee that it does not
    /// know of.
    PartialView,
    /// At most half of the cluster's known members are alive, so the others may have a committee or bootstrap one.
    NoMajority,
    /// The cluster has a second committee, so this member's is [halted](crate::Committee::is_halted).
    SecondCommittee,
}

impl fmt::Display for Refused {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoCommittee => f.write_str("the cluster has no committee"),
            Self::Exists => f.write_str("the cluster already has a committee"),
            Self::Members => write!(f, "a committee must have 1 to {MAX_SEATS} different members"),
            Self::TooLong => write!(f, "the command is longer than {MAX_COMMAND} bytes"),
            Self::Busy => f.write_str("too many commands are in progress"),
            Self::BadLog => f.write_str("the committee's log is damaged"),
            Self::NoKey => f.write_str("the committee only accepts members that have a key pair"),
            Self::PartialView => {
                f.write_str("this member has refused keys, so it cannot tell whether a committee exists")
            }
            Self::NoMajority => {
                f.write_str("a committee can only be bootstrapped while a majority of the known members is alive")
            }
            Self::SecondCommittee => f.write_str("the committee is halted, because the cluster has a second committee"),
        }
    }
}

impl std::error::Error for Refused {}
