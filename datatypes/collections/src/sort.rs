//! A stable sort whose code all element types share. Each use of `slice::sort` adds 3 to 8 kB to a program.

use alloc::vec::Vec;
use core::cmp::Ordering;

/// Length up to which a slice is sorted by insertion, without an allocation.
const MAX_INSERTION_SORT: usize = 24;

/// Sorts in ascending order. This is slower than `slice::sort`, so use it for short slices or infrequent calls.
pub fn sort<T: Ord>(elements: &mut [T]) {
    sort_by(elements, &T::cmp);
}

/// As [`sort`], by a key.
pub fn sort_by_key<T, K: Ord>(elements: &mut [T], key: impl Fn(&T) -> K) {
    sort_by(elements, &|a, b| key(a).cmp(&key(b)));
}

#[inline(never)]
fn sort_by<T>(elements: &mut [T], compare: &dyn Fn(&T, &T) -> Ordering) {
    if elements.len() <= MAX_INSERTION_SORT || !cfg!(feature = "fast") {
        for mut at in 1..elements.len() {
            while at > 0 && compare(&elements[at - 1], &elements[at]).is_gt() {
                elements.swap(at - 1, at);
                at -= 1;
            }
        }
        return;
    }

    let mut sources = sorted_positions(elements.len(), &|a, b| compare(&elements[a], &elements[b]));
    // Follow each cycle of the permutation. A finished position points to itself.
    for start in 0..elements.len() {
        let mut at = start;
        loop {
            let source = core::mem::replace(&mut sources[at], at);
            if source == start {
                break;
            }
            elements.swap(at, source);
            at = source;
        }
    }
}

#[inline(never)]
fn sorted_positions(len: usize, compare: &dyn Fn(usize, usize) -> Ordering) -> Vec<usize> {
    let mut positions: Vec<usize> = (0..len).collect();
    positions.sort_by(|a, b| compare(*a, *b));
    positions
}
