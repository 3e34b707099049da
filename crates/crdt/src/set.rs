//! Sets whose elements can be removed and added again.

use core::fmt::Debug;

use gossip_collections::BTreeMap;

use crate::codec::{Codec, DecodeError, Reader, read_map};
use crate::context::Context;
use crate::dot::{DotAllocator, Writer};
use crate::store::Dots;
use crate::value::{Value, kept_in};

/// The elements of a set, each with its live writes.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Elements<W: Writer, T, M>(BTreeMap<T, Dots<W, M>>);

impl<W: Writer, T: Clone + Ord, M: Clone> Elements<W, T, M> {
    fn replace(&mut self, allocator: &mut DotAllocator<'_, W>, element: T, mark: M) {
        self.0.entry(element).or_default().replace(&allocator.dot(), mark);
    }

    fn join(&mut self, seen: &Context<W>, other: &Self, theirs: &Context<W>) {
        let nothing = Dots::default();
        for (element, dots) in &mut self.0 {
            dots.join(seen, other.0.get(element).unwrap_or(&nothing), theirs);
        }
        for (element, dots) in &other.0 {
            if !self.0.contains_key(element) {
                let mut taken = Dots::default();
                taken.join(seen, dots, theirs);
                self.0.insert(element.clone(), taken);
            }
        }
        self.0.retain(|_, dots| !dots.is_empty());
    }

    fn delta(&self, known: &Context<W>) -> Self {
        let deltas = self.0.iter().map(|(element, dots)| (element.clone(), dots.delta(known)));
        Self(deltas.filter(|(_, dots)| !dots.is_empty()).collect())
    }

    fn visit<'a>(&'a self, show: &mut dyn FnMut(&'a W, u64)) {
        self.0.values().for_each(|dots| dots.visit(show));
    }
}

impl<W: Writer, T: Codec + Ord, M: Clone> Elements<W, T, M> {
    fn encode(&self, to: &mut dyn FnMut(&[u8]), write: impl Fn(&M, &mut dyn FnMut(&[u8]))) {
        (self.0.len() as u64).encode(to);
        for (element, dots) in &self.0 {
            element.encode(to);
            dots.encode(to, &write);
        }
    }

    fn decode(
        from: &mut Reader<'_>,
        read: impl Fn(&mut Reader<'_>) -> Result<M, DecodeError>,
    ) -> Result<Self, DecodeError> {
        read_map(from, |from| {
            let dots = Dots::decode(from, &read)?;
            if dots.is_empty() { Err(DecodeError::NonCanonical) } else { Ok(dots) }
        })
        .map(Self)
    }
}

impl<W: Writer, T, M> Default for Elements<W, T, M> {
    fn default() -> Self {
        Self(BTreeMap::new())
    }
}

/// A set in which an element stays if it is added and removed concurrently.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AddWinsSet<W: Writer, T: Ord> {
    elements: Elements<W, T, ()>,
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
        self.elements.0.contains_key(element)
    }

    /// The elements, ascending.
    pub fn iter(&self) -> impl Iterator<Item = &T> {
        self.elements.0.keys()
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
        self.elements.0.clear();
    }
}

/// A set in which an element is removed if it is added and removed concurrently. The removal is recorded until the
/// element is added again.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RemoveWinsSet<W: Writer, T: Ord> {
    /// True for an addition, false for a removal.
    elements: Elements<W, T, bool>,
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
        self.elements.0.clear();
    }
}

impl<W: Writer, T: Codec + Ord> Codec for AddWinsSet<W, T> {
    fn encode(&self, to: &mut dyn FnMut(&[u8])) {
        self.elements.encode(to, |(), _| ());
    }

    fn decode(from: &mut Reader<'_>) -> Result<Self, DecodeError> {
        Elements::decode(from, |_| Ok(())).map(|elements| Self { elements })
    }
}

impl<W: Writer, T: Codec + Ord> Codec for RemoveWinsSet<W, T> {
    fn encode(&self, to: &mut dyn FnMut(&[u8])) {
        self.elements.encode(to, |is_added, to| to(&[u8::from(*is_added)]));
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
