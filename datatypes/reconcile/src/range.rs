//! Ranges of keys, with bounds as short as possible.

use alloc::vec::Vec;

/// The keys from `low` up to `high`, compared as bytes. Without `high`, the range has no upper end.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KeyRange {
    /// Lower bound, included.
    pub low: Vec<u8>,
    /// Upper bound, excluded.
    pub high: Option<Vec<u8>>,
}

impl KeyRange {
    /// The range of all keys.
    pub fn all() -> Self {
        Self::default()
    }

    /// Whether the upper bound is above the lower one.
    pub(crate) fn is_valid(&self) -> bool {
        self.high.as_ref().is_none_or(|high| *high > self.low)
    }
}

/// Maximum length of a bound that splits a range. Keys that are equal up to this length stay together.
pub(crate) const BOUND_BYTES: usize = 128;

/// The shortest bound above `before` and not above `next`. None if it is too long.
pub(crate) fn separator<'a>(before: &[u8], next: &'a [u8]) -> Option<&'a [u8]> {
    let shared = before.iter().zip(next).take_while(|(a, b)| a == b).count();
    next.get(..shared + 1).filter(|bound| bound.len() <= BOUND_BYTES)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_separator_is_the_shortest_there_is() {
        assert_eq!(separator(b"apple", b"axis"), Some(&b"ax"[..]));
        assert_eq!(separator(b"a", b"apple"), Some(&b"ap"[..]));
        let long = [7; 200];
        assert_eq!(separator(&long[..199], &long), None);
    }
}
