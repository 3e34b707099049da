//! Fuzz target for set reconciliation: comparisons over a network that loses messages, and messages from a hostile peer.

mod compare;
mod hostile;
mod large;

use std::collections::{BTreeMap, BTreeSet};

use gossip_reconcile::{HashKey, Index};

use self::compare::{DATAGRAM, Differences};
use crate::input::Input;

const SECRET: [u8; 16] = [7; 16];

type Set = BTreeMap<Vec<u8>, u8>;

/// Takes two sets from the input. Then it either gives one side hostile messages, or compares the sets while some
/// messages are lost or late.
///
/// # Panics
/// If a comparison does not find the exact difference, if an index differs from its set, if a session exceeds its
/// memory bound, or if a message is not decoded as it was encoded.
pub fn reconcile(bytes: &[u8]) {
    let mut input = Input::new(bytes);
    if input.escape() {
        return large::run(&mut input);
    }

    let [a, b] = sets(&mut input);
    let [left, right] = [&a, &b].map(|set| {
        let mut index = Index::with_cells(HashKey::new(SECRET), 64);
        set.iter().for_each(|(key, version)| _ = index.insert(key.clone(), &[*version]));
        index
    });
    if input.escape() {
        hostile::forge(&mut input, &left, &right);
    } else if input.flag() {
        hostile::noise(&mut input, &left);
    } else {
        let expected = Differences { ours: missing(&a, &b), theirs: missing(&b, &a) };
        compare::check(input.rest(), [&left, &right], DATAGRAM, &expected);
    }
}

/// Returns two sets with up to 255 common keys, which share a prefix, and with changes on either side.
fn sets(input: &mut Input<'_>) -> [Set; 2] {
    let start = input.bytes(150);
    let common = input.byte();
    let key = |number: u8| [start, &[number.wrapping_mul(77), number]].concat();
    let mut sides = [(); 2].map(|()| (0..common).map(|number| (key(number), 0)).collect::<Set>());
    for _ in 0..input.below(64) {
        let side = &mut sides[input.below(2)];
        let number = input.byte();
        match input.below(3) {
            0 => _ = side.remove(&key(number)),
            1 => _ = side.insert(input.bytes(20).to_vec(), number),
            _ => _ = side.insert(key(number), input.byte()),
        }
    }
    sides
}

fn missing<'a>(from: &'a Set, at: &Set) -> BTreeSet<&'a [u8]> {
    from.iter().filter(|(key, version)| at.get(*key) != Some(*version)).map(|(key, _)| &key[..]).collect()
}
