//! Finds the keys that reference a range of one writer's writes, in order to send them.

use alloc::borrow::Cow;

use gossip_collections::BTreeSet;

use super::Store;
use crate::identity::Identity;
use crate::kv::Scope;
use crate::kv::data::dot_index::Location;
use crate::kv::data::item::{Item, StoredItem};
use crate::kv::data::key::Key;
use crate::wire::kv::{Entry, State};

/// A set of keys, identified by where they are stored. After a key is removed, another one may take its place.
#[derive(Clone, Debug, Default)]
pub(crate) struct Locations(BTreeSet<(bool, u32)>);

impl Locations {
    fn id(place: Location) -> (bool, u32) {
        match place {
            Location::Live(slot) => (true, slot.to_u32()),
            Location::Deleted(number) => (false, number),
        }
    }

    fn contains(&self, place: Location) -> bool {
        self.0.contains(&Self::id(place))
    }

    fn insert(&mut self, place: Location) {
        self.0.insert(Self::id(place));
    }
}

impl Store {
    /// Returns the keys that reference any of the writer's writes in `first..=last`. Each key is returned once,
    /// with the lowest such counter, in ascending counter order.
    pub(crate) fn written(
        &self,
        writer: Identity,
        first: u64,
        last: u64,
    ) -> impl Iterator<Item = (u64, &Key, Cow<'_, Item>)> + use<'_> {
        let mut returned = Locations::default();
        self.dot_index.range(writer, first, last).filter_map(move |(counter, place)| {
            if returned.contains(place) {
                return None;
            }
            let (key, item) = self.resolve(place)?;
            if item.as_plain().is_none() {
                returned.insert(place);
            }
            Some((counter, key, item))
        })
    }

    /// Like [`Self::written`], but returns the keys in wire format without copying them, and stops at the first key
    /// that holds anything other than a single plain value.
    pub(crate) fn written_plain(&self, writer: Identity, first: u64, last: u64) -> impl Iterator<Item = Entry<'_>> {
        self.dot_index.range(writer, first, last).map_while(move |(counter, place)| {
            let Location::Live(slot) = place else { return None };
            let StoredItem::Plain { stamp, value, .. } = self.at(slot)? else { return None };
            let key = self.index.key(slot)?;
            let state = State::Value { stamp: stamp.to_u64(), value };
            Some(Entry { writer, counter, own: key.scope() != Scope::Shared, expires: None, key: key.name(), state })
        })
    }

    /// Adds the key that references a write to `keys`.
    pub(crate) fn add_key_of(&self, writer: Identity, counter: u64, keys: &mut Locations) {
        self.dot_index.range(writer, counter, counter).for_each(|(_, place)| keys.insert(place));
    }

    /// Follows the writer's referenced writes in `first..=last` for as long as they belong to one of `keys`, and
    /// returns the last such counter. Returns `None` if the first one belongs to another key.
    pub(crate) fn last_of_run(&self, writer: Identity, first: u64, last: u64, keys: &Locations) -> Option<u64> {
        let run = self.dot_index.range(writer, first, last).take_while(|(_, place)| keys.contains(*place));
        run.last().map(|(counter, _)| counter)
    }
}
