//! Long messages in datagrams, for members that no stream lane reaches.

use std::collections::BTreeMap;
use std::time::Duration;

use gossip_core::direct::{DirectId, Undelivered};
use gossip_core::{Instant, NodeId};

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
/// Time without an acknowledgement after which a stream lane counts as blocked.
const BLOCKED: Duration = Duration::from_secs(1);
/// Time for which pieces are sent then.
const RETRY: Duration = Duration::from_secs(30);

/// Finds stream lanes that carry nothing, as behind a firewall. The node takes frames for them all the same.
#[derive(Debug, Default)]
pub(crate) struct Lanes {
    /// For each member, one frame in flight, and when it was sent.
    watched: BTreeMap<NodeId, (DirectId, Instant)>,
    /// The members that get pieces: the frame that was not acknowledged, and until when.
    blocked: BTreeMap<NodeId, (DirectId, Instant)>,
}

impl Lanes {
    pub(crate) fn is_blocked(&mut self, now: Instant, to: NodeId) -> bool {
        if let Some((frame, _)) = self.watched.get(&to).filter(|(_, sent)| now.since(*sent) >= BLOCKED) {
            self.block(now, *frame);
        }
        self.blocked.get(&to).is_some_and(|(_, until)| now < *until)
    }

    fn block(&mut self, now: Instant, frame: DirectId) {
        self.watched.remove(&frame.to);
        self.blocked.retain(|_, (_, until)| now < *until);
        self.blocked.insert(frame.to, (frame, now + RETRY));
    }

    pub(crate) fn sent(&mut self, now: Instant, frame: DirectId) {
        self.watched.entry(frame.to).or_insert((frame, now));
    }

    /// Notes the outcome of any message.
    pub(crate) fn settled(&mut self, now: Instant, id: DirectId, result: Result<(), Undelivered>) {
        let is_watched = self.watched.get(&id.to).is_some_and(|(frame, _)| *frame == id);
        let has_blocked = self.blocked.get(&id.to).is_some_and(|(frame, _)| *frame == id);
        match result {
            Err(Undelivered::NoAnswer) if is_watched => self.block(now, id),
            // The lane was only slow. Pieces would make a full link worse.
            Ok(()) if has_blocked => _ = self.blocked.remove(&id.to),
            // The member was gone, and not only its lane.
            Err(Undelivered::Down | Undelivered::Left | Undelivered::Restarted) => {
                self.watched.remove(&id.to);
                self.blocked.remove(&id.to);
            }
            _ if is_watched => _ = self.watched.remove(&id.to),
            _ => {}
        }
    }
}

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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_frame_without_an_acknowledgement_blocks_its_lane_for_a_while() {
        let (mut lanes, to, now) = (Lanes::default(), NodeId::from_name("a"), Instant::ZERO);
        lanes.sent(now, DirectId { to, sequence: 1 });
        lanes.settled(now, DirectId { to, sequence: 1 }, Ok(()));
        assert!(!lanes.is_blocked(now + BLOCKED, to));
        lanes.sent(now, DirectId { to, sequence: 2 });
        lanes.settled(now, DirectId { to, sequence: 3 }, Ok(()));
        assert!(!lanes.is_blocked(now, to) && lanes.is_blocked(now + BLOCKED, to));
        assert!(!lanes.is_blocked(now + BLOCKED + RETRY, to));
    }

    #[test]
    fn a_late_acknowledgement_opens_the_lane_again() {
        let mut lanes = Lanes::default();
        let frame = DirectId { to: NodeId::from_name("a"), sequence: 1 };
        let later = Instant::ZERO + BLOCKED;
        lanes.sent(Instant::ZERO, frame);
        assert!(lanes.is_blocked(later, frame.to));
        lanes.settled(later, frame, Ok(()));
        assert!(!lanes.is_blocked(later, frame.to));
    }
}
