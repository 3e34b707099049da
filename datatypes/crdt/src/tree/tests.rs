use core::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::vec::Vec;

use proptest::prelude::*;

use super::*;

type Numbers = Tree<u16, u8, { FIRST_FREE_SLOT + 1 }>;
type Model = BTreeMap<u16, u8>;

const TOTAL: Measure<1> = Measure::sum(FIRST_FREE_SLOT);

fn assert_matches(tree: &Numbers, model: &Model, from: u16) {
    assert!(tree.iter().eq(model));
    assert!(tree.iter_from(|key| *key < from).eq(model.range(from..)));
    assert!(model.iter().all(|(key, value)| tree.get(key) == Some(value)));
    assert_eq!(tree.get(&from), model.get(&from));
    assert_eq!((tree.len(), tree.is_empty()), (model.len(), model.is_empty()));
    let total: usize = model.values().map(|value| usize::from(*value)).sum();
    assert_eq!(tree.measure(TOTAL, &|_, value| [usize::from(*value)]), [total]);
}

fn leaves(node: &Node<u16, u8, { FIRST_FREE_SLOT + 1 }>) -> usize {
    match &node.items {
        Items::Leaf(_) => 1,
        Items::Branch(children) => children.iter().map(|(_, child)| leaves(child)).sum(),
    }
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 24,
        rng_seed: proptest::test_runner::RngSeed::Fixed(1),
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    /// Each step writes or removes a run of keys, so that nodes at all levels are split and merged.
    #[test]
    fn a_tree_and_its_copies_behave_like_ordered_maps(
        filled in 0..900_u16,
        steps in prop::collection::vec((0..900_u16, 1..400_u16, 1..4_usize, any::<Option<u8>>()), 1..16),
    ) {
        let mut model: Model = (0..filled).map(|key| (key, 1)).collect();
        let mut tree = Numbers::from_sorted(model.clone().into_iter().collect());
        for (first, len, stride, value) in steps {
            let (old_tree, old_model) = (tree.clone(), model.clone());
            for key in (first..first + len).step_by(stride) {
                tree.set(&key, value);
                match value {
                    Some(value) => model.insert(key, value),
                    None => model.remove(&key),
                };
            }
            assert_matches(&tree, &model, first);
            assert_matches(&old_tree, &old_model, first);

            let keys: BTreeSet<&u16> = model.keys().chain(old_model.keys()).collect();
            let pairs = keys.into_iter().map(|key| (key, model.get(key), old_model.get(key)));
            let expected: Vec<_> = pairs.filter(|(_, new, old)| new != old).collect();
            prop_assert_eq!(tree.differences(&old_tree).collect::<Vec<_>>(), expected);
        }
    }
}

#[test]
fn only_the_modified_leaf_is_measured_again() {
    let measured = Cell::new(0);
    let count = |_: &u16, value: &u8| {
        measured.update(|count| count + 1);
        [usize::from(*value)]
    };
    let before = Numbers::from_sorted((0..10_000).map(|key| (key, 1)).collect());
    assert_eq!(before.measure(TOTAL, &count), [10_000]);

    let mut after = before.clone();
    after.insert(5000, 3);
    measured.set(0);
    assert_eq!((before.measure(TOTAL, &count), after.measure(TOTAL, &count)), ([10_000], [10_002]));
    assert_eq!(measured.get(), MAX_WIDTH);
}

#[test]
fn removals_leave_no_sparse_leaves_behind() {
    let mut tree = Numbers::from_sorted((0..4096).map(|key| (key, 1)).collect());
    (0..4096).filter(|key| key % 16 != 0).for_each(|key| _ = tree.remove(&key));
    assert!(leaves(tree.0.as_ref().unwrap()) <= tree.len() / 4);
}
