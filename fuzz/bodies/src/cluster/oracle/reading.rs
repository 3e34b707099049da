//! The changes that an application can make to a key, and a model of their result.

use std::collections::{BTreeMap, BTreeSet};

use gossip_core::kv::{Blob, Content, Kv, Scope, Typed, VersionAllocator};

use crate::cluster::payload::Payload;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::cluster) enum Change {
    Set(Payload),
    Delete,
    Count(i64),
    Sample(i64),
    Add(i64),
    Remove(i64),
    /// Increments the counter in a map's field.
    CountField(i64),
    RemoveField(i64),
    Max(i64),
}

fn element(number: i64) -> Blob {
    Blob::from(&number.to_be_bytes()[..])
}

fn number(element: &Blob) -> i64 {
    i64::from_be_bytes((**element).try_into().expect("an element that was written"))
}

impl Change {
    /// Applies a change other than `Set` and `Delete`, which have their own calls.
    pub(in crate::cluster) fn update(self, content: &mut Content, pen: &mut VersionAllocator<'_>) {
        match self {
            Self::Set(_) | Self::Delete => unreachable!("{self:?} is no update"),
            Self::Count(amount) => content.counter().add(pen, amount),
            Self::Sample(sample) => content.sketch().record(pen, sample as u64, 1),
            Self::Add(number) => content.set().add(pen, element(number)),
            Self::Remove(number) => _ = content.set().remove(&element(number)),
            Self::CountField(name) => {
                content.map().update(pen, element(name), |field, pen| field.counter().add(pen, 1));
            }
            Self::RemoveField(name) => _ = content.map().remove(pen, &element(name)),
            Self::Max(number) => _ = content.max().set(pen, number),
        }
    }

    /// Whether this change undoes an earlier one that its writer has seen.
    pub(super) fn replaces(self, earlier: Self) -> bool {
        match (self, earlier) {
            (Self::Set(_) | Self::Delete, _) => true,
            (Self::Add(new) | Self::Remove(new), Self::Add(old)) => new == old,
            (Self::RemoveField(new), Self::CountField(old)) => new == old,
            (Self::Max(new), Self::Max(old)) => new > old,
            _ => false,
        }
    }

    pub(super) fn is_count(self) -> bool {
        matches!(self, Self::Count(_) | Self::Sample(_) | Self::CountField(_))
    }

    pub(super) fn is_removal(self) -> bool {
        matches!(self, Self::Delete | Self::Remove(_) | Self::RemoveField(_))
    }
}

/// What a reader sees of a key. An absent key has the default reading.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Reading {
    pub(super) values: BTreeSet<Payload>,
    elements: BTreeSet<i64>,
    max: Option<i64>,
    pub(super) counts: Counts,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Counts {
    total: i128,
    samples: u128,
    fields: BTreeMap<i64, i128>,
}

impl Reading {
    pub(super) fn read(kv: &Kv<'_>, scope: Scope, key: &[u8]) -> Self {
        kv.key(scope, key).map(|stored| stored.with_content(Self::of)).unwrap_or_default()
    }

    fn of(content: &Content) -> Self {
        let mut reading = Self::default();
        for typed in content.kinds() {
            match typed {
                Typed::Register(register) => {
                    reading.values = register.values().map(|(_, _, value)| Payload::identify(value)).collect();
                }
                Typed::Set(set) => reading.elements = set.iter().map(number).collect(),
                Typed::Max(max) => reading.max = max.get().copied(),
                Typed::Counter(counter) => reading.counts.total = counter.get(),
                Typed::Sketch(sketch) => reading.counts.samples = sketch.count(),
                Typed::Map(map) => {
                    let fields = map.iter().map(|(name, field)| (number(name), Self::of(field).counts.total));
                    reading.counts.fields = fields.filter(|(_, count)| *count != 0).collect();
                }
                _ => panic!("nobody has written {typed:?}"),
            }
        }
        reading
    }

    /// Returns the result of changes of which none replaces another.
    pub(super) fn merge(changes: impl Iterator<Item = Change>) -> Self {
        let mut reading = Self::default();
        changes.for_each(|change| reading.add(change));
        reading
    }

    /// Applies a change as its writer sees it.
    pub(super) fn apply(&mut self, change: Change) {
        match change {
            Change::Set(_) | Change::Delete => *self = Self::default(),
            Change::Remove(number) => _ = self.elements.remove(&number),
            Change::RemoveField(name) => _ = self.counts.fields.remove(&name),
            _ => (),
        }
        self.add(change);
    }

    /// Merges a concurrent change.
    pub(super) fn add(&mut self, change: Change) {
        match change {
            Change::Set(payload) => _ = self.values.insert(payload),
            Change::Count(amount) => self.counts.total += i128::from(amount),
            Change::Sample(_) => self.counts.samples += 1,
            Change::Add(number) => _ = self.elements.insert(number),
            Change::CountField(name) => *self.counts.fields.entry(name).or_default() += 1,
            Change::Max(number) => self.max = self.max.max(Some(number)),
            Change::Delete | Change::Remove(_) | Change::RemoveField(_) => (),
        }
    }

    /// Whether `other` has all the values and elements of this reading, and at least its maximum. Counts are ignored.
    pub(super) fn is_within(&self, other: &Self) -> bool {
        self.values.is_subset(&other.values) && self.elements.is_subset(&other.elements) && self.max <= other.max
    }
}
