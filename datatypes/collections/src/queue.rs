//! A queue backed by a vector.

use alloc::vec::{self, Vec};
use core::ops::{Deref, DerefMut, RangeBounds};
use core::slice;

use crate::short;

/// A double-ended queue. Changes at the front move all other elements.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VecDeque<T>(Vec<T>);

impl<T> VecDeque<T> {
    /// Creates an empty queue.
    pub const fn new() -> Self {
        Self(Vec::new())
    }

    /// The number of elements that fit without an allocation.
    pub fn capacity(&self) -> usize {
        self.0.capacity()
    }

    /// Returns the first element.
    pub fn front(&self) -> Option<&T> {
        self.0.first()
    }

    /// Returns the first element, mutable.
    pub fn front_mut(&mut self) -> Option<&mut T> {
        self.0.first_mut()
    }

    /// Returns the last element.
    pub fn back(&self) -> Option<&T> {
        self.0.last()
    }

    /// Returns the last element, mutable.
    pub fn back_mut(&mut self) -> Option<&mut T> {
        self.0.last_mut()
    }

    /// Adds an element at the end.
    #[inline(never)]
    pub fn push_back(&mut self, element: T) {
        self.0.push(element);
    }

    /// Adds an element at the front.
    #[inline(never)]
    pub fn push_front(&mut self, element: T) {
        self.0.insert(0, element);
    }

    /// Moves all elements of `other` to the end.
    pub fn append(&mut self, other: &mut Self) {
        self.0.append(&mut other.0);
    }

    /// Removes and returns the first element.
    #[inline(never)]
    pub fn pop_front(&mut self) -> Option<T> {
        if self.0.is_empty() { None } else { Some(short::remove(&mut self.0, 0)) }
    }

    /// Removes and returns the last element.
    pub fn pop_back(&mut self) -> Option<T> {
        self.0.pop()
    }

    /// Removes and returns the element at a position, if there is one.
    #[inline(never)]
    pub fn remove(&mut self, at: usize) -> Option<T> {
        if at < self.0.len() { Some(short::remove(&mut self.0, at)) } else { None }
    }

    /// Keeps the first `len` elements.
    pub fn truncate(&mut self, len: usize) {
        self.0.truncate(len);
    }

    /// Removes all elements.
    pub fn clear(&mut self) {
        self.0.clear();
    }

    /// Removes and returns a range of elements.
    ///
    /// # Panics
    /// If the range exceeds the length.
    #[inline(never)]
    pub fn drain(&mut self, range: impl RangeBounds<usize>) -> vec::Drain<'_, T> {
        self.0.drain(range)
    }

    /// Returns a range of elements.
    ///
    /// # Panics
    /// If the range exceeds the length.
    pub fn range(&self, range: impl RangeBounds<usize>) -> slice::Iter<'_, T> {
        self.0[(range.start_bound().cloned(), range.end_bound().cloned())].iter()
    }

    /// Keeps the elements for which `keep`, which may change them, returns true.
    pub fn retain_mut(&mut self, keep: impl FnMut(&mut T) -> bool) {
        short::retain(&mut self.0, keep);
    }

    /// Keeps the elements for which `keep` returns true.
    pub fn retain(&mut self, mut keep: impl FnMut(&T) -> bool) {
        self.retain_mut(|element| keep(element));
    }
}

impl<T> Deref for VecDeque<T> {
    type Target = [T];

    fn deref(&self) -> &[T] {
        &self.0
    }
}

impl<T> DerefMut for VecDeque<T> {
    fn deref_mut(&mut self) -> &mut [T] {
        &mut self.0
    }
}

impl<T> Default for VecDeque<T> {
    fn default() -> Self {
        Self::new()
    }
}

impl<T> Extend<T> for VecDeque<T> {
    fn extend<I: IntoIterator<Item = T>>(&mut self, elements: I) {
        self.0.extend(elements);
    }
}

impl<T> FromIterator<T> for VecDeque<T> {
    fn from_iter<I: IntoIterator<Item = T>>(elements: I) -> Self {
        Self(elements.into_iter().collect())
    }
}

impl<T> IntoIterator for VecDeque<T> {
    type Item = T;
    type IntoIter = vec::IntoIter<T>;

    fn into_iter(self) -> Self::IntoIter {
        self.0.into_iter()
    }
}

impl<'a, T> IntoIterator for &'a VecDeque<T> {
    type Item = &'a T;
    type IntoIter = slice::Iter<'a, T>;

    fn into_iter(self) -> Self::IntoIter {
        self.0.iter()
    }
}

impl<'a, T> IntoIterator for &'a mut VecDeque<T> {
    type Item = &'a mut T;
    type IntoIter = slice::IterMut<'a, T>;

    fn into_iter(self) -> Self::IntoIter {
        self.0.iter_mut()
    }
}
