//! Sets whose elements can be removed and added again.

use alloc::vec::Vec;
use core::fmt::Debug;

use crate::codec::{Codec, DecodeError, Reader};
use crate::context::Context;
use crate::dot::{Dot, DotAllocator, Writer};
use crate::store::Dots;
use crate::tree::Tree;
use crate::value::{Value, kept_in};

/// The elements of a set, each with its live writes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Elements<W: Writer, T: Ord, M>(Tree<T, Dots<W, M>>);

impl<W: Writer, T: Clone + Ord, M: Clone + PartialEq> Elements<W, T, M> {
    fn replace(&mut self, allocator: &mut DotAllocator<'_, W>, element: T, mark: M) {
        let mut dots = Dots::default();
        dots.replace(&allocator.dot(), mark);
        self.0.insert(element, dots);
    }

    fn join(&mut self, seen: &Context<W>, other: &Self, theirs: &Context<W>) {
        self.0.merge(&other.0, |here, there| joined(here, seen, there, theirs));
    }

    /// Merges one element, as a replica that has seen nothing.
    pub(crate) fn join_at(&mut self, element: &T, other: &Self, theirs: &Context<W>) {
        self.0.set(element, joined(self.0.get(element), &Context::new(), other.0.get(element), theirs));
    }

    fn delta(&self, known: &Context<W>) -> Self {
        Self(self.0.filter_map(|dots| Some(dots.delta(known)).filter(|delta| !delta.is_empty())))
    }

    /// Returns the elements that `other` does not have with the same writes.
    pub(crate) fn beyond(&self, other: &Self) -> Self {
        let differing = self.0.differences(&other.0).filter_map(|(element, dots, _)| Some((element, dots?)));
        Self(Tree::from_sorted(differing.map(|(element, dots)| (element.clone(), dots.clone())).collect()))
    }

    fn visit<'a>(&'a self, show: &mut dyn FnMut(&'a W, u64)) {
        self.0.iter().for_each(|(_, dots)| dots.visit(show));
    }

    /// Calls `show` with each dot, and with `path` extended by its element.
    pub(crate) fn each_path_below(&self, path: &mut Vec<T>, show: &mut dyn FnMut(Dot<W>, &[T])) {
        for (element, dots) in self.0.iter() {
            path.push(element.clone());
            dots.iter().for_each(|(dot, _)| show(dot.clone(), path));
            path.pop();
        }
    }
}

fn joined<W: Writer, M: Clone>(
    here: Option<&Dots<W, M>>,
    seen: &Context<W>,
    there: Option<&Dots<W, M>>,
    theirs: &Context<W>,
) -> Option<Dots<W, M>> {
    let mut dots = here.cloned().unwrap_or_default();
    dots.join(seen, there.unwrap_or(&Dots::default()), theirs);
    Some(dots).filter(|dots| !dots.is_empty())
}

impl<W: Writer, T: Clone + Codec + Ord, M: Clone> Elements<W, T, M> {
    fn encode(&self, to: &mut dyn FnMut(&[u8]), write: impl Fn(&M, &mut dyn FnMut(&[u8]))) {
        self.0.encode(to, |dots, to| dots.encode(to, &write));
    }

    fn size(&self, write: impl Fn(&M, &mut dyn FnMut(&[u8]))) -> usize {
        self.0.size(|dots| {
            let mut size = 0;
            dots.encode(&mut |bytes| size += bytes.len(), &write);
            size
        })
    }

    fn decode(
        from: &mut Reader<'_>,
        read: impl Fn(&mut Reader<'_>) -> Result<M, DecodeError>,
    ) -> Result<Self, DecodeError> {
        Tree::decode(from, |from| {
            let dots = Dots::decode(from, &read)?;
            if dots.is_empty() { Err(DecodeError::NonCanonical) } else { Ok(dots) }
        })
        .map(Self)
    }
}

impl<W: Writer, T: Ord, M> Default for Elements<W, T, M> {
    fn default() -> Self {
        Self(Tree::default())
    }
}

/// A set in which an element stays if it is added and removed concurrently.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AddWinsSet<W: Writer, T: Ord> {
    pub(crate) elements: Elements<W, T, ()>,
}

impl<W: Writer, T: Clone + Ord> AddWinsSet<W, T> {
    /// Adds an element.
    pub fn add(&mut self, allocator: &mut DotAllocator<'_, W>, element: T) {
        self.elements.replace(allocator, element, ());
    }

    /// Removes an element, except for concurrent additions. Returns whether it was present.
    pub fn remove(&mut self, element: &T) -> bool {
        self.elements.0.remove(element).is_some()
    }

    /// Whether the element is present.
    pub fn contains(&self, element: &T) -> bool {
        self.elements.0.get(element).is_some()
    }

    /// The elements, ascending.
    pub fn iter(&self) -> impl Iterator<Item = &T> {
        self.elements.0.iter().map(|(element, _)| element)
    }
}

impl<W: Writer, T: Ord> Default for AddWinsSet<W, T> {
    fn default() -> Self {
        Self { elements: Elements::default() }
    }
}

impl<W: Writer, T: Clone + Codec + Debug + Ord> Value<W> for AddWinsSet<W, T> {
    kept_in!(elements);

    fn reset(&mut self, _: &mut DotAllocator<'_, W>) {
        self.elements = Elements::default();
    }

    fn is_empty(&self) -> bool {
        self.elements.0.is_empty()
    }
}

/// A set in which an element is removed if it is added and removed concurrently. The removal is recorded until the
/// element is added again.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RemoveWinsSet<W: Writer, T: Ord> {
    /// True for an addition, false for a removal.
    pub(crate) elements: Elements<W, T, bool>,
}

impl<W: Writer, T: Clone + Ord> RemoveWinsSet<W, T> {
    /// Adds an element. Concurrent removals win.
    pub fn add(&mut self, allocator: &mut DotAllocator<'_, W>, element: T) {
        self.elements.replace(allocator, element, true);
    }

    /// Removes an element. Returns whether it was present.
    pub fn remove(&mut self, allocator: &mut DotAllocator<'_, W>, element: T) -> bool {
        let was_there = self.contains(&element);
        self.elements.replace(allocator, element, false);
        was_there
    }

    /// Whether the element is present.
    pub fn contains(&self, element: &T) -> bool {
        self.elements.0.get(element).is_some_and(is_added)
    }

    /// The elements, ascending.
    pub fn iter(&self) -> impl Iterator<Item = &T> {
        self.elements.0.iter().filter(|(_, dots)| is_added(dots)).map(|(element, _)| element)
    }
}

fn write_mark(is_added: &bool, to: &mut dyn FnMut(&[u8])) {
    to(&[u8::from(*is_added)]);
}

fn is_added<W: Writer>(dots: &Dots<W, bool>) -> bool {
    dots.iter().all(|(_, is_added)| *is_added)
}

impl<W: Writer, T: Ord> Default for RemoveWinsSet<W, T> {
    fn default() -> Self {
        Self { elements: Elements::default() }
    }
}

impl<W: Writer, T: Clone + Codec + Debug + Ord> Value<W> for RemoveWinsSet<W, T> {
    kept_in!(elements);

    fn reset(&mut self, _: &mut DotAllocator<'_, W>) {
        self.elements = Elements::default();
    }

    fn is_empty(&self) -> bool {
        self.elements.0.is_empty()
    }
}

impl<W: Writer, T: Clone + Codec + Ord> Codec for AddWinsSet<W, T> {
    fn encode(&self, to: &mut dyn FnMut(&[u8])) {
        self.elements.encode(to, |(), _| ());
    }

    fn size(&self) -> usize {
        self.elements.size(|(), _| ())
    }

    fn decode(from: &mut Reader<'_>) -> Result<Self, DecodeError> {
        Elements::decode(from, |_| Ok(())).map(|elements| Self { elements })
    }
}

impl<W: Writer, T: Clone + Codec + Ord> Codec for RemoveWinsSet<W, T> {
    fn encode(&self, to: &mut dyn FnMut(&[u8])) {
        self.elements.encode(to, write_mark);
    }

    fn size(&self) -> usize {
        self.elements.size(write_mark)
    }

    fn decode(from: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let elements = Elements::decode(from, |from| match from.bytes(1)? {
            [0] => Ok(false),
            [1] => Ok(true),
            _ => Err(DecodeError::OutOfRange),
        })?;
        Ok(Self { elements })
    }
}
