//! Long messages in datagrams, for members that no stream lane reaches.

use std::collections::BTreeMap;

use gossip_core::NodeId;

use crate::log::record::sum;
use crate::wire::message::Message;

/// Room for the committee's number and the fields of a piece.
const HEADER: usize = 32;
/// Maximum length of a message.
const MAX_LEN: u64 = 1 << 17;
/// Maximum number of its pieces.
const MAX_PIECES: usize = 512;
/// Maximum number of incomplete messages: of one member, and of all.
const MAX_OPEN: (usize, usize) = (16, 64);

/// Cuts a message into pieces for datagrams of this length.
pub(crate) fn cut(whole: &[u8], datagram: usize) -> impl Iterator<Item = Message> {
    let (sum, len) = (sum(whole), whole.len() as u64);
    let pieces = whole.chunks(datagram.saturating_sub(HEADER).max(1)).zip(0..);
    pieces.map(move |(bytes, index)| Message::Piece { sum, len, index, bytes: bytes.to_vec() })
}

/// Incomplete messages, the oldest first.
#[derive(Debug, Default)]
pub(crate) struct Pieces(Vec<Open>);

#[derive(Debug)]
struct Open {
    from: NodeId,
    sum: u64,
    missing: u64,
    pieces: BTreeMap<u64, Vec<u8>>,
}

impl Pieces {
    /// Adds a piece. Returns the message if it is complete.
    pub(crate) fn add(&mut self, from: NodeId, whole: u64, len: u64, index: u64, bytes: Vec<u8>) -> Option<Vec<u8>> {
        let at = self.0.iter().position(|open| (open.from, open.sum) == (from, whole)).unwrap_or_else(|| {
            let mut own = self.0.iter().enumerate().filter(|(_, open)| open.from == from).map(|(at, _)| at);
            let oldest = own.next().filter(|_| own.count() + 1 >= MAX_OPEN.0);
            oldest.or((self.0.len() >= MAX_OPEN.1).then_some(0)).map(|at| self.0.remove(at));
            self.0.push(Open { from, sum: whole, missing: len.min(MAX_LEN), pieces: BTreeMap::new() });
            self.0.len() - 1
        });
        let open = &mut self.0[at];
        if open.pieces.contains_key(&index) || open.pieces.len() >= MAX_PIECES {
            return None;
        }
        open.missing = open.missing.checked_sub(bytes.len() as u64)?;
        open.pieces.insert(index, bytes);
        if open.missing > 0 {
            return None;
        }
        Some(self.0.remove(at).pieces.into_values().collect::<Vec<_>>().concat()).filter(|bytes| sum(bytes) == whole)
    }
}
