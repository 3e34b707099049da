//! A `Vec` wrapper with the interface of `smallvec::SmallVec`, but without inline storage.

use alloc::vec::{self, Vec};
use core::ops::{Deref, DerefMut, RangeBounds};
use core::{fmt, slice};

use crate::short;

/// An array type. Only the type of its elements matters here.
pub trait Array {
    /// The type of the elements.
    type Item;
}

impl<T, const N: usize> Array for [T; N] {
    type Item = T;
}

/// A vector. The length of `A` has no effect: unlike `smallvec`, this one always allocates.
pub struct SmallVec<A: Array>(Vec<A::Item>);

impl<A: Array> SmallVec<A> {
    /// Creates an empty vector.
    pub const fn new() -> Self {
        Self(Vec::new())
    }

    /// Creates a vector with these elements.
    #[inline(never)]
    pub fn from_slice(elements: &[A::Item]) -> Self
    where
        A::Item: Clone,
    {
        Self(elements.to_vec())
    }

    /// Returns all elements as a slice.
    pub fn as_slice(&self) -> &[A::Item] {
        &self.0
    }

    /// Converts into a `Vec`.
    pub fn into_vec(self) -> Vec<A::Item> {
        self.0
    }

    /// Returns the number of elements.
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// Whether the vector is empty.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Adds an element at the end.
    #[inline(never)]
    pub fn push(&mut self, element: A::Item) {
        self.0.push(element);
    }

    /// Removes and returns the last element.
    pub fn pop(&mut self) -> Option<A::Item> {
        self.0.pop()
    }

    /// Inserts an element before the one at position `at`.
    ///
    /// # Panics
    /// If the position is beyond the end.
    #[inline(never)]
    pub fn insert(&mut self, at: usize, element: A::Item) {
        self.0.insert(at, element);
    }

    /// Removes and returns an element.
    ///
    /// # Panics
    /// If there is no element at this position.
    #[inline(never)]
    pub fn remove(&mut self, at: usize) -> A::Item {
        short::remove(&mut self.0, at)
    }

    /// Removes and returns an element. The last element takes its place.
    ///
    /// # Panics
    /// If there is no element at this position.
    pub fn swap_remove(&mut self, at: usize) -> A::Item {
        self.0.swap_remove(at)
    }

    /// Removes all elements.
    pub fn clear(&mut self) {
        self.0.clear();
    }

    /// Keeps the first `len` elements.
    pub fn truncate(&mut self, len: usize) {
        self.0.truncate(len);
    }

    /// Removes and returns a range of elements.
    ///
    /// # Panics
    /// If the range exceeds the length.
    #[inline(never)]
    pub fn drain(&mut self, range: impl RangeBounds<usize>) -> vec::Drain<'_, A::Item> {
        self.0.drain(range)
    }

    /// Keeps the elements for which `keep` returns true.
    pub fn retain(&mut self, keep: impl FnMut(&mut A::Item) -> bool) {
        short::retain(&mut self.0, keep);
    }

    /// Removes consecutive duplicates.
    pub fn dedup(&mut self)
    where
        A::Item: PartialEq,
    {
        self.0.dedup();
    }

    /// Changes the length to `len`, and fills up with copies of `element`.
    #[inline(never)]
    pub fn resize(&mut self, len: usize, element: A::Item)
    where
        A::Item: Clone,
    {
        self.0.resize(len, element);
    }

    /// Adds copies of these elements at the end.
    #[inline(never)]
    pub fn extend_from_slice(&mut self, elements: &[A::Item])
    where
        A::Item: Clone,
    {
        self.0.extend_from_slice(elements);
    }
}

impl<A: Array> Deref for SmallVec<A> {
    type Target = [A::Item];

    fn deref(&self) -> &[A::Item] {
        &self.0
    }
}

impl<A: Array> DerefMut for SmallVec<A> {
    fn deref_mut(&mut self) -> &mut [A::Item] {
        &mut self.0
    }
}

impl<A: Array> Default for SmallVec<A> {
    fn default() -> Self {
        Self::new()
    }
}

impl<A: Array<Item: Clone>> Clone for SmallVec<A> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

impl<A: Array<Item: fmt::Debug>> fmt::Debug for SmallVec<A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl<A: Array<Item: PartialEq<B::Item>>, B: Array> PartialEq<SmallVec<B>> for SmallVec<A> {
    fn eq(&self, other: &SmallVec<B>) -> bool {
        self.0 == other.0
    }
}

impl<A: Array<Item: Eq>> Eq for SmallVec<A> {}

impl<A: Array> FromIterator<A::Item> for SmallVec<A> {
    fn from_iter<I: IntoIterator<Item = A::Item>>(elements: I) -> Self {
        let mut all = Self::new();
        all.extend(elements);
        all
    }
}

impl<A: Array> Extend<A::Item> for SmallVec<A> {
    fn extend<I: IntoIterator<Item = A::Item>>(&mut self, elements: I) {
        elements.into_iter().for_each(|element| self.push(element));
    }
}

impl<A: Array> IntoIterator for SmallVec<A> {
    type Item = A::Item;
    type IntoIter = vec::IntoIter<A::Item>;

    fn into_iter(self) -> Self::IntoIter {
        self.0.into_iter()
    }
}

impl<'a, A: Array> IntoIterator for &'a SmallVec<A> {
    type Item = &'a A::Item;
    type IntoIter = slice::Iter<'a, A::Item>;

    fn into_iter(self) -> Self::IntoIter {
        self.0.iter()
    }
}

impl<'a, A: Array> IntoIterator for &'a mut SmallVec<A> {
    type Item = &'a mut A::Item;
    type IntoIter = slice::IterMut<'a, A::Item>;

    fn into_iter(self) -> Self::IntoIter {
        self.0.iter_mut()
    }
}
