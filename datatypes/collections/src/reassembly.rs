//! Reassembly of messages that arrive in pieces, in any order, with loss and with duplicates.

use alloc::vec::Vec;
use core::ops::Range;

/// One piece of a message.
#[derive(Clone, Copy, Debug)]
pub struct Piece<'a> {
    /// The message id assigned by the sender.
    pub message: u64,
    /// Length of the whole message. The caller limits it.
    pub total: usize,
    /// Any number that puts the pieces of a message in order, such as an index or an offset.
    pub position: u64,
    /// The payload of this piece.
    pub bytes: &'a [u8],
}

/// The bounds on the memory of a [`Reassembly`].
#[derive(Clone, Copy, Debug)]
pub struct ReassemblyLimits {
    /// Maximum number of incomplete messages. At the limit the oldest is dropped.
    pub messages: usize,
    /// Maximum number of incomplete messages per sender. At the limit, that sender's oldest is dropped.
    pub messages_per_sender: usize,
    /// Maximum number of pieces of one message. Further ones are dropped.
    pub pieces: usize,
}

/// Incomplete messages from senders of type `S`. It checks only their lengths: a message needs a checksum of its own.
#[derive(Debug)]
pub struct Reassembly<S> {
    limits: ReassemblyLimits,
    /// The oldest first.
    partials: Vec<Partial<S>>,
    /// The previous message's buffers, kept for reuse.
    spare: Received,
}

#[derive(Debug)]
struct Partial<S> {
    sender: S,
    message: u64,
    total: usize,
    begun: u64,
    received: Received,
}

/// Pieces in the order of their arrival.
#[derive(Debug, Default)]
struct Received {
    bytes: Vec<u8>,
    /// The position of each piece, and its place in `bytes`. Sorted by position.
    index: Vec<(u64, Range<usize>)>,
}

impl<S: Copy + Eq> Reassembly<S> {
    /// Creates a buffer without messages.
    pub fn new(limits: ReassemblyLimits) -> Self {
        Self { limits, partials: Vec::new(), spare: Received::default() }
    }

    /// Adds a piece. If it completes its message, replaces the content of `whole` with the message and returns true.
    pub fn add(&mut self, now: u64, sender: S, piece: Piece<'_>, whole: &mut Vec<u8>) -> bool {
        let name = (sender, piece.message, piece.total);
        let known = self.partials.iter().position(|partial| (partial.sender, partial.message, partial.total) == name);
        let place = known.unwrap_or_else(|| self.begin(now, sender, &piece));

        let received = &mut self.partials[place].received;
        let Err(rank) = received.index.binary_search_by_key(&piece.position, |(position, _)| *position) else {
            return false;
        };
        let range = received.bytes.len()..received.bytes.len() + piece.bytes.len();
        if range.end > piece.total || received.index.len() >= self.limits.pieces {
            return false;
        }
        received.index.insert(rank, (piece.position, range));
        received.bytes.extend_from_slice(piece.bytes);
        if received.bytes.len() < piece.total {
            return false;
        }

        self.spare = self.partials.remove(place).received;
        whole.clear();
        for (_, range) in self.spare.index.drain(..) {
            whole.extend_from_slice(&self.spare.bytes[range]);
        }
        self.spare.bytes.clear();
        true
    }

    /// Drops the messages whose first piece came before `time`, and frees spare memory.
    pub fn forget_before(&mut self, time: u64) {
        self.partials.retain(|partial| partial.begun >= time);
        self.spare = Received::default();
    }

    /// Starts a new message, evicting an old one if necessary, and returns its index.
    fn begin(&mut self, now: u64, sender: S, piece: &Piece<'_>) -> usize {
        let is_own = |partial: &Partial<S>| partial.sender == sender;
        let own = self.partials.iter().filter(|partial| is_own(partial)).count();
        let dropped = if own >= self.limits.messages_per_sender {
            self.partials.iter().position(is_own)
        } else {
            (self.partials.len() >= self.limits.messages.max(1)).then_some(0)
        };
        if let Some(place) = dropped {
            self.partials.remove(place);
        }

        let received = core::mem::take(&mut self.spare);
        self.partials.push(Partial { sender, message: piece.message, total: piece.total, begun: now, received });
        self.partials.len() - 1
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMITS: ReassemblyLimits = ReassemblyLimits { messages: 3, messages_per_sender: 2, pieces: 3 };

    /// Adds a piece of a message of six bytes, at the time of the message's number.
    fn add(buffer: &mut Reassembly<char>, sender: char, message: u64, position: u64, bytes: &[u8]) -> Option<Vec<u8>> {
        let mut whole = b"old".to_vec();
        buffer.add(message, sender, Piece { message, total: 6, position, bytes }, &mut whole).then_some(whole)
    }

    #[test]
    fn pieces_count_once_and_in_any_order() {
        let mut buffer = Reassembly::new(LIMITS);
        for _ in 0..2 {
            for (position, bytes) in [(9, "f"), (0, "abc"), (9, "x"), (5, "too long")] {
                assert_eq!(add(&mut buffer, 'a', 1, position, bytes.as_bytes()), None);
            }
            assert_eq!(add(&mut buffer, 'a', 1, 5, b"de").unwrap(), b"abcdef");
        }
    }

    #[test]
    fn a_message_of_too_many_pieces_stays_incomplete() {
        let mut buffer = Reassembly::new(LIMITS);
        assert!((0..6).all(|position| add(&mut buffer, 'a', 1, position, b"x").is_none()));
    }

    #[test]
    fn the_oldest_message_is_dropped_at_each_limit() {
        let survivors = |begun: &[(char, u64)], forget_before: u64| {
            let mut buffer = Reassembly::new(LIMITS);
            begun.iter().for_each(|(sender, message)| _ = add(&mut buffer, *sender, *message, 0, b"abc"));
            buffer.forget_before(forget_before);
            buffer.partials.iter().map(|partial| partial.message).collect::<Vec<u64>>()
        };
        assert_eq!(survivors(&[('a', 1), ('b', 2), ('b', 3), ('b', 4)], 0), [1, 3, 4]);
        assert_eq!(survivors(&[('a', 1), ('b', 2), ('b', 3), ('c', 4)], 0), [2, 3, 4]);
        assert_eq!(survivors(&[('a', 1), ('b', 2), ('b', 3)], 2), [2, 3]);
    }
}
