//! Per-key deltas, which replicate only what a write changed to replicas that have the key's previous state.

use core::fmt::Debug;

use gossip_collections::{BTreeSet, SmallVec};

use crate::codec::{Codec, DecodeError, Reader};
use crate::content::Content;
use crate::context::Context;
use crate::dot::{Dot, Writer};
use crate::keyed::{Keyed, read_dot};
use crate::value::Value as _;

/// A delta containing one writer's latest writes to a key (Almeida et al., "Delta State Replicated Data Types", 2018,
/// section 4).
///
/// Its size depends on the change rather than on the whole value. A replica can only apply it if it has seen all of the
/// writes' causal dependencies.
#[derive(Clone, Debug, PartialEq)]
pub struct Change<W: Writer, T: Ord> {
    /// The last of these writes.
    head: Dot<W>,
    /// The heads of the key before these writes, ascending.
    base: SmallVec<Dot<W>, 1>,
    /// Dots that these writes removed from the content, ascending.
    removed: SmallVec<Dot<W>, 1>,
    /// Content that these writes added, all by the writer of `head`.
    added: Content<W, T>,
}

impl<W: Writer + Copy, T: Clone + Codec + Debug + Ord> Change<W, T> {
    /// The difference that the writes of `head.writer` from counter `first` up to `head` made to `key`. `base` holds
    /// the heads before them, `removed` the dots that they removed. None if `head` is not a head of the key.
    pub fn new<E: Copy + Ord>(
        key: &Keyed<W, T, E>,
        head: Dot<W>,
        first: u64,
        base: &BTreeSet<Dot<W>>,
        removed: &BTreeSet<Dot<W>>,
    ) -> Option<Self> {
        if !key.heads().contains(&head) {
            return None;
        }
        let added = key.written_by(head.writer, first, head.counter);
        Some(Self { head, base: base.iter().copied().collect(), removed: removed.iter().copied().collect(), added })
    }

    /// Reconstructs as much of the writer's state as is needed to merge this change into `known`. Returns `None` if
    /// `known` is missing a causal dependency.
    pub fn complete<E: Copy + Ord>(&self, known: &Keyed<W, T, E>) -> Option<Keyed<W, T, E>> {
        if !self.base.iter().all(|head| known.covers(head)) {
            return None;
        }
        let changed: Context<W> = self.removed.iter().copied().chain(self.added.dot_list()).collect();
        // The writer had seen all its own writes. One that is a head here, but not in the base, was replaced by the
        // base.
        let is_outlived = |head: &Dot<W>| {
            head.writer == self.head.writer && head.counter < self.head.counter && !self.base.contains(head)
        };
        if known.heads().iter().any(|head| is_outlived(head) && !changed.contains(head)) {
            return None;
        }
        let mut key = known.after(self.head, self.base.iter().chain(&self.removed));
        key.apply(&self.added, &changed);
        Some(key)
    }

    /// The writer of these writes.
    pub fn writer(&self) -> &W {
        &self.head.writer
    }

    /// Counters of the writes that are visible in this change. A counter may occur twice.
    pub fn counters(&self) -> impl Iterator<Item = u64> {
        let mut counters: SmallVec<u64, 2> = SmallVec::from_iter([self.head.counter]);
        self.added.dots(&mut |_, counter| counters.push(counter));
        counters.into_iter()
    }
}

/// A zero, which distinguishes it from a whole key; the head; the base and the removed dots, each as a count and then
/// the dots, ascending; the added content.
impl<W: Writer + Copy, T: Clone + Codec + Debug + Ord> Codec for Change<W, T> {
    fn encode(&self, to: &mut dyn FnMut(&[u8])) {
        to(&[0]);
        put_dot(&self.head, to);
        for dots in [&self.base, &self.removed] {
            (dots.len() as u64).encode(to);
            dots.iter().for_each(|dot| put_dot(dot, to));
        }
        self.added.encode(to);
    }

    fn decode(from: &mut Reader<'_>) -> Result<Self, DecodeError> {
        if from.bytes(1)? != [0] {
            return Err(DecodeError::OutOfRange);
        }
        let head = read_dot(from)?;
        let (base, removed) = (read_dots(from)?, read_dots(from)?);
        let added = Content::decode(from)?;
        let mut is_own = !base.contains(&head);
        added.dots(&mut |writer, counter| is_own &= *writer == head.writer && counter <= head.counter);
        if is_own { Ok(Self { head, base, removed, added }) } else { Err(DecodeError::OutOfRange) }
    }
}

fn put_dot<W: Writer>(dot: &Dot<W>, to: &mut dyn FnMut(&[u8])) {
    dot.writer.encode(to);
    dot.counter.encode(to);
}

fn read_dots<W: Writer>(from: &mut Reader<'_>) -> Result<SmallVec<Dot<W>, 1>, DecodeError> {
    let mut dots: SmallVec<Dot<W>, 1> = SmallVec::new();
    for _ in 0..u64::decode(from)? {
        let dot = read_dot(from)?;
        if dots.last().is_some_and(|last| *last >= dot) {
            return Err(DecodeError::NonCanonical);
        }
        dots.push(dot);
    }
    Ok(dots)
}

#[cfg(all(test, feature = "fast", feature = "values"))]
mod tests {
    use super::*;
    use crate::clock::Stamp;
    use crate::dot::DotAllocator;

    type Key = Keyed<u64, u64, u32>;
    type Delta = Change<u64, u64>;

    /// The key after a change by a writer whose last counter was `last`.
    fn written(
        key: &Key,
        writer: u64,
        last: u64,
        change: impl FnOnce(&mut Content<u64, u64>, &mut DotAllocator<'_, u64>),
    ) -> Key {
        let mut key = key.clone();
        key.write(writer, last, change).unwrap();
        key
    }

    fn dots(key: &Key) -> BTreeSet<Dot<u64>> {
        key.dots().into_iter().collect()
    }

    fn change(before: &Key, after: &Key, head: Dot<u64>, first: u64) -> Delta {
        let removed = &dots(before) - &dots(after);
        let change = Delta::new(after, head, first, &before.heads().iter().copied().collect(), &removed).unwrap();
        assert_eq!(Delta::from_bytes(&change.to_bytes()), Ok(change.clone()));
        change
    }

    /// `key` joined with `other` by a replica that has seen the counters of each writer up to those in `seen`.
    fn joined(key: &Key, seen: &[(u64, u64)], other: &Key) -> Key {
        let (mut key, mut context) = (key.clone(), Context::new());
        seen.iter().for_each(|(writer, last)| context.insert_run(*writer, 1, *last));
        key.join(&context, other);
        key
    }

    #[test]
    fn a_change_does_what_the_whole_key_does_and_costs_what_was_changed() {
        let before = written(&Key::default(), 1, 0, |content, allocator| {
            (0..1000).for_each(|n| content.set().add(allocator, n));
        });
        let after = written(&before, 2, 0, |content, allocator| {
            content.set().remove(&7);
            content.set().add(allocator, 1000);
        });
        let change = change(&before, &after, Dot::new(2, 1), 1);
        assert!(change.size() < 30 && after.size() > 3000, "{} of {}", change.size(), after.size());
        let mut other = written(&before, 3, 0, |content, allocator| content.set().add(allocator, 1001));
        let seen = [(1, 1000), (3, 1)];
        let whole = joined(&other, &seen, &after);
        assert_eq!(joined(&other, &seen, &change.complete(&other).unwrap()), whole);
        assert!(!other.content.set().contains(&1000) && whole.dots().len() == 1001);
    }

    #[test]
    fn what_a_writer_adds_and_takes_away_again_is_gone_where_it_was_seen() {
        let base = written(&Key::default(), 1, 0, |content, allocator| content.set().add(allocator, 1));
        let first = written(&base, 2, 0, |content, allocator| content.set().add(allocator, 2));
        let second = written(&first, 2, 1, |content, _| _ = content.set().remove(&2));
        let removed = &dots(&first) - &dots(&second);
        let heads = base.heads().iter().copied().collect();
        let change = Delta::new(&second, Dot::new(2, 2), 1, &heads, &removed).unwrap();
        for known in [&base, &first] {
            let seen = [(1, 1), (2, known.heads()[0].counter.min(1))];
            assert_eq!(joined(known, &seen, &change.complete(known).unwrap()).content, second.content);
        }
    }

    #[test]
    fn what_was_removed_goes_whoever_added_it() {
        let one = written(&Key::default(), 1, 0, |content, allocator| content.set().add(allocator, 1));
        let before = written(&one, 2, 0, |content, allocator| content.set().add(allocator, 2));
        let after = written(&before, 3, 0, |content, _| _ = content.set().remove(&1));
        let seen = [(1, 1), (2, 1)];
        let change = change(&before, &after, Dot::new(3, 1), 1);
        assert_eq!(joined(&before, &seen, &change.complete(&before).unwrap()).content, after.content);
    }

    #[test]
    fn who_does_not_know_the_base_makes_nothing_of_a_change() {
        let before = written(&Key::default(), 1, 0, |content, allocator| content.counter().add(allocator, 5));
        let after = written(&before, 2, 0, |content, allocator| content.counter().add(allocator, 1));
        let change = change(&before, &after, Dot::new(2, 1), 1);
        assert_eq!(change.complete(&Key::default()), None);
        assert_eq!(change.complete(&before).map(|key| key.content), Some(after.content));
        assert_eq!(change.counters().collect::<BTreeSet<_>>(), [1].into());
        assert_eq!(Delta::new(&before, Dot::new(2, 1), 1, &BTreeSet::new(), &BTreeSet::new()), None);
    }

    #[test]
    fn who_does_not_know_that_the_base_outlived_a_write_makes_nothing_of_a_change() {
        let set = |key: &Key, writer, last, value| {
            written(key, writer, last, |content, allocator| content.register().set(allocator, Stamp::default(), value))
        };
        let first = set(&Key::default(), 1, 0, 10);
        let before = set(&first, 2, 0, 20);
        let after = set(&before, 1, 1, 30);
        let change = change(&before, &after, Dot::new(1, 2), 2);
        assert!(change.complete(&before).is_some());
        // This replica received the second write without the record of what that write had replaced.
        let apart = joined(&first, &[(1, 1)], &set(&Key::default(), 2, 0, 20));
        assert_eq!((apart.heads().len(), change.complete(&apart)), (2, None));
    }

    #[test]
    fn a_change_that_shows_what_others_wrote_is_none() {
        let before = written(&Key::default(), 1, 0, |content, allocator| content.set().add(allocator, 5));
        let bytes =
            Delta { head: Dot::new(2, 1), base: SmallVec::new(), removed: SmallVec::new(), added: before.content };
        assert_eq!(Delta::from_bytes(&bytes.to_bytes()), Err(DecodeError::OutOfRange));
    }
}
