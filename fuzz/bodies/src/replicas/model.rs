//! The specification of all CRDTs: an operation removes the writes in its scope that its replica has seen, and the value
//! follows from the writes that remain. It needs neither dots nor running totals.

use gossip_crdt::{Stamp, Value as _};

use super::{Allocator, Any};
use crate::input::Input;

/// The number of elements of a set, and of fields of a map.
pub(super) const NAMES: u64 = 3;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Action {
    Set { stamp: u64, value: u64 },
    Count(i128),
    Record { number: u64, times: u64 },
    Element { element: u64, is_added: bool },
    StrictElement { element: u64, is_added: bool },
    Flag(bool),
    StrictFlag(bool),
    Max(i64),
    Min(i64),
    Reset,
}

/// An action on a value, or on one of its nested fields.
#[derive(Clone, Debug)]
pub(super) struct Operation {
    pub(super) path: Vec<u64>,
    pub(super) action: Action,
}

#[derive(Clone, Debug)]
pub(super) struct Write {
    pub(super) writer: u64,
    pub(super) operation: Operation,
}

/// What a replica knows. Each bit stands for the write at that position of the history.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Knowledge {
    seen: u64,
    removed: u64,
}

impl Action {
    fn choose(input: &mut Input<'_>) -> Self {
        let name = |input: &mut Input<'_>| u64::from(input.byte()) % NAMES;
        match input.below(12) {
            0 => Self::Set { stamp: input.number(), value: input.number() },
            1 => Self::Count((input.number() as i64).into()),
            2 => Self::Count([i64::MIN, -1, 1, i64::MAX][input.below(4)].into()),
            3 => Self::Record { number: input.number(), times: input.number() % (1 << 40) },
            4 => Self::Element { element: name(input), is_added: input.flag() },
            5 => Self::StrictElement { element: name(input), is_added: input.flag() },
            6 => Self::Flag(input.flag()),
            7 => Self::StrictFlag(input.flag()),
            8 => Self::Max(input.number() as i64),
            9 => Self::Min(input.number() as i64),
            _ => Self::Reset,
        }
    }

    fn apply(self, content: &mut Any, allocator: &mut Allocator<'_>) {
        match self {
            Self::Set { stamp, value } => content.register().set(allocator, Stamp::from_u64(stamp), value),
            Self::Count(amount) => content.counter().add(allocator, amount as i64),
            Self::Record { number, times } => content.sketch().record(allocator, number, times),
            Self::Element { element, is_added: true } => content.set().add(allocator, element),
            Self::Element { element, is_added: false } => {
                let set = content.set();
                assert_eq!(set.contains(&element), set.remove(&element), "`remove` tells whether it was present");
            }
            Self::StrictElement { element, is_added: true } => content.strict_set().add(allocator, element),
            Self::StrictElement { element, is_added: false } => {
                let set = content.strict_set();
                assert_eq!(set.contains(&element), set.remove(allocator, element), "`remove` tells that it was there");
            }
            Self::Flag(true) => content.flag().enable(allocator),
            Self::Flag(false) => content.flag().disable(),
            Self::StrictFlag(true) => content.strict_flag().enable(),
            Self::StrictFlag(false) => content.strict_flag().disable(allocator),
            Self::Max(number) => {
                let max = content.max();
                assert_eq!(max.get().is_none_or(|best| number > *best), max.set(allocator, number));
            }
            Self::Min(number) => {
                let min = content.min();
                assert_eq!(min.get().is_none_or(|best| number < *best), min.set(allocator, number));
            }
            Self::Reset => content.reset(allocator),
        }
    }

    /// Whether the action replaces an earlier one on the same value.
    fn replaces(self, earlier: Self) -> bool {
        match (self, earlier) {
            (Self::Count(_) | Self::Record { .. }, _) => false,
            (Self::Element { element, .. }, Self::Element { element: other, .. })
            | (Self::StrictElement { element, .. }, Self::StrictElement { element: other, .. }) => element == other,
            _ => std::mem::discriminant(&self) == std::mem::discriminant(&earlier),
        }
    }

    /// Whether the action leaves nothing that could win against a concurrent write.
    fn only_removes(self) -> bool {
        matches!(self, Self::Element { is_added: false, .. } | Self::Flag(false) | Self::StrictFlag(true) | Self::Reset)
    }
}

impl Operation {
    pub(super) fn choose(input: &mut Input<'_>) -> Self {
        let paths: [&[u64]; 8] = [&[], &[], &[], &[0], &[0], &[1], &[0, 0], &[0, 2]];
        Self { path: paths[input.below(paths.len())].to_vec(), action: Action::choose(input) }
    }

    pub(super) fn apply(&self, content: &mut Any, allocator: &mut Allocator<'_>) {
        apply_at(&self.path, self.action, content, allocator);
    }

    fn replaces(&self, earlier: &Self) -> bool {
        match self.action {
            Action::Reset => earlier.path.starts_with(&self.path),
            action => earlier.path == self.path && action.replaces(earlier.action),
        }
    }
}

fn apply_at(path: &[u64], action: Action, content: &mut Any, allocator: &mut Allocator<'_>) {
    match path {
        [] => action.apply(content, allocator),
        [field] if action == Action::Reset => {
            let map = content.map();
            assert_eq!(map.get(field).is_some(), map.remove(allocator, field), "`remove` tells whether it existed");
        }
        [field, rest @ ..] => {
            content.map().update(allocator, *field, |inner, allocator| apply_at(rest, action, inner, allocator));
        }
    }
}

impl Knowledge {
    pub(super) fn join(&mut self, other: Self) {
        self.seen |= other.seen;
        self.removed |= other.removed;
    }

    /// Returns the writes that were seen and not removed, oldest first.
    pub(super) fn live(self, writes: &[Write]) -> impl Iterator<Item = &Write> {
        let live = self.seen & !self.removed;
        writes.iter().enumerate().filter(move |(at, _)| live >> at & 1 == 1).map(|(_, write)| write)
    }

    /// Appends a local operation to the history, unless it has no effect.
    pub(super) fn record(&mut self, writes: &mut Vec<Write>, writer: u64, mut operation: Operation) {
        let Some(action) = self.effect(writes, writer, &operation) else { return };
        operation.action = action;

        for (at, earlier) in writes.iter().enumerate() {
            if operation.replaces(&earlier.operation) {
                self.removed |= self.seen & 1 << at;
            }
        }
        if !action.only_removes() {
            self.seen |= 1 << writes.len();
            writes.push(Write { writer, operation });
        }
    }

    /// Returns what an operation does, given the current value.
    fn effect(self, writes: &[Write], writer: u64, operation: &Operation) -> Option<Action> {
        let mut live = self.live(writes).filter(|write| write.operation.path == operation.path);
        match operation.action {
            Action::Record { times: 0, .. } => None,
            Action::Max(new) if live.any(|it| matches!(it.operation.action, Action::Max(old) if old >= new)) => None,
            Action::Min(new) if live.any(|it| matches!(it.operation.action, Action::Min(old) if old <= new)) => None,
            // The sums of a writer's increments and of its decrements saturate separately.
            Action::Count(amount) => {
                let counted = live.filter(|write| write.writer == writer).map(|write| match write.operation.action {
                    Action::Count(earlier) if earlier.signum() == amount.signum() => earlier.abs(),
                    _ => 0,
                });
                let room = i128::from(u64::MAX) - counted.sum::<i128>();
                Some(Action::Count(amount.clamp(-room, room)))
            }
            action => Some(action),
        }
    }
}
