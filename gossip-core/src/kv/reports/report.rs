//! Reports on comparisons with another member.

use alloc::vec::Vec;
use core::time::Duration;

use gossip_reconcile::Way;

use crate::identity::NodeId;
use crate::kv::{Scope, Version};

/// Number of bytes for the tag and the length of almost any section.
const SECTION_HEAD: usize = 3;

/// Identifies a comparison of this node with another member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct DiffId(pub(in crate::kv) u64);

/// The result of a comparison that was requested with [`crate::kv::KvMut::diff`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Diff {
    /// The comparison, as returned by [`crate::kv::KvMut::diff`].
    pub id: DiffId,
    /// The other member.
    pub with: NodeId,
    /// How the comparison ended.
    pub end: End,
    /// The method that found the differences. None if the member did not answer.
    pub way: Option<Way>,
    /// The keys that differed, except deleted ones: at most 8 192. Shared keys come first, then the keys of each owner,
    /// both in ascending order.
    pub differences: Vec<Difference>,
    /// The traffic for finding the differences.
    pub comparison: Cost,
    /// The traffic for exchanging the entries afterwards, except for values that are sent in parts.
    pub exchange: Cost,
    /// How long the comparison took.
    pub time: Duration,
}

/// How a comparison ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum End {
    /// All differences are known.
    Complete,
    /// Some differences are missing, since there were too many or the time was over. Another comparison finds them.
    Partial,
    /// The member did not answer in time, or stopped answering.
    NoAnswer,
}

/// A key for which two members hold different entries.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Difference {
    /// The space of the key.
    pub scope: Scope,
    /// The key.
    pub key: Vec<u8>,
    /// The last writes of the key on this member. Empty if the key was not here.
    pub here: Vec<Version>,
    /// The last writes of the key on the other member. Empty if the key was not there.
    pub there: Vec<Version>,
}

/// Traffic of a comparison. The bytes include the tags and lengths of sections, but not the headers of packets.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Cost {
    /// Bytes sent.
    pub bytes_sent: u64,
    /// Bytes received.
    pub bytes_received: u64,
    /// Number of sections sent, each in a packet of its own.
    pub packets_sent: u64,
    /// Number of sections received.
    pub packets_received: u64,
}

impl Cost {
    pub(in crate::kv) fn send(&mut self, bytes: usize) {
        self.bytes_sent += bytes as u64;
        self.packets_sent += 1;
    }

    pub(in crate::kv) fn receive(&mut self, bytes: usize) {
        self.bytes_received += (bytes + SECTION_HEAD) as u64;
        self.packets_received += 1;
    }
}
