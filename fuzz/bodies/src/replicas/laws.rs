//! The merge laws of a value with its causal context, and the laws of the operations that copy or clear a value.

use std::fmt::Debug;

use gossip_crdt::internal::{CountsExt as _, RegisterExt as _};
use gossip_crdt::{Causal, Codec, Context, Dot, MAX_DEPTH, Value as _};

use super::view::View;
use super::{Allocator, Any, REPLICAS, State};

/// A writer that no history uses.
const OUTSIDER: u64 = u64::MAX;

type Replica = Causal<u64, Any>;

impl State for Replica {
    fn content(&self) -> &Any {
        self.value()
    }

    fn write(&mut self, writer: u64, _: Option<u64>, change: &dyn Fn(&mut Any, &mut Allocator<'_>)) {
        Causal::write(self, writer, change).expect("counters are left");
    }

    fn receive(&mut self, other: &Self, may_forget: bool) {
        let before = self.clone();
        self.join(other);
        assert!(self.context().covers(before.context()) && self.context().covers(other.context()));
        // Counters that can be garbage collected must be replicated in full.
        if may_forget {
            return;
        }

        let delta = other.delta(before.context());
        check_encoding(&delta);
        assert_eq!(joined(&before, &delta), *self, "a delta has the effect of the whole state");
        delta.value().dots(&mut |writer, counter| {
            assert!(!before.context().contains(&Dot::new(*writer, counter)), "a delta repeats a known write");
        });
    }

    fn check(states: [&Self; REPLICAS]) {
        check_joins(states, joined, |left, right| left == right);
        for state in states {
            check_encoding(state);
            assert!(state.value().covered_by(state.context()));
            assert_eq!(state.value().covered_by(&Context::new()), state.value().is_empty());
        }

        // A delta may reach a replica for which it was not made.
        let [a, b, c] = states;
        let stray = joined(c, &a.delta(b.context()));
        assert_eq!(joined(&stray, a), joined(c, a), "a stray delta changes the result of a later join");
    }
}

fn joined(left: &Replica, right: &Replica) -> Replica {
    let mut joined = left.clone();
    joined.join(right);
    joined
}

/// Checks that `join` is commutative, associative and idempotent on these states.
pub(super) fn check_joins<S: Debug>([a, b, c]: [&S; REPLICAS], join: fn(&S, &S) -> S, is_equal: fn(&S, &S) -> bool) {
    let check = |left: &S, right: &S, law: &str| assert!(is_equal(left, right), "not {law}: {left:?}, {right:?}");
    let both = join(a, b);
    check(&both, &join(b, a), "commutative");
    check(&join(&both, c), &join(a, &join(b, c)), "associative");
    check(&join(a, a), a, "idempotent");
    check(&join(&both, b), &both, "idempotent");
}

pub(super) fn check_encoding<T: Codec + Debug + PartialEq>(value: &T) {
    let bytes = value.to_bytes();
    assert_eq!(value.size(), bytes.len());
    assert_eq!(T::from_bytes(&bytes).as_ref(), Ok(value), "decoding returns the encoded value");
    assert!(T::from_bytes(&bytes[..bytes.len() - 1]).is_err(), "a truncated value is accepted");
    assert!(T::from_bytes(&[&bytes[..], &[0]].concat()).is_err(), "a trailing byte is accepted");
}

/// Checks the operations that restore a backup, renew a value and clear an expired one.
pub(super) fn check_copies(content: &Any, other: &Any) {
    let copy = changed(content, |content, allocator| content.rewrite(allocator, other));
    assert_eq!(View::of(&copy).copied(), View::of(other).copied(), "a copy has another value");

    let renewed = changed(content, |content, allocator| content.register().renew(allocator));
    let values = |content: &Any| -> Vec<_> {
        content.siblings().iter().flat_map(|it| it.values()).map(|(_, stamp, value)| (stamp, *value)).collect()
    };
    assert_eq!(values(&renewed), values(content), "a renewal changes the register");
    assert!(renewed.siblings().iter().flat_map(|it| it.values()).all(|(dot, ..)| dot.writer == OUTSIDER));

    let expired = changed(content, |content, allocator| content.delete_expired(allocator, &|_| false));
    assert_eq!(View::of(&expired), View::default(), "an expired value is visible");
    assert_eq!(expired.is_empty(), expired.deleted_counts().is_empty(), "only counts leave a tombstone");

    if content.is_written() {
        check_depth(content);
    }
}

/// Nests a value in maps, until it is too deep to be decoded.
fn check_depth(content: &Any) {
    // The decoder also counts the fields that are only tombstones, so start from a copy, which has none.
    let mut nested = changed(&Any::default(), |copy, allocator| copy.rewrite(allocator, content));
    while !nested.is_empty() && !nested.is_too_deep() {
        let depth = nested.depth();
        assert!(depth < MAX_DEPTH || Any::from_bytes(&nested.to_bytes()).is_ok(), "the deepest value is rejected");

        let mut outer = Any::default();
        outer.map().update(&mut allocator(&mut Context::new()), 0, |field, _| *field = nested);
        assert_eq!(outer.depth(), depth + 1);
        nested = outer;
    }
    assert_eq!(Any::from_bytes(&nested.to_bytes()).is_err(), nested.is_too_deep());
}

fn changed(content: &Any, change: impl FnOnce(&mut Any, &mut Allocator<'_>)) -> Any {
    let mut content = content.clone();
    change(&mut content, &mut allocator(&mut Context::new()));
    content.tidy();
    content
}

fn allocator(context: &mut Context<u64>) -> Allocator<'_> {
    Allocator::new(OUTSIDER, context).expect("counters are left")
}
