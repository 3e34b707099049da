//! Chunked transfer of a snapshot of the replicated state.
//!
//! The receiver reports its progress, and the sender stays at most one window ahead of it.

use std::collections::BTreeMap;

use gossip_core::Instant;
use sha2::{Digest as _, Sha256};

use crate::links::in_flight::Content;
use crate::signing::Faults;
use crate::wire::context::Id;
use crate::wire::message::Message;

/// Size of every part except the last.
const PART_BYTES: usize = 900;
/// Number of parts between progress reports.
const WINDOW: u64 = 16;
/// Number of parts in one frame.
const PARTS_PER_FRAME: usize = 64;
/// Maximum number of out-of-order messages that are buffered.
const MAX_OUT_OF_ORDER: usize = 64;
/// Minimum size of a snapshot that is sent in frames.
const MIN_FRAMED_BYTES: usize = 1 << 18;
/// Maximum size of a snapshot.
const MAX_LEN: u64 = 1 << 29;

/// Computes the hash with which seats attest to a snapshot. Only Byzantine mode needs one.
pub(crate) fn sum(state: &[u8], faults: Faults) -> Id {
    Id(if faults == Faults::Lies { Sha256::digest(state).into() } else { [0; 32] })
}

/// A snapshot that this member serves.
#[derive(Debug)]
pub(crate) struct OutgoingSnapshot {
    pub(crate) height: u64,
    pub(crate) sum: Id,
    /// When it was last requested.
    pub(crate) used_at: Instant,
    bytes: Vec<u8>,
}

impl OutgoingSnapshot {
    pub(crate) fn new(height: u64, bytes: Vec<u8>, faults: Faults) -> Self {
        Self { height, sum: sum(&bytes, faults), used_at: Instant::ZERO, bytes }
    }

    pub(crate) fn len(&self) -> usize {
        self.bytes.len()
    }

    /// Builds the message that starts at `part`, and returns it with its size and content. Returns `None` if that part
    /// is more than `window` bytes ahead of `requested`.
    pub(crate) fn pack(&self, part: u64, requested: u64, window: usize) -> Option<(Vec<Message>, usize, Content)> {
        let (count, lead) = if self.len() >= MIN_FRAMED_BYTES {
            (PARTS_PER_FRAME, (window / PART_BYTES).min(MAX_OUT_OF_ORDER * PARTS_PER_FRAME) as u64)
        } else {
            (1, 2 * WINDOW)
        };
        if part.saturating_sub(requested) >= lead {
            return None;
        }
        let start = usize::try_from(part).ok()?.checked_mul(PART_BYTES)?;
        let bytes = self.bytes.get(start..)?.chunks(count * PART_BYTES).next()?;
        let message = Message::Part { height: self.height, len: self.len() as u64, part, bytes: bytes.to_vec() };
        Some((vec![message], bytes.len(), Content::Parts(part..part + count as u64)))
    }
}

/// A snapshot that this member is receiving.
#[derive(Debug)]
pub(crate) struct IncomingSnapshot {
    pub(crate) height: u64,
    len: u64,
    /// The contiguous prefix received so far.
    pub(crate) bytes: Vec<u8>,
    /// Parts that arrived out of order.
    out_of_order: BTreeMap<u64, Vec<u8>>,
    /// The first part that is missing.
    pub(crate) missing: u64,
    /// The first part that has not been requested.
    requested: u64,
}

impl IncomingSnapshot {
    pub(crate) fn new(height: u64, len: u64) -> Option<Self> {
        let (bytes, out_of_order) = Default::default();
        (1..=MAX_LEN).contains(&len).then_some(Self { height, len, bytes, out_of_order, missing: 0, requested: WINDOW })
    }

    /// Adds received parts. Returns true if the next window should be requested.
    pub(crate) fn add(&mut self, len: u64, part: u64, bytes: Vec<u8>) -> bool {
        let has_capacity = part <= self.missing || self.out_of_order.len() < MAX_OUT_OF_ORDER;
        if len != self.len || part > len || !has_capacity {
            return false;
        }
        let end = part * PART_BYTES as u64 + bytes.len() as u64;
        if bytes.is_empty() || end > len || end < len && !bytes.len().is_multiple_of(PART_BYTES) {
            return false;
        }
        self.out_of_order.insert(part, bytes);
        while let Some(first) = self.out_of_order.first_entry().filter(|first| *first.key() <= self.missing) {
            let (part, bytes) = first.remove_entry();
            self.bytes.extend_from_slice(bytes.get((self.missing - part) as usize * PART_BYTES..).unwrap_or_default());
            self.missing = self.bytes.len().div_ceil(PART_BYTES) as u64;
        }
        let is_due = self.missing >= self.requested && !self.is_complete();
        if is_due {
            self.requested = self.missing + WINDOW;
        }
        is_due
    }

    pub(crate) fn is_complete(&self) -> bool {
        self.bytes.len() as u64 == self.len
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_state_arrives_whole_in_whatever_order() {
        let state: Vec<u8> = (0..400_000_u32).map(|number| (number % 251) as u8).collect();
        let outgoing = OutgoingSnapshot::new(7, state.clone(), Faults::Crashes);
        let mut incoming = IncomingSnapshot::new(7, state.len() as u64).unwrap();
        let mut from = 0;
        while !incoming.is_complete() {
            let packed = (from..).step_by(PARTS_PER_FRAME).map_while(|part| outgoing.pack(part, from, 100_000));
            let mut parts: Vec<Message> = packed.flat_map(|(messages, ..)| messages).collect();
            parts.reverse();
            for message in parts {
                let Message::Part { len, part, bytes, .. } = message else { unreachable!() };
                assert!(!incoming.add(len + 1, part, bytes.clone()), "another state");
                if incoming.add(len, part, bytes) {
                    from = incoming.missing;
                }
            }
        }
        assert_eq!(incoming.bytes, state);
        assert!(IncomingSnapshot::new(7, 0).is_none() && IncomingSnapshot::new(7, u64::MAX).is_none());
    }
}
