//! Sets of subscribed topics. A set that exceeds the size limit is widened to all topics.

use alloc::vec::Vec;

use crate::wire::List;
use crate::wire::broadcast::{MAX_INTERESTS, TopicHash};

/// A set of subscribed topics.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Interests {
    All,
    /// Only the topics with these hashes, in ascending order.
    Some(Vec<TopicHash>),
}

impl Interests {
    pub(crate) const fn none() -> Self {
        Self::Some(Vec::new())
    }

    pub(crate) fn contains(&self, topic: TopicHash) -> bool {
        match self {
            Self::All => true,
            Self::Some(topics) => topics.binary_search(&topic).is_ok(),
        }
    }

    /// Adds the topics of another set.
    pub(crate) fn add(&mut self, others: &Self) {
        let (Self::Some(topics), Self::Some(others)) = (&mut *self, others) else {
            *self = Self::All;
            return;
        };
        for topic in others {
            if let Err(at) = topics.binary_search(topic) {
                topics.insert(at, *topic);
            }
        }
        if topics.len() > MAX_INTERESTS {
            *self = Self::All;
        }
    }

    /// Replaces the set with one from a packet, and returns whether it changed.
    pub(crate) fn update(&mut self, advertised: Option<List<'_, TopicHash>>) -> bool {
        let known = match (&*self, advertised) {
            (Self::All, None) => true,
            (Self::Some(topics), Some(advertised)) => topics.iter().copied().eq(advertised.iter()),
            _ => false,
        };
        if !known {
            *self = Self::from_wire(advertised);
        }
        !known
    }

    pub(crate) fn from_wire(advertised: Option<List<'_, TopicHash>>) -> Self {
        advertised.map_or(Self::All, |advertised| Self::Some(advertised.iter().collect()))
    }

    /// Returns the wire representation, in which `None` means all topics.
    pub(crate) fn topics(&self) -> Option<&[TopicHash]> {
        match self {
            Self::All => None,
            Self::Some(topics) => Some(topics),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn some(topics: impl IntoIterator<Item = u32>) -> Interests {
        Interests::Some(topics.into_iter().map(TopicHash).collect())
    }

    #[test]
    fn union_is_sorted_and_deduplicated() {
        let mut wanted = some([2, 5]);
        wanted.add(&some([1, 5, 9]));
        assert_eq!(wanted, some([1, 2, 5, 9]));
        assert!(wanted.contains(TopicHash(9)) && !wanted.contains(TopicHash(3)));
    }

    #[test]
    fn oversized_set_widens_to_all_topics() {
        let mut wanted = Interests::none();
        wanted.add(&some(1..=64));
        assert_ne!(wanted, Interests::All);
        wanted.add(&some([65]));
        assert_eq!(wanted, Interests::All);
        wanted.add(&some([1]));
        assert_eq!(wanted, Interests::All);
    }
}
