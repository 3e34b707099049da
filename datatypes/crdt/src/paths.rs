//! An index from the dots in a large set or map to the [paths](crate::entries) of their entries.
//!
//! A replicated change names what it removes only by dots. With the index, applying it takes no scan of the value.

use alloc::vec::Vec;
use core::cmp::Ordering;
use core::fmt::{self, Debug};

use gossip_collections::{SmallVec, sort};

use crate::tree::{FIRST_FREE_SLOT, Measure, Tree};
use crate::{Codec, Content, Dot, Writer};

/// Encoded size in bytes from which content is indexed. Scanning smaller content is cheaper.
const MIN_INDEXED_SIZE: usize = 1024;

const DOTS: Measure<1> = Measure::sum(FIRST_FREE_SLOT);

/// Counts the occurrences of each dot at each path. Only a faulty writer uses a dot more than once. The index is empty
/// if its content is not indexed.
#[derive(Clone)]
pub(crate) struct Paths<W, T>(Tree<Place<W, T>, usize, { DOTS.end() }>);

#[derive(Clone, PartialEq, Eq)]
struct Place<W, T> {
    dot: Dot<W>,
    path: SmallVec<T, 1>,
}

impl<W: Writer + Copy, T: Clone + Codec + Debug + Ord> Paths<W, T> {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Indexes `content`. `before` is the content that the index describes so far, if it is not empty.
    pub(crate) fn update(&mut self, before: Option<&Content<W, T>>, content: &Content<W, T>) {
        if !content.has_entries() || content.size() < MIN_INDEXED_SIZE {
            *self = Self::default();
        } else if let Some(before) = before {
            before.beyond(content).each_path(&mut |dot, path| self.count(dot, path, -1));
            content.beyond(before).each_path(&mut |dot, path| self.count(dot, path, 1));
        } else {
            *self = Self::of(content);
        }
    }

    fn of(content: &Content<W, T>) -> Self {
        let mut places = Vec::new();
        content.each_path(&mut |dot, path| places.push((Place { dot, path: path.into() }, 1)));
        sort(&mut places);
        places.dedup_by(|(place, _), (previous, count)| {
            *count += usize::from(place == previous);
            place == previous
        });
        Self(Tree::from_sorted(places))
    }

    fn count(&mut self, dot: Dot<W>, path: &[T], step: isize) {
        let place = Place { dot, path: path.into() };
        let count = self.0.get(&place).map_or(0, |count| *count).saturating_add_signed(step);
        self.0.set(&place, Some(count).filter(|count| *count > 0));
    }

    /// Returns the number of dots in the content.
    pub(crate) fn dots(&self) -> usize {
        self.0.measure(DOTS, &|_, count| [*count])[0]
    }

    /// Returns how often `dot` occurs in the content.
    pub(crate) fn occurrences(&self, dot: &Dot<W>) -> usize {
        self.between(dot.writer, dot.counter, dot.counter).map(|(_, count)| count).sum()
    }

    /// Returns the paths of a writer's dots from counter `first` to `last`.
    pub(crate) fn of_writer(&self, writer: W, first: u64, last: u64) -> impl Iterator<Item = &[T]> {
        self.between(writer, first, last).map(|(place, _)| &*place.path)
    }

    /// Returns the dots that `other` does not have at the same path.
    pub(crate) fn beyond<'a>(&'a self, other: &'a Self) -> impl Iterator<Item = Dot<W>> {
        self.0.differences(&other.0).filter(|(_, here, _)| here.is_some()).map(|(place, ..)| place.dot)
    }

    fn between(&self, writer: W, first: u64, last: u64) -> impl Iterator<Item = (&Place<W, T>, &usize)> {
        let places = self.0.iter_from(move |place| place.dot < Dot::new(writer, first));
        places.take_while(move |(place, _)| place.dot <= Dot::new(writer, last))
    }
}

impl<W, T> Default for Paths<W, T> {
    fn default() -> Self {
        Self(Tree::default())
    }
}

/// The index is derived from the content, so it takes no part in comparing or showing a key.
impl<W, T> PartialEq for Paths<W, T> {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl<W, T> Debug for Paths<W, T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("..")
    }
}

impl<W: Ord, T: Ord> Ord for Place<W, T> {
    fn cmp(&self, other: &Self) -> Ordering {
        (&self.dot, &*self.path).cmp(&(&other.dot, &*other.path))
    }
}

impl<W: Ord, T: Ord> PartialOrd for Place<W, T> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}
