//! Payloads that identify themselves, so that an oracle can verify one without keeping a copy.

use std::sync::LazyLock;

use crate::input::Noise;

/// The length of the longest payload, and the number of places in the pattern at which a payload can begin.
const MAX_LEN: usize = 1 << 17;
const OFFSETS: usize = 4093;
const SERIAL_LEN: usize = size_of::<u32>();

/// Every part of a payload differs, so a misplaced part changes the payload.
static PATTERN: LazyLock<Vec<u8>> = LazyLock::new(|| Noise::new(2).bytes(MAX_LEN + OFFSETS));

/// A serial number followed by a slice of the pattern. All empty payloads are equal.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Payload {
    serial: u32,
    pub(super) len: usize,
}

impl Payload {
    /// `len` must be zero, or enough for the serial number.
    pub(super) fn new(serial: u32, len: usize) -> Self {
        Self { serial: if len == 0 { 0 } else { serial }, len }
    }

    pub(super) fn to_vec(self) -> Vec<u8> {
        if self.len == 0 { Vec::new() } else { [&self.serial.to_be_bytes(), self.tail()].concat() }
    }

    /// # Panics
    /// If the bytes are not a payload.
    pub(super) fn identify(bytes: &[u8]) -> Self {
        let (serial, tail) = bytes.split_first_chunk().unwrap_or((&[0; SERIAL_LEN], bytes));
        let payload = Self::new(u32::from_be_bytes(*serial), bytes.len());
        assert!(bytes.is_empty() || payload.tail() == tail, "{payload:?} is corrupt");
        payload
    }

    fn tail(self) -> &'static [u8] {
        &PATTERN[self.serial as usize % OFFSETS..][..self.len.saturating_sub(SERIAL_LEN)]
    }
}
