//! A set backed by a vector.

use alloc::vec::Vec;
use core::borrow::Borrow;
use core::ops::RangeBounds;
use core::slice;

use crate::map::bounds;

use crate::short;

/// A sorted set. Lookups take a binary search. Changes move all later elements.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BTreeSet<T>(Vec<T>);

impl<T> BTreeSet<T> {
    /// Creates an empty set.
    pub const fn new() -> Self {
        Self(Vec::new())
    }

    /// Returns the number of elements.
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// Whether the set is empty.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the lowest element.
    pub fn first(&self) -> Option<&T> {
        self.0.first()
    }

    /// Returns the elements, ascending.
    pub fn iter(&self) -> slice::Iter<'_, T> {
        self.0.iter()
    }

    /// Whether the set contains an element.
    pub fn contains<Q: Ord + ?Sized>(&self, element: &Q) -> bool
    where
        T: Borrow<Q>,
    {
        self.find(element).is_ok()
    }

    /// Removes an element. Returns whether it was present.
    pub fn remove<Q: Ord + ?Sized>(&mut self, element: &Q) -> bool
    where
        T: Borrow<Q>,
    {
        self.find(element).map(|at| short::remove(&mut self.0, at)).is_ok()
    }

    /// Returns the elements of a range, ascending.
    pub fn range<Q: Ord + ?Sized, R: RangeBounds<Q>>(&self, range: R) -> slice::Iter<'_, T>
    where
        T: Borrow<Q>,
    {
        let (from, to) = bounds(&range, self.0.len(), |element| self.find(element));
        self.0.get(from..to).unwrap_or_default().iter()
    }

    fn find<Q: Ord + ?Sized>(&self, element: &Q) -> Result<usize, usize>
    where
        T: Borrow<Q>,
    {
        short::search(self.0.len(), &|at| self.0[at].borrow().cmp(element))
    }
}

impl<T: Ord> BTreeSet<T> {
    /// Adds an element. Returns whether it is new.
    pub fn insert(&mut self, element: T) -> bool {
        let place = self.find(&element);
        place.map_err(|at| self.0.insert(at, element)).is_err()
    }
}

impl<T: Ord> Extend<T> for BTreeSet<T> {
    fn extend<I: IntoIterator<Item = T>>(&mut self, elements: I) {
        elements.into_iter().for_each(|element| _ = self.insert(element));
    }
}

impl<T: Ord> FromIterator<T> for BTreeSet<T> {
    fn from_iter<I: IntoIterator<Item = T>>(elements: I) -> Self {
        let mut set = Self::new();
        set.extend(elements);
        set
    }
}

impl<'a, T> IntoIterator for &'a BTreeSet<T> {
    type Item = &'a T;
    type IntoIter = slice::Iter<'a, T>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter()
    }
}

impl<T> Default for BTreeSet<T> {
    fn default() -> Self {
        Self::new()
    }
}
