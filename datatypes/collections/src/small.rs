//! A `Vec` wrapper with the interface of `smallvec::SmallVec`, but without inline storage.

use alloc::vec::{self, Vec};
use core::ops::{Deref, DerefMut, RangeBounds};
use core::{fmt, slice};

use crate::short;

/// A vector. `N` has no effect: unlike `smallvec`, this one always allocates.
pub struct SmallVec<T, const N: usize>(Vec<T>);

impl<T, const N: usize> SmallVec<T, N> {
    /// Creates an empty vector.
    pub const fn new() -> Self {
        Self(Vec::new())
    }

    /// Returns all elements as a slice.
    pub fn as_slice(&self) -> &[T] {
        &self.0
    }

    /// Converts into a `Vec`.
    pub fn into_vec(self) -> Vec<T> {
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
    pub fn push(&mut self, element: T) {
        self.0.push(element);
    }

    /// Removes and returns the last element.
    pub fn pop(&mut self) -> Option<T> {
        self.0.pop()
    }

    /// Inserts an element before the one at position `at`.
    ///
    /// # Panics
    /// If the position is beyond the end.
    #[inline(never)]
    pub fn insert(&mut self, at: usize, element: T) {
        self.0.insert(at, element);
    }

    /// Removes and returns an element.
    ///
    /// # Panics
    /// If there is no element at this position.
    #[inline(never)]
    pub fn remove(&mut self, at: usize) -> T {
        short::remove(&mut self.0, at)
    }

    /// Removes and returns an element. The last element takes its place.
    ///
    /// # Panics
    /// If there is no element at this position.
    pub fn swap_remove(&mut self, at: usize) -> T {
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
    pub fn drain(&mut self, range: impl RangeBounds<usize>) -> vec::Drain<'_, T> {
        self.0.drain(range)
    }

    /// Keeps the elements for which `keep` returns true.
    pub fn retain(&mut self, mut keep: impl FnMut(&T) -> bool) {
        short::retain(&mut self.0, |element| keep(element));
    }

    /// Removes consecutive duplicates.
    pub fn dedup(&mut self)
    where
        T: PartialEq,
    {
        self.0.dedup();
    }

    /// Changes the length to `len`, and fills up with copies of `element`.
    #[inline(never)]
    pub fn resize(&mut self, len: usize, element: T)
    where
        T: Clone,
    {
        self.0.resize(len, element);
    }
}

impl<T, const N: usize> Deref for SmallVec<T, N> {
    type Target = [T];

    fn deref(&self) -> &[T] {
        &self.0
    }
}

impl<T, const N: usize> DerefMut for SmallVec<T, N> {
    fn deref_mut(&mut self) -> &mut [T] {
        &mut self.0
    }
}

impl<T, const N: usize> Default for SmallVec<T, N> {
    fn default() -> Self {
        Self::new()
    }
}

impl<T: Clone, const N: usize> Clone for SmallVec<T, N> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

impl<T: fmt::Debug, const N: usize> fmt::Debug for SmallVec<T, N> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl<T: PartialEq<U>, U, const N: usize, const M: usize> PartialEq<SmallVec<U, M>> for SmallVec<T, N> {
    fn eq(&self, other: &SmallVec<U, M>) -> bool {
        self.0 == other.0
    }
}

impl<T: Eq, const N: usize> Eq for SmallVec<T, N> {}

impl<T: Clone, const N: usize> From<&[T]> for SmallVec<T, N> {
    #[inline(never)]
    fn from(elements: &[T]) -> Self {
        Self(elements.to_vec())
    }
}

impl<T, const N: usize, const M: usize> From<[T; M]> for SmallVec<T, N> {
    #[inline(never)]
    fn from(elements: [T; M]) -> Self {
        Self(elements.into())
    }
}

impl<T, const N: usize> FromIterator<T> for SmallVec<T, N> {
    fn from_iter<I: IntoIterator<Item = T>>(elements: I) -> Self {
        let mut all = Self::new();
        all.extend(elements);
        all
    }
}

impl<T, const N: usize> Extend<T> for SmallVec<T, N> {
    fn extend<I: IntoIterator<Item = T>>(&mut self, elements: I) {
        elements.into_iter().for_each(|element| self.push(element));
    }
}

impl<'a, T: Copy + 'a, const N: usize> Extend<&'a T> for SmallVec<T, N> {
    fn extend<I: IntoIterator<Item = &'a T>>(&mut self, elements: I) {
        self.extend(elements.into_iter().copied());
    }
}

impl<T, const N: usize> IntoIterator for SmallVec<T, N> {
    type Item = T;
    type IntoIter = vec::IntoIter<T>;

    fn into_iter(self) -> Self::IntoIter {
        self.0.into_iter()
    }
}

impl<'a, T, const N: usize> IntoIterator for &'a SmallVec<T, N> {
    type Item = &'a T;
    type IntoIter = slice::Iter<'a, T>;

    fn into_iter(self) -> Self::IntoIter {
        self.0.iter()
    }
}

impl<'a, T, const N: usize> IntoIterator for &'a mut SmallVec<T, N> {
    type Item = &'a mut T;
    type IntoIter = slice::IterMut<'a, T>;

    fn into_iter(self) -> Self::IntoIter {
        self.0.iter_mut()
    }
}
