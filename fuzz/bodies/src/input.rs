//! Choices made from a fuzzer's bytes. When the bytes are used up, every choice is the first one.

use std::sync::LazyLock;

use gossip_core::{Identity, NodeId};

/// The byte for [`Input::escape`]. It is rare in other places of the corpora.
pub(crate) const ESCAPE: u8 = 0xb0;

/// The source of byte strings that differ in each round.
static NOISE: LazyLock<Vec<u8>> = LazyLock::new(|| Noise::new(1).bytes((1 << 16) + 256));

/// Remaining bytes of the input.
#[derive(Debug)]
pub(crate) struct Input<'a> {
    rest: &'a [u8],
    variation: Variation,
}

/// Makes the same bytes yield other values in each round of a repetition.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Variation {
    round: u32,
    has_ids: bool,
    has_bytes: bool,
    /// A bit for each of the next numbers, which is set if that number varies.
    numbers: u8,
    /// The difference between a number's values in two rounds. A step of two leaves gaps in a sequence.
    step: u8,
}

impl Variation {
    pub(crate) fn choose(input: &mut Input<'_>) -> Self {
        let flags = input.byte();
        let step = [1, 2, 3, 65][usize::from(flags >> 2 & 3)];
        Self { round: 0, has_ids: flags & 1 == 1, has_bytes: flags & 2 == 2, numbers: input.byte(), step }
    }

    pub(crate) fn in_round(self, round: u32) -> Self {
        Self { round, ..self }
    }

    fn next_offset(&mut self) -> u32 {
        let varies = self.numbers & 1 == 1;
        self.numbers = self.numbers.rotate_right(1);
        if varies { self.round * u32::from(self.step) } else { 0 }
    }
}

/// Pseudorandom bytes. Marsaglia, Xorshift RNGs (2003), with the triple 13, 7, 17.
pub(crate) struct Noise(u64);

impl Noise {
    pub(crate) fn new(seed: u32) -> Self {
        Self(u64::from(seed) | 1 << 32)
    }

    pub(crate) fn below(&mut self, bound: usize) -> usize {
        (self.advance() >> 32) as usize % bound
    }

    pub(crate) fn bytes(&mut self, len: usize) -> Vec<u8> {
        (0..len).map(|_| (self.advance() >> 32) as u8).collect()
    }

    fn advance(&mut self) -> u64 {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        self.0
    }
}

impl<'a> Input<'a> {
    pub(crate) fn new(bytes: &'a [u8]) -> Self {
        Self::varied(bytes, Variation::default())
    }

    pub(crate) fn varied(bytes: &'a [u8], variation: Variation) -> Self {
        // Otherwise a call that measures a node's memory could be the first to use it.
        LazyLock::force(&NOISE);
        Self { rest: bytes, variation }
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
        u32::from_be_bytes(self.array()).wrapping_add(self.variation.next_offset())
    }

    /// Returns any number. Small numbers, very large ones and powers of four are more likely.
    pub(crate) fn number(&mut self) -> u64 {
        let number = match self.byte() {
            small @ 0..200 => u64::from(small),
            top @ 200..220 => u64::MAX - u64::from(top - 200),
            shift @ 220..250 => 1_u64 << (2 * u32::from(shift - 220)),
            _ => u64::from_be_bytes(self.array()),
        };
        number.wrapping_add(self.variation.next_offset().into())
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
        if self.variation.has_bytes { &NOISE[usize::from(self.variation.round as u16)..][..len] } else { taken }
    }

    /// Returns one of four short names.
    pub(crate) fn name(&mut self) -> Vec<u8> {
        let mut name = vec![b'a' + self.byte() % 4];
        if self.variation.has_bytes {
            name.extend(self.variation.round.to_be_bytes());
        }
        name
    }

    /// Returns one of 24 ids, so that inputs refer to the same members again and again.
    pub(crate) fn id(&mut self) -> NodeId {
        let mut bytes = [self.byte() % 24; 16];
        if self.variation.has_ids {
            bytes[12..].copy_from_slice(&self.variation.round.to_be_bytes());
        }
        NodeId::from_bytes(bytes)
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
