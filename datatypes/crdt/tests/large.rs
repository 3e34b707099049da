//! Large sets and maps are indexed, and their copies share memory. These tests compare that path with the general one.

#![cfg(all(feature = "fast", feature = "values"))]

use std::cell::Cell;
use std::cmp::Ordering;
use std::collections::BTreeSet;

use gossip_crdt::internal::{
    CountsExt as _, DotAllocatorExt as _, IncrementalExt as _, KeyedExt as _, RetireExt as _, Retirement,
};
use gossip_crdt::{Change, Codec, Content, Context, DecodeError, Dot, DotAllocator, Keyed, Reader, Stamp, Value as _};
use proptest::prelude::*;

type Key = Keyed<u64, u64, u64>;

/// Returns a copy without an index, cached sums or shared memory, so that the next operation takes the general path.
fn general(key: &Key) -> Key {
    Key::from_bytes(&key.to_bytes()).expect("a key can be decoded")
}

fn edit(content: &mut Content<u64, u64>, pen: &mut DotAllocator<'_, u64>, what: u8, with: u64) {
    match what {
        0 => content.set().add(pen, with),
        1 => _ = content.set().remove(&with),
        2 => content.strict_set().add(pen, with),
        3 => _ = content.strict_set().remove(pen, with),
        4 => content.counter().add(pen, 1),
        5 => content.register().set(pen, Stamp::from_u64(with), with),
        6 => content.flag().disable(),
        7 => _ = content.map().remove(pen, &(with % 8)),
        8 if with == 0 => content.reset(pen),
        8 => content.retire(pen, &Retirement { is_gone: &|writer| *writer == with % 4, elapsed: 1, max_age: 100 }),
        9 => (0..100).for_each(|element| content.set().add(pen, with + element)),
        _ => content.map().update(pen, with % 8, |field, pen| edit(field, pen, what - 10, with / 2)),
    }
}

fn filled() -> Key {
    let mut key = Key::default();
    key.write(9, 0, |content, pen| {
        pen.allow_forgetting();
        (0..100).for_each(|element| content.set().add(pen, element));
        (0..50).for_each(|name| content.map().update(pen, name, |field, pen| field.counter().add(pen, 1)));
    });
    assert!(key.is_indexed());
    key
}

fn dots(key: &Key) -> BTreeSet<Dot<u64>> {
    key.dots().into_iter().collect()
}

/// Checks everything that the index and the cached sums say about the step from `before` to `key`.
fn check(before: &Key, key: &Key) {
    let scanned = general(key);
    assert_eq!(scanned, *key);
    assert_eq!((key.size(), key.dot_count()), (key.to_bytes().len(), key.dots().len()));
    let numbers = |content: &Content<u64, u64>| {
        let counts = (content.deleted_size(), content.deleted_counts().len(), content.started_totals());
        (counts, content.depth(), content.is_written(), format!("{:?}", content.census(&1)))
    };
    assert_eq!(numbers(key.content()), numbers(scanned.content()));
    assert_eq!(key.content().census(&1).compactable_bytes, key.content().compactable_bytes(&|_| true));

    for (one, other) in [(before, key), (key, before)] {
        let candidates = one.dots_beyond(other);
        let referenced = other.referenced_among(&candidates);
        let beyond: BTreeSet<_> = candidates.into_iter().filter(|dot| !referenced.contains(dot)).collect();
        assert_eq!(beyond, &dots(one) - &dots(other));
        let mut in_content = BTreeSet::from_iter(one.heads().iter().copied());
        one.content_beyond(other).dots(&mut |writer, counter| _ = in_content.insert(Dot::new(*writer, counter)));
        assert!(beyond.is_subset(&in_content));
    }

    let [mut fast, mut slow] = [key.clone(), scanned];
    fast.prune(|_| true);
    slow.prune(|_| true);
    assert_eq!(fast, slow);
}

/// Makes a write, and returns it as a change.
fn write(key: &mut Key, writer: u64, last: u64, what: u8, with: u64) -> Change<u64, u64> {
    let before = key.clone();
    let written = key.write(writer, last, |content, pen| {
        pen.allow_forgetting();
        edit(content, pen, what, with);
    });
    let head = Dot::new(writer, written.expect("counters are left").1);
    check(&before, key);

    let base = before.heads().iter().copied().collect();
    let removed = &dots(&before) - &dots(key);
    let [fast, slow] = [&*key, &general(key)].map(|key| Change::new(key, head, last + 1, &base, &removed));
    assert_eq!(fast, slow);
    fast.expect("it is the head")
}

fn receive(key: &mut Key, change: &Change<u64, u64>, whole: &Key) {
    let incoming = change.complete(key);
    assert_eq!(incoming, change.complete(&general(key)));
    let incoming = incoming.unwrap_or_else(|| whole.clone());
    let seen = |dots: &[Dot<u64>]| dots.iter().copied().filter(|dot| key.covers(dot)).collect::<Context<u64>>();

    let mut slow = general(key);
    let mut unshared = Key::default();
    unshared.join(&Context::new(), &incoming);
    slow.join(&seen(&incoming.dots()), &unshared);
    let mut slow = general(&slow);
    slow.drop_removed_totals();

    let mut fast = key.clone();
    fast.join(&seen(&incoming.dots_beyond(key)), &incoming);
    fast.drop_removed_totals();
    assert_eq!(fast, slow);
    check(key, &fast);
    *key = fast;
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: crate::sized(12, 400),
        rng_seed: proptest::test_runner::RngSeed::Fixed(1),
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    /// In each step, one replica writes, and then another one receives a recent write.
    #[test]
    fn indexed_keys_behave_like_scanned_ones(
        steps in prop::collection::vec((0..3_usize, 0..30_u8, 0..32_u64, 0..3_usize, 0..3_usize), 1..24),
    ) {
        let mut replicas = [filled(), filled(), filled()];
        let mut last_counters = [0; 3];
        let mut writes = Vec::new();
        for (from, what, with, to, age) in steps {
            let change = write(&mut replicas[from], from as u64, last_counters[from], what, with);
            last_counters[from] = change.counters().max().expect("it has a head");
            writes.push((change, replicas[from].clone()));

            let (change, whole) = &writes[writes.len().saturating_sub(1 + age)];
            receive(&mut replicas[to], change, whole);
        }
    }
}

thread_local! {
    static STEPS: Cell<usize> = const { Cell::new(0) };
}

/// A number that counts how often it is compared, cloned or encoded.
#[derive(Debug)]
struct Counted(u64);

fn step<T>(result: T) -> T {
    STEPS.set(STEPS.get() + 1);
    result
}

impl Clone for Counted {
    fn clone(&self) -> Self {
        step(Self(self.0))
    }
}

impl Ord for Counted {
    fn cmp(&self, other: &Self) -> Ordering {
        step(self.0.cmp(&other.0))
    }
}

impl PartialOrd for Counted {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Counted {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Counted {}

impl Codec for Counted {
    fn encode(&self, to: &mut dyn FnMut(&[u8])) {
        step(&self.0).encode(to);
    }

    fn decode(from: &mut Reader<'_>) -> Result<Self, DecodeError> {
        u64::decode(from).map(Self)
    }
}

#[test]
fn replacing_an_element_of_a_nested_set_takes_logarithmic_work_at_both_replicas() {
    let steps = |len: u64| {
        let mut before = Keyed::<u64, Counted, u64>::default();
        before.write(1, 0, |content, pen| {
            content.map().update(pen, Counted(0), |field, pen| (0..len).for_each(|n| field.set().add(pen, Counted(n))));
        });
        let (mut writer, mut receiver) = (before.clone(), before.clone());
        STEPS.set(0);
        writer.write(2, 0, |content, pen| {
            content.map().update(pen, Counted(0), |field, pen| {
                field.set().remove(&Counted(7));
                field.set().add(pen, Counted(len));
            });
        });
        let [base, removed] = [len, 8].map(|counter| BTreeSet::from([Dot::new(1, counter)]));
        let change = Change::new(&writer, Dot::new(2, 1), 1, &base, &removed).unwrap();
        receiver.join(&Context::new(), &change.complete(&receiver).unwrap());
        let steps = STEPS.get();
        assert_eq!(receiver, writer);
        steps
    };
    let (few, many) = (steps(1024), steps(16_384));
    assert!(many < 2 * few, "{few} steps among 1 024 elements, and {many} among 16 384");
}

#[test]
fn a_field_can_be_decoded_after_one_of_its_kinds_has_become_empty() {
    let mut key = Key::default();
    key.write(1, 0, |content, pen| {
        content.map().update(pen, 0, |field, pen| {
            field.counter().add(pen, 1);
            field.flag().disable();
        });
    });
    assert_eq!(Key::from_bytes(&key.to_bytes()), Ok(key));
}
