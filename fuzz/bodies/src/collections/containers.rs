//! The containers that replace those of `alloc` on small devices, and the shared sort.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::{Bound, Range, RangeBounds as _};

use gossip_collections::{map, queue, set, small, sort, sort_by_key, table};

use crate::input::Input;

/// Returns one of few keys, so that operations refer to the same ones.
fn key(input: &mut Input<'_>) -> u8 {
    input.byte() % 16
}

/// Returns any bounds, which may be reversed.
fn bounds(input: &mut Input<'_>) -> (Bound<u8>, Bound<u8>) {
    let mut bound = || {
        let key = key(input);
        [Bound::Included(key), Bound::Excluded(key), Bound::Unbounded][input.below(3)]
    };
    (bound(), bound())
}

/// Returns a valid range of positions in a list.
fn positions(len: usize, input: &mut Input<'_>) -> Range<usize> {
    let start = input.below(len + 1);
    start..start + input.below(len - start + 1)
}

pub(super) fn map(input: &mut Input<'_>) {
    let mut map = map::BTreeMap::<u8, u8>::new();
    let mut model = BTreeMap::new();
    while !input.is_empty() {
        let key = key(input);
        let value = input.byte();
        match input.below(8) {
            0 | 1 => assert_eq!(map.insert(key, value), model.insert(key, value)),
            2 => assert_eq!(map.remove(&key), model.remove(&key)),
            3 => assert_eq!(
                map.entry(key).and_modify(|old| *old ^= value).or_insert(value),
                model.entry(key).and_modify(|old| *old ^= value).or_insert(value)
            ),
            4 => assert_eq!(map.entry(key).or_default(), model.entry(key).or_default()),
            5 => {
                map.retain(|key, _| value >> (key % 8) & 1 == 1);
                model.retain(|key, _| value >> (key % 8) & 1 == 1);
            }
            6 => {
                let entries = input.bytes(8).iter().map(|byte| (byte % 16, *byte));
                map.extend(entries.clone());
                model.extend(entries);
            }
            _ => {
                let bounds = bounds(input);
                assert!(map.range(bounds).eq(model.iter().filter(|(key, _)| bounds.contains(*key))));
            }
        }

        assert!(map.iter().eq(&model) && map.iter().rev().eq(model.iter().rev()));
        assert!(map.keys().eq(model.keys()) && map.values().eq(model.values()));
        assert!(map.iter_mut().eq(model.iter_mut()) && map.values_mut().eq(model.values_mut()));
        assert_eq!((map.len(), map.is_empty()), (model.len(), model.is_empty()));
        assert_eq!((map.get(&key), map.contains_key(&key)), (model.get(&key), model.contains_key(&key)));
        assert_eq!(map.get_mut(&key), model.get_mut(&key));
        assert_eq!((map.first_key_value(), map.last_key_value()), (model.first_key_value(), model.last_key_value()));
    }
    assert!(map.into_values().eq(model.into_values()));
}

pub(super) fn set(input: &mut Input<'_>) {
    let first = input.bytes(8).iter().map(|byte| byte % 16);
    let mut set: set::BTreeSet<u8> = first.clone().collect();
    let mut model: BTreeSet<u8> = first.collect();
    while !input.is_empty() {
        let key = key(input);
        match input.below(3) {
            0 => assert_eq!(set.insert(key), model.insert(key)),
            1 => assert_eq!(set.remove(&key), model.remove(&key)),
            _ => {
                let bounds = bounds(input);
                assert!(set.range(bounds).eq(model.iter().filter(|key| bounds.contains(*key))));
            }
        }

        assert!(set.iter().eq(&model));
        assert_eq!((set.len(), set.is_empty()), (model.len(), model.is_empty()));
        assert_eq!((set.first(), set.contains(&key)), (model.first(), model.contains(&key)));
    }
}

pub(super) fn queue(input: &mut Input<'_>) {
    let mut queue = queue::VecDeque::<u8>::new();
    let mut model = VecDeque::new();
    while !input.is_empty() {
        let value = input.byte();
        let range = positions(model.len(), input);
        match input.below(9) {
            0 => {
                queue.push_back(value);
                model.push_back(value);
            }
            1 => {
                queue.push_front(value);
                model.push_front(value);
            }
            2 => assert_eq!(queue.pop_front(), model.pop_front()),
            3 => assert_eq!(queue.pop_back(), model.pop_back()),
            4 => assert_eq!(queue.remove(range.start), model.remove(range.start)),
            5 => assert!(queue.drain(range.clone()).eq(model.drain(range))),
            6 => {
                queue.truncate(range.start);
                model.truncate(range.start);
            }
            7 => {
                queue.retain(|element| *element < value);
                model.retain(|element| *element < value);
            }
            _ => {
                assert!(queue.range(range.clone()).eq(model.range(range)));
                let more = input.bytes(8);
                queue.append(&mut more.iter().copied().collect());
                model.extend(more);
            }
        }

        assert!(queue.iter().eq(&model));
        assert_eq!((queue.front(), queue.back()), (model.front(), model.back()));
        assert_eq!(queue.front_mut(), model.front_mut());
        assert_eq!(queue.back_mut(), model.back_mut());
    }
}

pub(super) fn vector(input: &mut Input<'_>) {
    let mut model = input.bytes(8).to_vec();
    let mut vector = small::SmallVec::<u8, 1>::from(model.as_slice());
    while !input.is_empty() {
        let value = key(input);
        let range = positions(model.len(), input);
        let at = range.start;
        match input.below(9) {
            0 => {
                vector.insert(at, value);
                model.insert(at, value);
            }
            1 => assert_eq!(vector.pop(), model.pop()),
            2 if at < model.len() => assert_eq!(vector.remove(at), model.remove(at)),
            3 if at < model.len() => assert_eq!(vector.swap_remove(at), model.swap_remove(at)),
            4 => assert!(vector.drain(range.clone()).eq(model.drain(range))),
            5 => {
                vector.retain(|element| *element != value);
                model.retain(|element| *element != value);
            }
            6 => {
                vector.dedup();
                model.dedup();
            }
            7 => {
                vector.truncate(range.end);
                model.truncate(range.end);
                vector.resize(at + 2, value);
                model.resize(at + 2, value);
            }
            _ => {
                vector.push(value);
                model.push(value);
            }
        }
        assert_eq!((vector.as_slice(), vector.len(), vector.is_empty()), (&model[..], model.len(), model.is_empty()));
    }
}

pub(super) fn table(input: &mut Input<'_>) {
    let hash = |key: &u8| u64::from(key % 4);
    let mut table = table::HashTable::<u8>::new();
    let mut model = BTreeSet::new();
    while !input.is_empty() {
        let key = key(input);
        if input.flag() {
            let removed = table.find_entry(hash(&key), |it| *it == key).ok().map(|entry| entry.remove().0);
            assert_eq!(removed, model.take(&key));
        } else if model.insert(key) {
            table.insert_unique(hash(&key), key, hash);
        }

        assert_eq!((table.len(), table.is_empty()), (model.len(), model.is_empty()));
        for key in 0..16 {
            assert_eq!(table.find(hash(&key), |it| *it == key), model.get(&key));
            assert_eq!(table.find_mut(hash(&key), |it| *it == key).is_some(), model.contains(&key));
            assert_eq!(table.iter_hash(hash(&key)).any(|it| *it == key), model.contains(&key));
        }
    }
}

/// The positions show whether equal elements keep their order.
pub(super) fn sorting(input: &mut Input<'_>) {
    let elements: Vec<(u8, usize)> = input.rest().iter().map(|byte| byte % 32).zip(0..).collect();
    let mut expected = elements.clone();
    expected.sort_unstable();

    let mut by_key = elements.clone();
    sort_by_key(&mut by_key, |(key, _)| *key);
    assert_eq!(by_key, expected);

    let mut whole = elements;
    sort(&mut whole);
    assert_eq!(whole, expected);
}
