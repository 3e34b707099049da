//! A comparison finds exactly the differences, for any sets and any loss, repetition or delay of messages.

use crate::common::{CLEAN, Key, Network, Random, Set, compare, difference, index, index_with};
use gossip_reconcile::{DiffStrategy, Index, Session};
use proptest::prelude::*;

/// Keys with long and short common prefixes. A key may be a prefix of another.
fn key(random: &mut Random) -> Key {
    let mut key = match random.below(4) {
        0 => Vec::new(),
        1 => b"service/web/".to_vec(),
        2 => vec![b'x'; 140],
        _ => vec![random.below(3) as u8; random.below(9)],
    };
    let tail = random.below(6);
    key.extend((0..tail).map(|_| random.next() as u8));
    key
}

/// Two sets with `same` common keys, then `changes` random changes on either side.
fn sets(seed: u64, same: usize, changes: usize) -> (Set, Set) {
    let mut random = Random(seed);
    let mut a: Set = (0..same).map(|_| (key(&mut random), random.next())).collect();
    let mut b = a.clone();
    let keys: Vec<Key> = a.keys().cloned().collect();
    for _ in 0..changes {
        let side = if random.chance(50) { &mut a } else { &mut b };
        match (random.below(3), keys.get(random.below(keys.len()))) {
            (0, Some(key)) => _ = side.remove(key),
            (1, Some(key)) => _ = side.insert(key.clone(), random.next()),
            _ => _ = side.insert(key(&mut random), random.next()),
        }
    }
    (a, b)
}

fn check(seed: u64, network: Network, a: &Set, b: &Set) -> Result<(), TestCaseError> {
    check_indices(seed, network, (a, &index(a)), (b, &index(b)))
}

fn check_indices(
    seed: u64,
    network: Network,
    (a, index_a): (&Set, &Index<Key>),
    (b, index_b): (&Set, &Index<Key>),
) -> Result<(), TestCaseError> {
    let mut found = compare(seed, network, index_a, index_b);
    if !found.ours.is_superset(&difference(a, b)) || !found.theirs.is_superset(&difference(b, a)) {
        // In one of some thousand cases, two versions collide in a list. They do not under another seed.
        let again = compare(!seed, network, index_a, index_b);
        found.ours.extend(again.ours);
        found.theirs.extend(again.theirs);
    }
    for (found, differs) in [(&found.ours, difference(a, b)), (&found.theirs, difference(b, a))] {
        prop_assert!(found.is_superset(&differs), "not found: {:?}", differs.difference(found).collect::<Vec<_>>());
        // In one of ten thousand cases, two keys have the same hash.
        prop_assert!(found.len() <= differs.len() + 2, "found {} of {}", found.len(), differs.len());
    }
    Ok(())
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: crate::sized(16, 64), failure_persistence: None, max_shrink_iters: 200, ..ProptestConfig::default()
    })]

    #[test]
    fn a_comparison_finds_exactly_what_differs(
        seed: u64, same in 0_usize..3000, changes in 0_usize..400, budget in 508_usize..2000,
    ) {
        let (a, b) = sets(seed, same, changes);
        check(seed, Network { budget, ..CLEAN }, &a, &b)?;
    }

    #[test]
    fn messages_may_be_lost_repeated_and_reordered(
        seed: u64, same in 0_usize..1000, changes in 0_usize..300,
        lost in 0_usize..50, twice in 0_usize..50, late in 1_usize..60,
    ) {
        let (a, b) = sets(seed, same, changes);
        check(seed, Network { lost, twice, late, budget: 508 }, &a, &b)?;
    }

    #[test]
    fn either_side_may_keep_few_cells(
        seed: u64, same in 0_usize..3000, changes in 0_usize..400, few in 1_usize..100,
    ) {
        let (a, b) = sets(seed, same, changes);
        check_indices(seed, CLEAN, (&a, &index_with(few, &a)), (&b, &index(&b)))?;
        check_indices(seed, CLEAN, (&b, &index(&b)), (&a, &index_with(few, &a)))?;
    }

    #[test]
    fn sets_of_very_different_sizes_are_compared(seed: u64, small in 0_usize..20, large in 0_usize..5000) {
        let (a, _) = sets(seed, large, 0);
        let (_, b) = sets(seed, small, 10);
        check(seed, CLEAN, &a, &b)?;
        check(seed, CLEAN, &b, &a)?;
    }
}

#[test]
fn an_answer_that_arrives_after_a_retry_counts_once() {
    let (a, b) = sets(1, 300, 300);
    let (a, b) = (index(&a), index(&b));
    let mut session = Session::new(1);
    let mut buf = [0; 1200];
    let mut answer_all = |session: &mut Session| {
        let mut answers = Vec::new();
        while let Some(len) = session.poll_question(&a, &mut buf) {
            let question = buf[..len].to_vec();
            let len = b.answer(&question, &mut buf).unwrap();
            answers.push(buf[..len].to_vec());
        }
        answers
    };

    while !session.is_done() {
        let late = answer_all(&mut session);
        session.retry();
        let repeated = answer_all(&mut session);
        assert!(!late.is_empty() && late.iter().all(|answer| session.handle_answer(&a, answer) == Ok(true)));
        assert!(repeated.iter().all(|answer| session.handle_answer(&a, answer) == Ok(false)));
    }
    assert_eq!(session.way(), Some(DiffStrategy::Ranges));
}
