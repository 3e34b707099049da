//! [`Trouble`]: the committee problems that a member reports in its status.

use std::fmt;

use gossip_core::{Instant, NodeId};

/// A problem with a member's participation in the committee, from [`crate::registry::Client::troubles`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Trouble {
    /// This member cannot reach a quorum of seats.
    NoMajority {
        /// When it began.
        since: Instant,
    },
    /// A quorum is reachable, but a command or decision has been pending for five seconds. While this member is
    /// catching up, the time counts from its last progress.
    Stalled {
        /// When the wait began.
        since: Instant,
    },
    /// The log was corrupt, so this member cannot vote until the others give it a new seat.
    LogDamaged {
        /// When the log was read.
        since: Instant,
        /// The first byte that could not be read.
        offset: usize,
    },
    /// This member should have a seat, but has been unable to vote for five seconds because its log or key pair is
    /// missing.
    NoVote {
        /// When it began.
        since: Instant,
    },
    /// Writing the log fails. This member does not vote until the write succeeds.
    LogRefused {
        /// When the write failed first.
        since: Instant,
    },
    /// The cluster has a second committee. [`crate::Committee::is_halted`] shows whether this one is halted.
    SecondCommittee {
        /// When this member first heard of it.
        since: Instant,
        /// Members of the other committee. It may be empty on a member without a seat.
        members: Vec<NodeId>,
    },
    /// Bootstrapping a committee has been pending for five seconds.
    Founding {
        /// When the wait began.
        since: Instant,
        /// The members whose consent is missing, or the founder that has this member's consent. Empty if all have
        /// consented, but no majority of the cluster has responded.
        waits_for: Vec<NodeId>,
    },
    /// A seat has signed two conflicting votes.
    Liar {
        /// When this member first saw the proof.
        since: Instant,
        /// The seat.
        member: NodeId,
    },
    /// A member's version is too old for the committee, so its messages are dropped.
    Outdated {
        /// When the first such message arrived.
        since: Instant,
        /// The member.
        member: NodeId,
    },
    /// A log write has been pending for ten seconds. This member does not vote until it completes.
    LogHung {
        /// When the write began.
        since: Instant,
    },
    /// The history has forked: other members have different decisions, because seats were started from old copies of
    /// their logs.
    OtherHistory {
        /// When this member noticed it.
        since: Instant,
        /// Those members. Their messages are ignored.
        members: Vec<NodeId>,
        /// Whether this member has stopped serving requests. If not, a quorum may still share its history.
        is_outvoted: bool,
    },
    /// In Byzantine mode, too few of the seats known to this seat remain to attest to the current state.
    Unproven {
        /// When it first received that state.
        since: Instant,
    },
    /// Another seat is running but has not caught up for ten seconds, so it is not voting.
    SeatBehind {
        /// When it fell behind.
        since: Instant,
        /// The seat.
        member: NodeId,
    },
    /// A restored committee has not made its first decision.
    Restoring {
        /// Since when this member waits for it.
        since: Instant,
        /// The member that restores it, and has its only seat so far.
        member: NodeId,
    },
}

impl Trouble {
    /// When it began.
    pub fn since(&self) -> Instant {
        match self {
            Self::NoMajority { since }
            | Self::Stalled { since }
            | Self::LogDamaged { since, .. }
            | Self::NoVote { since }
            | Self::LogRefused { since }
            | Self::SecondCommittee { since, .. }
            | Self::Founding { since, .. }
            | Self::Outdated { since, .. }
            | Self::LogHung { since }
            | Self::OtherHistory { since, .. }
            | Self::Unproven { since }
            | Self::SeatBehind { since, .. }
            | Self::Restoring { since, .. }
            | Self::Liar { since, .. } => *since,
        }
    }
}

impl fmt::Display for Trouble {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let list = |ids: &[NodeId]| ids.iter().map(NodeId::to_string).collect::<Vec<_>>().join(", ");
        match self {
            Self::NoMajority { .. } => f.write_str("this member cannot reach a majority of the committee"),
            Self::Stalled { .. } => {
                f.write_str("the committee is not making progress, although a majority is reachable")
            }
            Self::LogDamaged { offset, .. } => {
                write!(f, "the committee's log is damaged at byte {offset}, so this member needs a new seat")
            }
            Self::NoVote { .. } => f.write_str("this member should have a seat in the committee, but cannot vote"),
            Self::LogRefused { .. } => f.write_str("the committee's log cannot be written to disk"),
            Self::SecondCommittee { members, .. } if members.is_empty() => {
                f.write_str("the cluster has a second committee")
            }
            Self::SecondCommittee { members, .. } => {
                write!(f, "the cluster has a second committee, with {}", list(members))
            }
            Self::Founding { waits_for, .. } if waits_for.is_empty() => {
                f.write_str("the new committee is waiting for a majority of the cluster")
            }
            Self::Founding { waits_for, .. } => write!(f, "the new committee is waiting for {}", list(waits_for)),
            Self::LogHung { .. } => f.write_str("a disk write to the committee's log is hanging"),
            Self::OtherHistory { members, .. } => {
                write!(f, "this member's decisions differ from those of {}", list(members))
            }
            Self::Unproven { .. } => {
                f.write_str("this seat cannot catch up: the seats that it trusts were replaced while it was away")
            }
            Self::SeatBehind { member, .. } => write!(f, "the seat {member} is running, but is not catching up"),
            Self::Restoring { member, .. } => write!(f, "the restore on {member} is not complete"),
            Self::Liar { member, .. } => write!(f, "{member} has signed two conflicting votes"),
            Self::Outdated { member, .. } => {
                write!(f, "{member} runs a version that is too old for the committee")
            }
        }
    }
}
