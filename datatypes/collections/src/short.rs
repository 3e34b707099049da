//! Vector operations that are slower than those in `alloc`, but compile to less code.

use alloc::vec::Vec;
use core::cmp::Ordering;

/// As [`Vec::retain_mut`], which has two loops with a copy of `keep` in each.
pub(crate) fn retain<T>(elements: &mut Vec<T>, mut keep: impl FnMut(&mut T) -> bool) {
    let mut at = 0;
    while let Some(element) = elements.get_mut(at) {
        if keep(element) {
            at += 1;
        } else {
            remove(elements, at);
        }
    }
}

#[inline(never)]
pub(crate) fn remove<T>(elements: &mut Vec<T>, at: usize) -> T {
    elements.remove(at)
}

/// A binary search among `len` positions. All types share its code.
#[inline(never)]
pub(crate) fn search(len: usize, compare: &dyn Fn(usize) -> Ordering) -> Result<usize, usize> {
    let mut range = 0..len;
    while !range.is_empty() {
        let middle = range.start + range.len() / 2;
        match compare(middle) {
            Ordering::Less => range.start = middle + 1,
            Ordering::Equal => return Ok(middle),
            Ordering::Greater => range.end = middle,
        }
    }
    Err(range.start)
}
