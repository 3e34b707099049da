//! The whole state, in parts that fit into datagrams.

use crate::context::{Id, Value};
use crate::message::Message;

/// Length of each part but the last one.
const PART: usize = 900;
/// Number of parts that are sent at a time.
const WINDOW: u64 = 16;
/// Maximum length of a state.
const MAX_LEN: u64 = 1 << 26;

/// A state that this member hands out.
#[derive(Clone, Debug)]
pub(crate) struct Outgoing {
    pub(crate) height: u64,
    state: Value,
}

impl Outgoing {
    pub(crate) fn new(height: u64, bytes: &[u8]) -> Self {
        Self { height, state: Value::new(bytes) }
    }

    /// The hash of the state.
    pub(crate) fn sum(&self) -> Id {
        self.state.id
    }

    /// The messages with the parts from this one on.
    pub(crate) fn parts(&self, from: u64) -> impl Iterator<Item = Message> + '_ {
        let parts = self.state.bytes().chunks(PART).zip(0..).skip(usize::try_from(from).unwrap_or(usize::MAX));
        let (height, len) = (self.height, self.state.bytes().len() as u64);
        let parts = parts.take(WINDOW as usize);
        parts.map(move |(bytes, part)| Message::Part { height, len, part, bytes: bytes.to_vec() })
    }
}

/// A state that this member receives.
#[derive(Debug)]
pub(crate) struct Incoming {
    pub(crate) height: u64,
    len: u64,
    parts: Vec<Option<Vec<u8>>>,
    /// The first part that is missing.
    pub(crate) missing: u64,
    /// The first part that was not asked for.
    asked: u64,
}

impl Incoming {
    pub(crate) fn new(height: u64, len: u64) -> Option<Self> {
        let parts = (1..=MAX_LEN).contains(&len).then(|| vec![None; len.div_ceil(PART as u64) as usize])?;
        Some(Self { height, len, parts, missing: 0, asked: WINDOW })
    }

    /// Adds a part. Returns true if it is time to ask for the next ones.
    pub(crate) fn add(&mut self, len: u64, part: u64, bytes: Vec<u8>) -> bool {
        let expected = (self.len.saturating_sub(part.saturating_mul(PART as u64))).min(PART as u64);
        let slot = usize::try_from(part).ok().and_then(|part| self.parts.get_mut(part));
        let Some(slot) = slot.filter(|_| len == self.len && bytes.len() as u64 == expected) else { return false };
        *slot = Some(bytes);
        while self.parts.get(self.missing as usize).is_some_and(Option::is_some) {
            self.missing += 1;
        }
        let is_due = self.missing >= self.asked && !self.is_complete();
        if is_due {
            self.asked = self.missing + WINDOW;
        }
        is_due
    }

    pub(crate) fn is_complete(&self) -> bool {
        self.missing as usize == self.parts.len()
    }

    pub(crate) fn bytes(self) -> Vec<u8> {
        self.parts.into_iter().flatten().flatten().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_state_arrives_whole_in_whatever_order() {
        let state: Vec<u8> = (0..40_000_u32).map(|number| (number % 251) as u8).collect();
        let outgoing = Outgoing::new(7, &state);
        let mut incoming = Incoming::new(7, state.len() as u64).unwrap();
        let mut from = 0;
        while !incoming.is_complete() {
            let mut parts: Vec<Message> = outgoing.parts(from).collect();
            parts.reverse();
            for message in parts {
                let Message::Part { len, part, bytes, .. } = message else { unreachable!() };
                assert!(!incoming.add(len + 1, part, bytes.clone()), "another state");
                if incoming.add(len, part, bytes) {
                    from = incoming.missing;
                }
            }
        }
        assert_eq!(incoming.bytes(), state);
        assert!(Incoming::new(7, 0).is_none() && Incoming::new(7, u64::MAX).is_none());
    }
}
