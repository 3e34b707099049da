//! A bit set with one bit for each part of a payload.

use gossip_collections::SmallVec;

#[derive(Clone, Debug)]
pub(super) struct BitSet {
    words: SmallVec<u64, 2>,
    len: u32,
    ones: u32,
}

impl BitSet {
    pub(super) fn new(len: u32) -> Self {
        let mut words = SmallVec::new();
        words.resize(len.div_ceil(64) as usize, 0);
        Self { words, len, ones: 0 }
    }

    pub(super) fn full(len: u32) -> Self {
        let mut bits = Self::new(len);
        bits.insert_range(0..len);
        bits
    }

    pub(super) fn clear(&mut self) {
        self.words.fill(0);
        self.ones = 0;
    }

    pub(super) fn contains(&self, at: u32) -> bool {
        at < self.len && self.words[(at / 64) as usize] >> (at % 64) & 1 == 1
    }

    /// Inserts a part. Returns whether it is new and in range.
    pub(super) fn insert(&mut self, at: u32) -> bool {
        let new = at < self.len && !self.contains(at);
        if new {
            self.words[(at / 64) as usize] |= 1 << (at % 64);
            self.ones += 1;
        }
        new
    }

    /// Inserts the parts of `range`, up to the last part of the payload.
    pub(super) fn insert_range(&mut self, range: core::ops::Range<u32>) {
        let (mut at, end) = (range.start, range.end.min(self.len));
        while at < end {
            let (word, low) = ((at / 64) as usize, at % 64);
            let count = (64 - low).min(end - at);
            let mask = u64::MAX >> (64 - count) << low;
            self.ones += (mask & !self.words[word]).count_ones();
            self.words[word] |= mask;
            at += count;
        }
    }

    pub(super) fn remove(&mut self, at: u32) {
        if self.contains(at) {
            self.words[(at / 64) as usize] &= !(1 << (at % 64));
            self.ones -= 1;
        }
    }

    pub(super) fn is_full(&self) -> bool {
        self.ones == self.len
    }

    pub(super) fn is_empty(&self) -> bool {
        self.ones == 0
    }

    /// Returns the bits as 64-bit words.
    pub(super) fn words(&self) -> &[u64] {
        &self.words
    }

    /// Returns the bits as bytes, starting with the byte that contains part `first`.
    pub(super) fn bytes(&self, first: u32) -> impl Iterator<Item = u8> {
        let bytes = self.words.iter().flat_map(|word| word.to_le_bytes());
        bytes.take(self.len.div_ceil(8) as usize).skip((first / 8) as usize)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn inserting_a_range_equals_inserting_each_part() {
        for (first, end) in [(0, 0), (0, 1), (3, 64), (63, 65), (64, 128), (1, 199), (150, 500)] {
            let (mut range, mut each) = (BitSet::new(200), BitSet::new(200));
            range.insert(70);
            each.insert(70);
            range.insert_range(first..end);
            (first..end).for_each(|at| _ = each.insert(at));
            assert_eq!((range.words(), range.ones), (each.words(), each.ones), "{first}..{end}");
        }
    }
}
