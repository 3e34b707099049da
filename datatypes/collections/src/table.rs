//! A hash table interface backed by a vector.

use alloc::vec::Vec;
use core::slice;

/// A table with the interface of `hashbrown::HashTable`. It ignores hashes and scans all elements.
#[derive(Clone, Debug)]
pub struct HashTable<T>(Vec<T>);

impl<T> HashTable<T> {
    /// Creates an empty table.
    pub const fn new() -> Self {
        Self(Vec::new())
    }

    /// Returns the number of elements.
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// Whether the table is empty.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Reserves capacity for `more` elements.
    pub fn reserve(&mut self, more: usize, _: impl Fn(&T) -> u64) {
        self.0.reserve(more);
    }

    /// Adds an element without a search for equal ones.
    pub fn insert_unique(&mut self, _: u64, value: T, _: impl Fn(&T) -> u64) -> Occupied<'_, T> {
        let at = self.0.len();
        self.0.push(value);
        Occupied { table: self, at }
    }

    /// Returns the first element that matches.
    pub fn find(&self, _: u64, is_it: impl FnMut(&T) -> bool) -> Option<&T> {
        let at = self.0.iter().position(is_it)?;
        self.0.get(at)
    }

    /// Returns the first element that matches, mutable.
    pub fn find_mut(&mut self, _: u64, is_it: impl FnMut(&T) -> bool) -> Option<&mut T> {
        let at = self.0.iter().position(is_it)?;
        self.0.get_mut(at)
    }

    /// Returns the entry of the first element that matches.
    ///
    /// # Errors
    /// If no element matches.
    pub fn find_entry(&mut self, _: u64, is_it: impl FnMut(&T) -> bool) -> Result<Occupied<'_, T>, Absent> {
        let at = self.0.iter().position(is_it).ok_or(Absent)?;
        Ok(Occupied { table: self, at })
    }

    /// Returns all elements, in an unspecified order.
    pub fn iter(&self) -> slice::Iter<'_, T> {
        self.0.iter()
    }

    /// Returns all elements, since any of them may have this hash.
    pub fn iter_hash(&self, _: u64) -> slice::Iter<'_, T> {
        self.0.iter()
    }
}

impl<T> Default for HashTable<T> {
    fn default() -> Self {
        Self::new()
    }
}

/// The entry of an element in a table.
#[derive(Debug)]
pub struct Occupied<'a, T> {
    table: &'a mut HashTable<T>,
    at: usize,
}

impl<T> Occupied<'_, T> {
    /// Removes and returns the element.
    pub fn remove(self) -> (T, Absent) {
        (self.table.0.swap_remove(self.at), Absent)
    }
}

/// No element matches.
#[derive(Clone, Copy, Debug)]
pub struct Absent;
