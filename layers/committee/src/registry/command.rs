//! The commands of the registry, and their encoding: one byte for the kind, followed by the fields.
//!
//! See [`crate::registry`] for claims, and [`crate::committee`] for generations.

use gossip_core::NodeId;

use super::locks::Name;
use crate::wire::bytes::{Put, Reader};

// The first byte of each encoded command.
const TAG_READ: u8 = 0;
const TAG_RENEW: u8 = 1;
const TAG_CLAIM: u8 = 2;
const TAG_RELEASE: u8 = 3;
const TAG_PROPOSE: u8 = 4;
const TAG_VOTE: u8 = 5;
const TAG_WRITE: u8 = 6;

/// A command for the [`super::Registry`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Command {
    /// Reads an agreed key. The result reflects every write that had completed before the read was submitted.
    Read {
        /// The key.
        key: String,
    },
    /// Extends the member's lease, so that it keeps its claims.
    Renew {
        /// The generation of the member's session. The registry rejects an older one than it knows.
        life: u64,
    },
    /// Requests a lock or a role. Waiting claims are granted in FIFO order.
    Claim {
        /// The generation of the member's session. Its claims from earlier generations end.
        life: u64,
        /// Number of the claim among those of this generation.
        number: u64,
        /// The lock or role.
        name: Name,
        /// A human-readable note, such as the command that runs under the lock.
        note: String,
    },
    /// Releases a lock or a role, or leaves its queue.
    Release {
        /// The generation under which the claim was made.
        life: u64,
        /// The number of the claim.
        number: u64,
        /// The lock or role.
        name: Name,
    },
    /// Submits a proposal for a vote.
    Propose {
        /// The text.
        text: String,
        /// The percentage of voters that must agree, from 1 to 100.
        percent: u8,
        /// Milliseconds until the proposal fails.
        time: u64,
        /// The members that may vote.
        voters: Vec<NodeId>,
    },
    /// Votes for or against a proposal. A later vote replaces an earlier one.
    Vote {
        /// Number of the proposal.
        id: u64,
        /// The vote.
        yes: bool,
        /// A human-readable reason.
        reason: String,
    },
    /// Writes an agreed key.
    Write {
        /// The key.
        key: String,
        /// The new value. `None` deletes the key.
        value: Option<Vec<u8>>,
        /// The precondition for the write.
        condition: Condition,
    },
}

/// The precondition for writing an agreed key (compare-and-swap).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Condition {
    /// Write unconditionally.
    Always,
    /// Only if the key has this version. A key that does not exist has version 0.
    Version(u64),
}

impl Command {
    /// The command as bytes for [`crate::Committee::ask_for`].
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut out = Vec::new();
        match self {
            Self::Read { key } => {
                out.push(TAG_READ);
                out.put_block(key.as_bytes());
            }
            Self::Renew { life } => {
                out.push(TAG_RENEW);
                out.put_integer(*life);
            }
            Self::Claim { life, number, name, note } => {
                out.push(TAG_CLAIM);
                out.put_integer(*life);
                out.put_integer(*number);
                name.write(&mut out);
                out.put_block(note.as_bytes());
            }
            Self::Release { life, number, name } => {
                out.push(TAG_RELEASE);
                out.put_integer(*life);
                out.put_integer(*number);
                name.write(&mut out);
            }
            Self::Propose { text, percent, time, voters } => {
                out.push(TAG_PROPOSE);
                out.put_block(text.as_bytes());
                out.push(*percent);
                out.put_integer(*time);
                out.put_integer(voters.len() as u64);
                for voter in voters {
                    out.put_node(*voter);
                }
            }
            Self::Vote { id, yes, reason } => {
                out.push(TAG_VOTE);
                out.put_integer(*id);
                out.push(u8::from(*yes));
                out.put_block(reason.as_bytes());
            }
            Self::Write { key, value, condition } => {
                out.push(TAG_WRITE);
                out.put_block(key.as_bytes());
                // One more than the version, so that 0 is no condition.
                out.put_integer(match condition {
                    Condition::Always => 0,
                    Condition::Version(version) => version.saturating_add(1),
                });
                out.push(u8::from(value.is_some()));
                if let Some(value) = value {
                    out.put_block(value);
                }
            }
        }
        out
    }

    pub(crate) fn read(reader: &mut Reader<'_>) -> Option<Self> {
        let command = match reader.byte()? {
            TAG_READ => Self::Read { key: reader.text()?.to_owned() },
            TAG_RENEW => Self::Renew { life: reader.integer()? },
            TAG_CLAIM => Self::Claim {
                life: reader.integer()?,
                number: reader.integer()?,
                name: Name::read(reader)?,
                note: reader.text()?.to_owned(),
            },
            TAG_RELEASE => {
                Self::Release { life: reader.integer()?, number: reader.integer()?, name: Name::read(reader)? }
            }
            TAG_PROPOSE => Self::Propose {
                text: reader.text()?.to_owned(),
                percent: reader.byte()?,
                time: reader.integer()?,
                voters: (0..reader.count(16)?).map(|_| reader.node()).collect::<Option<_>>()?,
            },
            TAG_VOTE => Self::Vote { id: reader.integer()?, yes: reader.flag()?, reason: reader.text()?.to_owned() },
            TAG_WRITE => {
                let key = reader.text()?.to_owned();
                let condition = reader.integer()?.checked_sub(1).map_or(Condition::Always, Condition::Version);
                let value = if reader.flag()? { Some(reader.block()?.to_vec()) } else { None };
                Self::Write { key, value, condition }
            }
            _ => return None,
        };
        reader.is_empty().then_some(command)
    }
}
