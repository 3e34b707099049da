//! Fuzz target for the CRDTs: three replicas write and exchange their states, and are compared with a model.

mod causality;
mod keyed;
mod laws;
mod model;
mod view;

use gossip_crdt::internal::{DotAllocatorExt as _, RetireExt as _, Retirement};
use gossip_crdt::{Causal, Content, DotAllocator};

use self::keyed::Key;
use self::model::{Knowledge, Operation, Write};
use self::view::View;
use crate::input::Input;

const REPLICAS: usize = 3;
/// Maximum number of steps. The model has one bit for each write.
const STEPS: usize = u64::BITS as usize;

type Any = Content<u64, u64>;
type Allocator<'a> = DotAllocator<'a, u64>;

/// Reads and changes a value that no history may have produced. Only the contracts of the calls are checked.
pub(crate) fn exercise(mut replica: Causal<u64, Any>, input: &mut Input<'_>) {
    let operation = Operation::choose(input);
    View::of(replica.value());
    replica.write(7, |content, allocator| operation.apply(content, allocator));
    View::of(replica.value());
}

/// A container that replicates a value.
trait State: Clone + Default {
    fn content(&self) -> &Any;

    /// Makes one write. `expires` is its expiry time, if the container has one.
    fn write(&mut self, writer: u64, expires: Option<u64>, change: &dyn Fn(&mut Any, &mut Allocator<'_>));

    /// Joins another state, and checks that the container's other ways to replicate it have the same effect.
    fn receive(&mut self, other: &Self, may_forget: bool);

    /// Discards the history that is unnecessary once all replicas are equal.
    fn prune(&mut self) {}

    /// Checks the laws of the container.
    fn check(states: [&Self; REPLICAS]);
}

#[derive(Clone, Default)]
struct Replica<S> {
    state: S,
    known: Knowledge,
    writer: u64,
    /// The revision of the ledgers when all replicas were last equal.
    settled_revision: u64,
}

struct History<S> {
    replicas: [Replica<S>; REPLICAS],
    writes: Vec<Write>,
    /// Earlier states, which may arrive at any replica, in any order, any number of times.
    delayed: Vec<Replica<S>>,
    /// One bit for each replica that writes counters and sketches so that they can be garbage collected.
    forgetting: u8,
}

/// Takes the input as a history of a value or of a key, or as operations on a causal context or a clock.
///
/// # Panics
/// If a replica shows another value than the model, or if a join is not commutative, associative and idempotent.
pub fn replicas(bytes: &[u8]) {
    let mut input = Input::new(bytes);
    match input.below(8) {
        0..3 => History::<Causal<u64, Any>>::run(&mut input),
        3..6 => History::<Key>::run(&mut input),
        6 => causality::contexts(&mut input),
        _ => causality::clock(&mut input),
    }
}

impl<S: State> History<S> {
    fn run(input: &mut Input<'_>) {
        // The ids are far apart, because each restart takes the next one.
        let replicas = [0, 1000, 2000].map(|writer| Replica { writer, ..Replica::default() });
        let mut history = Self { replicas, writes: Vec::new(), delayed: Vec::new(), forgetting: input.byte() % 8 };
        for _ in 0..STEPS {
            if input.is_empty() {
                break;
            }
            history.step(input);
        }

        let states = history.replicas.each_ref().map(|replica| &replica.state);
        S::check(states);
        laws::check_copies(states[0].content(), states[1].content());
        history.settle();
    }

    fn step(&mut self, input: &mut Input<'_>) {
        let choice = input.below(REPLICAS * 16);
        let at = choice % REPLICAS;
        match choice / REPLICAS {
            0..8 => self.write(at, input),
            8 | 9 => self.receive(at, &self.replicas[(at + 1) % REPLICAS].clone()),
            10 => self.receive(at, &self.replicas[(at + 2) % REPLICAS].clone()),
            11 => self.delayed.push(self.replicas[at].clone()),
            12 => {
                if let Some(earlier) = input.pick(&self.delayed).cloned() {
                    self.receive(at, &earlier);
                }
            }
            13 => self.retire(at, input.byte()),
            14 => self.replicas[at].writer += 1,
            _ => self.settle(),
        }
    }

    fn write(&mut self, at: usize, input: &mut Input<'_>) {
        let operation = Operation::choose(input);
        let expires = [None, Some(1), Some(2), Some(3)][input.below(4)];
        let may_forget = self.forgetting >> at & 1 == 1;
        let replica = &mut self.replicas[at];

        replica.state.write(replica.writer, expires, &|content, allocator| {
            if may_forget {
                allocator.allow_forgetting();
            }
            operation.apply(content, allocator);
        });
        replica.known.record(&mut self.writes, replica.writer, operation);
        self.check(at);
    }

    fn receive(&mut self, at: usize, other: &Replica<S>) {
        let replica = &mut self.replicas[at];
        replica.state.receive(&other.state, self.forgetting != 0);
        replica.known.join(other.known);
        // A retired writer must continue under a new id.
        if replica.state.content().census(&replica.writer).is_writer_retired {
            replica.writer += 1;
        }
        self.check(at);
    }

    /// Moves the totals of some other writers into ledgers, whether they are running or not.
    fn retire(&mut self, at: usize, spared: u8) {
        let replica = &mut self.replicas[at];
        let me = replica.writer;
        let is_gone = |writer: &u64| *writer != me && spared >> (writer % 7) & 1 == 0;
        // A batch may be folded only after all replicas have seen the writes that were concurrent with it.
        let elapsed = u64::from(replica.revision() == replica.settled_revision);
        let terms = Retirement { is_gone: &is_gone, elapsed, max_age: 1 };

        replica.state.write(me, None, &|content, allocator| content.retire(allocator, &terms));
        self.check(at);
    }

    /// Lets every write reach every replica.
    fn settle(&mut self) {
        for (from, to) in [(1, 0), (2, 0), (0, 1), (0, 2)] {
            self.receive(to, &self.replicas[from].clone());
        }
        let [first, others @ ..] = &self.replicas;
        assert!(others.iter().all(|other| other.state.content() == first.state.content()), "the replicas diverge");

        for replica in &mut self.replicas {
            replica.settled_revision = replica.revision();
            replica.state.prune();
        }
    }

    fn check(&self, at: usize) {
        let Replica { state, known, .. } = &self.replicas[at];
        let live: Vec<&Write> = known.live(&self.writes).collect();
        assert_eq!(View::of(state.content()), View::expected(&live, 0), "replica {at} differs from the model");
    }
}

impl<S: State> Replica<S> {
    fn revision(&self) -> u64 {
        self.state.content().census(&self.writer).revision
    }
}
