//! Model checks the compaction (*retirement*) of departed writers' counter totals, using the real implementation. In
//! every state, each replica's value must match the increments that it has seen.

#![cfg(feature = "values")]

use std::collections::HashSet;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use gossip_crdt::internal::{DotAllocatorExt as _, RetireExt as _, Retirement};
use gossip_crdt::{Causal, Codec as _, Content, DotAllocator, Value as _};
use proptest::prelude::*;

#[derive(Clone, Copy, Debug)]
enum Step {
    Add(usize),
    Reset(usize),
    /// Treats all other writers as departed, as in a partition.
    Retire(usize),
    Send(usize, usize),
    /// The replica continues under a new writer id. After `Send`, this models a cloned member.
    Restart(usize),
    /// The replicas below this index fully synchronise, and then the horizon (the age at which batches fold) elapses.
    Horizon(usize),
}

#[derive(Clone, Default)]
struct Replica {
    state: Causal<u64, Content<u64, u64>>,
    writer: u64,
    /// The revision of the ledger when the horizon last passed.
    old_revision: u64,
    /// The additions that it has heard of, and those of them that a reset has removed. Each is one bit.
    added: u64,
    removed: u64,
}

impl Replica {
    fn revision(&self) -> u64 {
        self.state.value().census(&self.writer).revision
    }

    fn receive(&mut self, other: &Self) {
        self.state.join(&other.state);
        self.added |= other.added;
        self.removed |= other.removed;
        if self.state.value().census(&self.writer).is_writer_retired {
            self.writer += 1;
        }
    }

    fn count(&self) -> i128 {
        self.state.value().clone().counter().get()
    }
}

/// Replica 1 writes as version 0.1.4 does, and the others as today's store does.
fn pen_of<'a, 'b>(replica: usize, pen: &'a mut DotAllocator<'b, u64>) -> &'a mut DotAllocator<'b, u64> {
    if replica != 1 {
        pen.allow_forgetting();
    }
    pen
}

#[derive(Clone)]
struct World(Vec<Replica>);

impl World {
    fn after(replicas: usize, steps: &[Step]) -> Self {
        let mut world =
            Self((0..replicas).map(|at| Replica { writer: 100 * at as u64, ..Replica::default() }).collect());
        steps.iter().for_each(|step| world.take(*step));
        world
    }

    fn take(&mut self, step: Step) {
        match step {
            Step::Add(at) => {
                let amount = 1 + self.0.iter().fold(0, |all, replica| all | replica.added);
                let replica = &mut self.0[at];
                replica
                    .state
                    .write(replica.writer, |content, pen| content.counter().add(pen_of(at, pen), amount as i64));
                replica.added |= amount;
            }
            Step::Reset(at) => {
                let replica = &mut self.0[at];
                replica.state.write(replica.writer, |content, pen| content.reset(pen_of(at, pen)));
                replica.removed = replica.added;
            }
            Step::Retire(at) => {
                let replica = &mut self.0[at];
                let me = replica.writer;
                let elapsed = u64::from(replica.revision() == replica.old_revision);
                let terms = Retirement { is_gone: &|writer| *writer != me, elapsed, max_age: 1 };
                replica.state.write(me, |content, pen| content.retire(pen, &terms));
            }
            Step::Send(from, to) => {
                let sender = self.0[from].clone();
                self.0[to].receive(&sender);
            }
            Step::Restart(at) => self.0[at].writer += 1,
            Step::Horizon(count) => {
                (1..count).for_each(|at| self.take(Step::Send(at, 0)));
                (1..count).for_each(|at| self.take(Step::Send(0, at)));
                self.0.iter_mut().for_each(|replica| replica.old_revision = replica.revision());
            }
        }
    }

    fn is_exact(&self) -> bool {
        self.0.iter().all(|replica| {
            let expected = replica.added & !replica.removed;
            replica.count() == expected.into() && replica.state.value().is_written() == (expected > 0)
        })
    }

    fn fingerprint(&self) -> u64 {
        let mut hasher = DefaultHasher::new();
        for replica in &self.0 {
            (replica.state.to_bytes(), replica.writer, replica.old_revision).hash(&mut hasher);
            (replica.added, replica.removed).hash(&mut hasher);
        }
        hasher.finish()
    }
}

fn all_steps(replicas: usize) -> Vec<Step> {
    let mut steps = vec![Step::Horizon(replicas)];
    for at in 0..replicas {
        steps.extend([Step::Add(at), Step::Reset(at), Step::Retire(at), Step::Restart(at)]);
        steps.extend((0..replicas).filter(|to| *to != at).map(|to| Step::Send(at, to)));
    }
    steps
}

/// Checks all states within `depth` steps.
fn explore(world: &World, depth: usize, path: &mut Vec<Step>, seen: &mut HashSet<(u64, usize)>) {
    if !seen.insert((world.fingerprint(), depth)) {
        return;
    }
    assert!(world.is_exact(), "{path:?}");
    for step in all_steps(world.0.len()).into_iter().filter(|_| depth > 0) {
        let mut next = world.clone();
        next.take(step);
        path.push(step);
        explore(&next, depth - 1, path, seen);
        path.pop();
    }
}

#[test]
fn a_counter_is_exact_after_all_short_histories() {
    let more = if std::env::var_os("GOSSIP_LONG").is_some() { 3 } else { 0 };
    let mut seen = HashSet::new();
    for (replicas, depth) in [(2, 4 + more), (3, 3 + more)] {
        let horizon = Step::Horizon(replicas);
        let start = [Step::Add(0), Step::Add(1), horizon, Step::Retire(0), horizon];
        for len in [0, 3, 5] {
            explore(&World::after(replicas, &start[..len]), depth, &mut start[..len].to_vec(), &mut seen);
        }
    }
    println!("{} states", seen.len());
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn a_counter_is_exact_after_long_histories(steps in prop::collection::vec(prop::sample::select(all_steps(3)), 60)) {
        let mut world = World::after(3, &[]);
        for step in steps {
            world.take(step);
            prop_assert!(world.is_exact());
        }
        let state = &world.0[0].state;
        prop_assert_eq!(&Causal::from_bytes(&state.to_bytes()).unwrap(), state);
    }
}

#[test]
fn a_reset_of_a_late_total_does_not_change_the_sum_of_a_batch() {
    use Step::{Add, Horizon, Reset, Retire};
    let late_total = [Add(2), Horizon(3), Add(2), Retire(1), Horizon(3)];
    let concurrent_folds = [Reset(0), Retire(1), Retire(0), Horizon(3)];
    assert!(World::after(3, &[&[Add(0)][..], &late_total, &concurrent_folds].concat()).is_exact());
}

/// Shows why the horizon is needed: there is no way to tell how much of a late total is already in a folded sum.
#[test]
fn a_total_that_arrives_after_the_horizon_counts_its_known_part_again() {
    use Step::{Add, Horizon, Retire, Send};
    let world = World::after(2, &[Add(1), Send(1, 0), Add(1), Retire(0), Horizon(1), Retire(0), Send(1, 0)]);
    assert_eq!(world.0[0].count(), 3 + 1);
}

#[test]
fn sketches_and_counters_in_maps_stop_growing() {
    let mut state = Causal::<u64, Content<u64, u64>>::new();
    for writer in 1..=1000 {
        state.write(writer, |content, pen| {
            content.map().update(pen, 1, |inner, pen| inner.counter().add(pen, -2));
            content.map().update(pen, 2, |inner, pen| inner.sketch().record(pen, writer % 3, 1));
            content.retire(pen, &Retirement { is_gone: &|other| *other != writer, elapsed: 1, max_age: 4 });
        });
    }
    let mut content = state.value().clone();
    assert!(content.size() < 500, "{}", content.size());
    assert_eq!(content.map().get(&1).unwrap().clone().counter().get(), -2000);
    let sketch = content.map().get(&2).unwrap().clone().sketch().clone();
    assert_eq!((sketch.count(), sketch.quantile(500_000)), (1000, Some(1)));
}

#[test]
fn a_restored_counter_does_not_count_its_original_ledger() {
    let world = World::after(2, &[Step::Add(1), Step::Add(1), Step::Send(1, 0), Step::Retire(0)]);
    let mut restored = Replica::default();
    restored.state.write(7, |content, pen| content.rewrite(pen, world.0[0].state.value()));
    for original in &world.0 {
        restored.receive(original);
        assert_eq!(restored.count(), 3);
    }
}
