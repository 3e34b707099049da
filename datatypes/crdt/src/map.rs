//! An observed-remove map of CRDT values, which can be nested.

use core::fmt::Debug;
use core::marker::PhantomData;

use crate::codec::{Codec, DecodeError, Reader};
use crate::context::Context;
use crate::dot::{DotAllocator, Writer};
use crate::tree::Tree;
use crate::value::Value;

/// The numbers that a map caches about its fields.
pub(crate) mod measures {
    use crate::tree::{FIRST_FREE_SLOT, Measure};

    /// The number of fields that exist.
    pub(crate) const WRITTEN: Measure<1> = Measure::sum(FIRST_FREE_SLOT);
    /// The nesting depth of maps.
    pub(crate) const DEPTH: Measure<1> = Measure::max(WRITTEN.end());
    /// The number of deleted counters and sketches, and their size.
    pub(crate) const DELETED: Measure<2> = Measure::sum(DEPTH.end());
    /// The number of counters and sketches that have a ledger.
    pub(crate) const LEDGERS: Measure<1> = Measure::sum(DELETED.end());
    /// The number of counters and sketches that still hold a total that a reset has removed.
    pub(crate) const REMOVED: Measure<1> = Measure::sum(LEDGERS.end());
    /// The number of totals that have a start record.
    pub(crate) const STARTED: Measure<1> = Measure::sum(REMOVED.end());
    /// The sizes of the compactable totals, the start records and the records of removed totals.
    pub(crate) const TOTAL_BYTES: Measure<3> = Measure::sum(STARTED.end());
}

/// An observed-remove map. A key that is written and removed concurrently stays, with only what was written
/// concurrently. A key exists as long as its value holds anything.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OrMap<W: Writer, K: Ord, V> {
    /// Includes removed keys whose values still keep a record of the removal, as counters do.
    pub(crate) values: Tree<K, V, { measures::TOTAL_BYTES.end() }>,
    writer: PhantomData<W>,
}

impl<W: Writer, K: Clone + Ord, V: Value<W>> OrMap<W, K, V> {
    /// Changes the value of a key, which is empty if the key is new. Returns the result of `change`.
    pub fn update<R>(
        &mut self,
        allocator: &mut DotAllocator<'_, W>,
        key: K,
        change: impl FnOnce(&mut V, &mut DotAllocator<'_, W>) -> R,
    ) -> R {
        let mut value = self.values.remove(&key).unwrap_or_default();
        let result = change(&mut value, allocator);
        value.tidy();
        if !value.is_empty() {
            self.values.insert(key, value);
        }
        result
    }

    /// Removes a key, except for concurrent writes to it. Returns whether it existed.
    pub fn remove(&mut self, allocator: &mut DotAllocator<'_, W>, key: &K) -> bool {
        let Some(mut value) = self.values.remove(key) else { return false };
        let was_there = value.is_written();
        value.reset(allocator);
        if !value.is_empty() {
            self.values.insert(key.clone(), value);
        }
        was_there
    }

    /// The value of a key, if the key exists.
    pub fn get(&self, key: &K) -> Option<&V> {
        self.values.get(key).filter(|value| value.is_written())
    }

    /// The existing keys and their values, ascending.
    pub fn iter(&self) -> impl Iterator<Item = (&K, &V)> {
        self.values.iter().filter(|(_, value)| value.is_written())
    }

    /// Changes every value, including those of removed keys.
    pub(crate) fn update_all(&mut self, mut change: impl FnMut(&mut V)) {
        self.values = self.values.filter_map(|value| {
            let mut value = value.clone();
            change(&mut value);
            value.tidy();
            Some(value).filter(|value| !value.is_empty())
        });
    }
}

impl<W: Writer, K: Ord, V> Default for OrMap<W, K, V> {
    fn default() -> Self {
        Self { values: Tree::default(), writer: PhantomData }
    }
}

impl<W: Writer, K: Clone + Codec + Debug + Ord, V: Value<W>> Value<W> for OrMap<W, K, V> {
    fn join(&mut self, seen: &Context<W>, other: &Self, theirs: &Context<W>) {
        self.values.merge(&other.values, |here, there| {
            let mut value = here.cloned().unwrap_or_default();
            value.join(seen, there.unwrap_or(&V::default()), theirs);
            Some(value).filter(|value| !value.is_empty())
        });
    }

    fn delta(&self, known: &Context<W>) -> Self {
        let values = self.values.filter_map(|value| Some(value.delta(known)).filter(|delta| !delta.is_empty()));
        Self { values, writer: PhantomData }
    }

    fn dots<'a>(&'a self, show: &mut dyn FnMut(&'a W, u64)) {
        self.values.iter().for_each(|(_, value)| value.dots(show));
    }

    fn reset(&mut self, allocator: &mut DotAllocator<'_, W>) {
        self.update_all(|value| value.reset(allocator));
    }

    fn is_written(&self) -> bool {
        self.values.measure(measures::WRITTEN, &|_, value| [value.is_written().into()]) != [0]
    }

    fn is_empty(&self) -> bool {
        self.values.is_empty()
    }
}

impl<W: Writer, K: Clone + Codec + Ord, V: Value<W>> Codec for OrMap<W, K, V> {
    fn encode(&self, to: &mut dyn FnMut(&[u8])) {
        self.values.encode(to, V::encode);
    }

    fn size(&self) -> usize {
        self.values.size(V::size)
    }

    fn decode(from: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let values = Tree::decode(from, |from| {
            let value = from.deeper(V::decode)?;
            if value.is_empty() { Err(DecodeError::NonCanonical) } else { Ok(value) }
        })?;
        Ok(Self { values, writer: PhantomData })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A map whose values are maps of the same type.
    #[derive(Clone, Debug, Default, PartialEq)]
    struct Nest(OrMap<u64, u64, Nest>);

    impl Value<u64> for Nest {
        fn join(&mut self, seen: &Context<u64>, other: &Self, theirs: &Context<u64>) {
            self.0.join(seen, &other.0, theirs);
        }

        fn delta(&self, known: &Context<u64>) -> Self {
            Self(self.0.delta(known))
        }

        fn dots<'a>(&'a self, show: &mut dyn FnMut(&'a u64, u64)) {
            self.0.dots(show);
        }

        fn reset(&mut self, allocator: &mut DotAllocator<'_, u64>) {
            self.0.reset(allocator);
        }

        fn is_empty(&self) -> bool {
            false
        }
    }

    impl Codec for Nest {
        fn encode(&self, to: &mut dyn FnMut(&[u8])) {
            self.0.encode(to);
        }

        fn decode(from: &mut Reader<'_>) -> Result<Self, DecodeError> {
            OrMap::decode(from).map(Self)
        }
    }

    fn nest(depth: u8) -> Nest {
        let mut nest = Nest::default();
        if depth > 1 {
            nest.0.values.insert(0, self::nest(depth - 1));
        }
        nest
    }

    #[test]
    fn maps_too_deep_in_each_other_are_refused_and_exhaust_no_stack() {
        use crate::codec::MAX_DEPTH;
        let deepest = nest(MAX_DEPTH + 1);
        assert_eq!(Nest::from_bytes(&deepest.to_bytes()), Ok(deepest));
        assert_eq!(Nest::from_bytes(&nest(MAX_DEPTH + 2).to_bytes()), Err(DecodeError::TooDeep));
        assert_eq!(Nest::from_bytes(&[1; 1 << 20]), Err(DecodeError::TooDeep));
    }
}
