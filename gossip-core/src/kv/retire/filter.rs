//! A Bloom filter over the hashes of all retired writers, which avoids searching every retirement record for each new
//! writer.

use alloc::vec::Vec;

/// The number of hashes per 64-bit word at which the filter is full. The false positive rate is then about 1%.
const HASHES_PER_WORD: usize = 4;

/// A Bloom filter. The default value matches every hash and reports that it is full.
#[derive(Debug, Default)]
pub(super) struct Filter {
    words: Vec<u64>,
    len: usize,
}

impl Filter {
    /// Creates a filter with capacity for `hashes` hashes, plus 25% headroom.
    pub(super) fn with_capacity(hashes: usize) -> Self {
        Self { words: alloc::vec![0; (hashes + hashes / 4) / HASHES_PER_WORD + 1], len: 0 }
    }

    pub(super) fn is_full(&self) -> bool {
        self.len >= self.words.len() * HASHES_PER_WORD
    }

    pub(super) fn insert(&mut self, hash: u64) {
        if let Some((word, bits)) = self.place(hash) {
            self.words[word] |= bits;
            self.len += 1;
        }
    }

    pub(super) fn may_contain(&self, hash: u64) -> bool {
        self.place(hash).is_none_or(|(word, bits)| self.words[word] & bits == bits)
    }

    fn place(&self, hash: u64) -> Option<(usize, u64)> {
        let bits = (0..3).fold(0, |bits, part| bits | 1 << (hash >> (6 * part) & 63));
        Some((((hash >> 32) as usize).checked_rem(self.words.len())?, bits))
    }
}
