//! Statistics over text contributions, such as version strings.

use alloc::string::String;
use alloc::vec::Vec;
use core::cmp::Reverse;

use gossip_collections::BTreeMap;

/// The text values of an aggregate.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Texts {
    counts: BTreeMap<String, usize>,
}

impl Texts {
    pub(super) fn add(&mut self, text: String) {
        *self.counts.entry(text).or_default() += 1;
    }

    /// The number of contributing members.
    pub fn count(&self) -> usize {
        self.counts.values().sum()
    }

    /// The number of distinct values.
    pub fn distinct(&self) -> usize {
        self.counts.len()
    }

    /// Returns up to `count` of the most frequent values, each with its number of members. Ties are in lexicographic
    /// order.
    pub fn top(&self, count: usize) -> Vec<(&str, usize)> {
        let mut all: Vec<_> = self.counts.iter().map(|(text, count)| (text.as_str(), *count)).collect();
        all.sort_by_key(|(_, count)| Reverse(*count));
        all.truncate(count);
        all
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_most_frequent_texts_come_first() {
        let mut texts = Texts::default();
        ["1.1", "1.2", "1.0", "1.2"].map(String::from).into_iter().for_each(|text| texts.add(text));
        assert_eq!((texts.count(), texts.distinct()), (4, 3));
        assert_eq!(texts.top(2), [("1.2", 2), ("1.0", 1)]);
    }
}
