//! The whole state, in parts. The receiver asks for one window of them after the other.

use std::collections::BTreeMap;

use gossip_core::Instant;
use sha2::{Digest as _, Sha256};

use crate::signing::Faults;
use crate::wire::context::Id;
use crate::wire::message::Message;

/// Length of each part but the last one.
const PART: usize = 900;
/// Number of parts that are sent at a time, each in a datagram.
const WINDOW: u64 = 16;
/// Number of parts in one frame.
const FRAME: usize = 64;
/// Length from which on a state is sent in frames.
const LONG: usize = 1 << 18;
/// Maximum length of a state.
const MAX_LEN: u64 = 1 << 29;

/// The hash by which seats vouch for a state. Members that do not lie need none.
pub(crate) fn sum(state: &[u8], faults: Faults) -> Id {
    Id(if faults == Faults::Lies { Sha256::digest(state).into() } else { [0; 32] })
}

/// A state that this member hands out.
#[derive(Debug)]
pub(crate) struct Outgoing {
    pub(crate) height: u64,
    pub(crate) sum: Id,
    /// When a member last asked for it.
    pub(crate) used_at: Instant,
    bytes: Vec<u8>,
}

impl Outgoing {
    pub(crate) fn new(height: u64, bytes: Vec<u8>, faults: Faults) -> Self {
        Self { height, sum: sum(&bytes, faults), used_at: Instant::ZERO, bytes }
    }

    pub(crate) fn len(&self) -> usize {
        self.bytes.len()
    }

    /// The messages with the parts from this one on. Version 0.1.1 takes no frames.
    pub(crate) fn parts(&self, from: u64, takes_frames: bool) -> impl Iterator<Item = Message> + '_ {
        let (each, count) = if takes_frames && self.len() >= LONG { (FRAME, 1) } else { (1, WINDOW as usize) };
        let start = usize::try_from(from).unwrap_or(usize::MAX).saturating_mul(PART);
        let parts = self.bytes.get(start..).unwrap_or_default().chunks(each * PART).take(count).zip(0..);
        let (height, len) = (self.height, self.len() as u64);
        parts.map(move |(bytes, index)| Message::Part { height, len, part: from + index, bytes: bytes.to_vec() })
    }
}

/// A state that this member receives.
#[derive(Debug)]
pub(crate) struct Incoming {
    pub(crate) height: u64,
    len: u64,
    /// The parts before the first one that is missing.
    pub(crate) bytes: Vec<u8>,
    /// Later parts of the window.
    later: BTreeMap<u64, Vec<u8>>,
    /// The first part that is missing.
    pub(crate) missing: u64,
    /// The first part that was not asked for.
    asked: u64,
}

impl Incoming {
    pub(crate) fn new(height: u64, len: u64) -> Option<Self> {
        let (bytes, later) = Default::default();
        (1..=MAX_LEN).contains(&len).then_some(Self { height, len, bytes, later, missing: 0, asked: WINDOW })
    }

    /// Adds parts. Returns true if it is time to ask for the next ones.
    pub(crate) fn add(&mut self, len: u64, part: u64, bytes: Vec<u8>) -> bool {
        if len != self.len || !(self.missing..self.missing + 2 * WINDOW).contains(&part) {
            return false;
        }
        let end = part * PART as u64 + bytes.len() as u64;
        if bytes.is_empty() || end > len || end < len && !bytes.len().is_multiple_of(PART) {
            return false;
        }
        self.later.insert(part, bytes);
        while let Some(first) = self.later.first_entry().filter(|first| *first.key() <= self.missing) {
            let (part, bytes) = first.remove_entry();
            self.bytes.extend_from_slice(bytes.get((self.missing - part) as usize * PART..).unwrap_or_default());
            self.missing = self.bytes.len().div_ceil(PART) as u64;
        }
        let is_due = self.missing >= self.asked && !self.is_complete();
        if is_due {
            self.asked = self.missing + WINDOW;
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
        let outgoing = Outgoing::new(7, state.clone(), Faults::Crashes);
        let mut incoming = Incoming::new(7, state.len() as u64).unwrap();
        let mut from = 0;
        while !incoming.is_complete() {
            let mut parts: Vec<Message> = outgoing.parts(from, from % 3 == 0).collect();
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
        assert!(Incoming::new(7, 0).is_none() && Incoming::new(7, u64::MAX).is_none());
    }
}
