//! Fragmentation and reassembly of large committee messages, for members that no stream transport can reach.

use gossip_collections::{Piece, Reassembly, ReassemblyLimits};
use gossip_core::{Instant, NodeId};

use crate::log::record::sum;
use crate::wire::message::Message;

/// Space reserved for the committee id and the fragment header.
const HEADER_BYTES: usize = 32;
/// Maximum length of a message.
const MAX_LEN: u64 = 1 << 17;
const LIMITS: ReassemblyLimits = ReassemblyLimits { messages: 64, messages_per_sender: 16, pieces: 512 };

/// Splits a message into fragments that fit in datagrams of this size.
pub(crate) fn split(whole: &[u8], datagram: usize) -> impl Iterator<Item = Message> {
    let (sum, len) = (sum(whole), whole.len() as u64);
    let fragments = whole.chunks(datagram.saturating_sub(HEADER_BYTES).max(1)).zip(0..);
    fragments.map(move |(bytes, index)| Message::Piece { sum, len, index, bytes: bytes.to_vec() })
}

/// Partially reassembled messages, identified by checksum.
#[derive(Debug)]
pub(crate) struct Fragments(Reassembly<NodeId>);

impl Default for Fragments {
    fn default() -> Self {
        Self(Reassembly::new(LIMITS))
    }
}

impl Fragments {
    /// Adds a fragment. Returns the message once it is complete and its checksum matches.
    pub(crate) fn add(&mut self, now: Instant, from: NodeId, piece: Piece<'_>) -> Option<Vec<u8>> {
        let mut whole = Vec::new();
        let is_complete = piece.total as u64 <= MAX_LEN && self.0.add(now.as_micros(), from, piece, &mut whole);
        (is_complete && sum(&whole) == piece.message).then_some(whole)
    }
}
