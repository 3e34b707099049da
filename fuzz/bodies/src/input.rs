//! Choices made from a fuzzer's bytes. When the bytes are used up, every choice is the first one.

use gossip_core::{Identity, NodeId};

/// The byte for [`Input::escape`]. It is rare in other places of the corpora.
const ESCAPE: u8 = 0xb0;

/// Remaining bytes of the input.
#[derive(Debug)]
pub(crate) struct Input<'a> {
    rest: &'a [u8],
}

impl<'a> Input<'a> {
    pub(crate) fn new(bytes: &'a [u8]) -> Self {
        Self { rest: bytes }
    }

    pub(crate) fn rest(&self) -> &'a [u8] {
        self.rest
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.rest.is_empty()
    }

    pub(crate) fn byte(&mut self) -> u8 {
        let Some((byte, rest)) = self.rest.split_first() else { return 0 };
        self.rest = rest;
        *byte
    }

    /// Returns a number below `bound`, which is at most 256.
    pub(crate) fn below(&mut self, bound: usize) -> usize {
        usize::from(self.byte()) % bound
    }

    /// Consumes the next byte only if it is [`ESCAPE`]. Gate new choices on this, because changing a bound passed to
    /// [`Self::below`] would change the meaning of the committed inputs.
    pub(crate) fn escape(&mut self) -> bool {
        let Some(rest) = self.rest.strip_prefix(&[ESCAPE]) else { return false };
        self.rest = rest;
        true
    }

    pub(crate) fn flag(&mut self) -> bool {
        self.byte() & 1 == 1
    }

    pub(crate) fn array<const N: usize>(&mut self) -> [u8; N] {
        std::array::from_fn(|_| self.byte())
    }

    pub(crate) fn u32(&mut self) -> u32 {
        u32::from_be_bytes(self.array())
    }

    /// Returns any number. Small numbers, very large ones and powers of four are more likely.
    pub(crate) fn number(&mut self) -> u64 {
        match self.byte() {
            small @ 0..200 => u64::from(small),
            top @ 200..220 => u64::MAX - u64::from(top - 200),
            shift @ 220..250 => 1_u64 << (2 * u32::from(shift - 220)),
            _ => u64::from_be_bytes(self.array()),
        }
    }

    /// Returns a number that is at least 1.
    pub(crate) fn counter(&mut self) -> u64 {
        self.number().max(1)
    }

    /// Returns at most `max` bytes.
    pub(crate) fn bytes(&mut self, max: usize) -> &'a [u8] {
        let len = usize::from(self.byte()).min(max).min(self.rest.len());
        let (taken, rest) = self.rest.split_at(len);
        self.rest = rest;
        taken
    }

    /// Returns one of 24 ids, so that inputs refer to the same members again and again.
    pub(crate) fn id(&mut self) -> NodeId {
        NodeId::from_bytes([self.byte() % 24; 16])
    }

    pub(crate) fn identity(&mut self) -> Identity {
        Identity::new(self.id(), self.number())
    }

    /// Returns at most `max` bytes as text.
    pub(crate) fn text(&mut self, max: usize) -> String {
        String::from_utf8_lossy(self.bytes(max)).into_owned()
    }

    /// Returns any number. Small ones and those at a limit are more likely.
    pub(crate) fn float(&mut self) -> f64 {
        const LIMITS: [f64; 10] = [-0.0, -1.0, 4.0, -4.0, 1e-300, 1e150, -1e150, 4e150, 4e300, f64::NAN];
        match self.byte() {
            small @ 0..160 => f64::from(small) / 40.0,
            limit @ 160..250 => LIMITS[usize::from(limit) % LIMITS.len()],
            _ => f64::from_be_bytes(self.array()),
        }
    }

    /// Returns a place in a list of this length, unless that is empty.
    pub(crate) fn place(&mut self, len: usize) -> Option<usize> {
        (len > 0).then(|| self.below(len))
    }

    pub(crate) fn pick<'l, T>(&mut self, list: &'l [T]) -> Option<&'l T> {
        list.get(self.place(list.len())?)
    }
}
