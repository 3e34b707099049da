//! Long messages in datagrams, for members that no stream lane reaches.

use gossip_collections::{Piece, Reassembly, ReassemblyLimits};
use gossip_core::{Instant, NodeId};

use crate::log::record::sum;
use crate::wire::message::Message;

/// Room for the committee's number and the fields of a piece.
const HEADER: usize = 32;
/// Maximum length of a message.
const MAX_LEN: u64 = 1 << 17;
const LIMITS: ReassemblyLimits = ReassemblyLimits { messages: 64, messages_per_sender: 16, pieces: 512 };

/// Cuts a message into pieces for datagrams of this length.
pub(crate) fn cut(whole: &[u8], datagram: usize) -> impl Iterator<Item = Message> {
    let (sum, len) = (sum(whole), whole.len() as u64);
    let pieces = whole.chunks(datagram.saturating_sub(HEADER).max(1)).zip(0..);
    pieces.map(move |(bytes, index)| Message::Piece { sum, len, index, bytes: bytes.to_vec() })
}

/// Incomplete messages. Each is named by its checksum.
#[derive(Debug)]
pub(crate) struct Pieces(Reassembly<NodeId>);

impl Default for Pieces {
    fn default() -> Self {
        Self(Reassembly::new(LIMITS))
    }
}

impl Pieces {
    /// Adds a piece. Returns the message if it is complete, and has its checksum.
    pub(crate) fn add(&mut self, now: Instant, from: NodeId, piece: Piece<'_>) -> Option<Vec<u8>> {
        let mut whole = Vec::new();
        let is_complete = piece.total as u64 <= MAX_LEN && self.0.add(now.as_micros(), from, piece, &mut whole);
        (is_complete && sum(&whole) == piece.message).then_some(whole)
    }
}
