//! A multiset of times, which tells the earliest one and how many have passed without visiting them all.

use alloc::collections::BTreeMap;
use alloc::collections::btree_map::Entry;
use core::ops::Bound::{Excluded, Included};

#[derive(Debug)]
pub(crate) struct Timeline<T> {
    counts: BTreeMap<T, usize>,
    len: usize,
    /// The argument and the result of the last call of [`Self::count_until`].
    counted: Option<(T, usize)>,
}

impl<T> Default for Timeline<T> {
    fn default() -> Self {
        Self { counts: BTreeMap::new(), len: 0, counted: None }
    }
}

impl<T: Copy + Ord> Timeline<T> {
    pub(crate) fn insert(&mut self, time: T) {
        *self.counts.entry(time).or_default() += 1;
        self.len += 1;
        if let Some(passed) = self.count_that_includes(time) {
            *passed += 1;
        }
    }

    pub(crate) fn remove(&mut self, time: T) {
        let Entry::Occupied(mut count) = self.counts.entry(time) else { return };
        *count.get_mut() -= 1;
        if *count.get() == 0 {
            count.remove();
        }
        self.len -= 1;
        if let Some(passed) = self.count_that_includes(time) {
            *passed -= 1;
        }
    }

    fn count_that_includes(&mut self, time: T) -> Option<&mut usize> {
        self.counted.as_mut().filter(|(until, _)| time <= *until).map(|(_, passed)| passed)
    }

    pub(crate) fn len(&self) -> usize {
        self.len
    }

    pub(crate) fn first(&self) -> Option<T> {
        self.counts.keys().next().copied()
    }

    /// Counts the times up to and including `end`. It only visits those between the previous call's `end` and this one.
    pub(crate) fn count_until(&mut self, end: T) -> usize {
        let between = |from, to| self.counts.range((Excluded(from), Included(to))).map(|(_, it)| it).sum::<usize>();
        let passed = match self.counted {
            Some((until, passed)) if until <= end => passed + between(until, end),
            Some((until, passed)) => passed - between(end, until),
            None => self.counts.range(..=end).map(|(_, count)| count).sum(),
        };
        self.counted = Some((end, passed));
        passed
    }
}

impl<T: PartialEq> PartialEq for Timeline<T> {
    fn eq(&self, other: &Self) -> bool {
        self.len == other.len && self.counts == other.counts
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;

    use super::*;

    #[test]
    fn it_agrees_with_a_list_after_any_sequence_of_operations() {
        const TIMES: u32 = 3;
        const CHOICES: u32 = 3 * TIMES;
        const STEPS: u32 = 5;
        for sequence in 0..CHOICES.pow(STEPS) {
            let mut timeline = Timeline::default();
            let mut list = Vec::new();
            for choice in (0..STEPS).map(|step| sequence / CHOICES.pow(step) % CHOICES) {
                let time = choice % TIMES;
                match choice / TIMES {
                    0 => {
                        timeline.insert(time);
                        list.push(time);
                    }
                    1 => {
                        timeline.remove(time);
                        _ = list.iter().position(|it| *it == time).map(|at| list.remove(at));
                    }
                    _ => assert_eq!(timeline.count_until(time), list.iter().filter(|it| **it <= time).count()),
                }
                assert_eq!((timeline.len(), timeline.first()), (list.len(), list.iter().copied().min()));
            }
        }
    }
}
