//! An index from each write (a writer and a counter) to the key that references it.
//!
//! Counters are mostly consecutive, so they are grouped into chunks of 64 that share one B-tree entry. This reduces the
//! memory per write from 35 bytes to 5.

use alloc::sync::Arc;

use gossip_collections::{BTreeMap, SmallVec};
use gossip_crdt::Dot;
use gossip_reconcile::Slot;

use crate::identity::Identity;

/// The number of counters per chunk. Each corresponds to one bit in the chunk's bitmaps.
const CHUNK: u64 = 64;
/// Approximate memory per writer, including the first node of its B-tree.
pub(super) const WRITER_BYTES: usize = if cfg!(feature = "fast") { 700 } else { 256 };

/// Where the key that references a write is stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::kv) enum Location {
    Live(Slot),
    /// The sequence number of a tombstone or an expired entry.
    Deleted(u32),
}

/// Maps each write that a key references to the location of that key.
#[derive(Debug, Default)]
pub(in crate::kv) struct DotIndex {
    writers: BTreeMap<Identity, WriterIndex>,
}

#[derive(Debug)]
struct WriterIndex {
    /// The writer's interned identity, which all of its entries share.
    name: Arc<Identity>,
    /// The chunks, keyed by `counter / CHUNK`.
    chunks: BTreeMap<u64, Chunk>,
}

#[derive(Debug, Default)]
struct Chunk {
    /// Bitmap of the counters that are present.
    present: u64,
    /// Bitmap of the present counters that belong to tombstones or expired entries.
    deleted: u64,
    /// Where to find the key of each write in `present`, in counter order: the key's slot in the store's index or, for
    /// a tombstone or an expired entry, its sequence number.
    places: SmallVec<u32, 4>,
}

impl DotIndex {
    pub(in crate::kv) fn writers(&self) -> usize {
        self.writers.len()
    }

    pub(in crate::kv) fn has(&self, writer: Identity) -> bool {
        self.writers.contains_key(&writer)
    }

    pub(in crate::kv) fn get(&self, dot: &Dot<Identity>) -> Option<Location> {
        let chunk = self.writers.get(&dot.writer)?.chunks.get(&(dot.counter / CHUNK))?;
        chunk.place(dot.counter % CHUNK)
    }

    pub(in crate::kv) fn insert(&mut self, dot: &Dot<Identity>, place: Location) {
        let writes = self.writers.entry(dot.writer);
        let writes = writes.or_insert_with(|| WriterIndex { name: Arc::new(dot.writer), chunks: BTreeMap::new() });
        writes.chunks.entry(dot.counter / CHUNK).or_default().insert(dot.counter % CHUNK, place);
    }

    pub(in crate::kv) fn remove(&mut self, dot: &Dot<Identity>) {
        let Some(writes) = self.writers.get_mut(&dot.writer) else { return };
        let number = dot.counter / CHUNK;
        let Some(chunk) = writes.chunks.get_mut(&number) else { return };
        chunk.remove(dot.counter % CHUNK);
        if chunk.present == 0 {
            writes.chunks.remove(&number);
        }
        if writes.chunks.is_empty() {
            self.writers.remove(&dot.writer);
        }
    }

    /// Returns the interned identity of a writer, or a new allocation if the writer is not indexed.
    pub(in crate::kv) fn name(&self, writer: Identity) -> Arc<Identity> {
        self.writers.get(&writer).map_or_else(|| Arc::new(writer), |writes| Arc::clone(&writes.name))
    }

    /// Returns the writer's indexed writes in `first..=last`, in ascending order.
    pub(in crate::kv) fn range(
        &self,
        writer: Identity,
        first: u64,
        last: u64,
    ) -> impl Iterator<Item = (u64, Location)> + '_ {
        let chunks = (first <= last).then(|| self.writers.get(&writer)).flatten();
        let chunks = chunks.into_iter().flat_map(move |writes| writes.chunks.range(first / CHUNK..=last / CHUNK));
        chunks.flat_map(move |(number, chunk)| {
            let start = number * CHUNK;
            let bits = first.saturating_sub(start)..(last - start).min(CHUNK - 1) + 1;
            bits.filter_map(move |bit| Some((start + bit, chunk.place(bit)?)))
        })
    }
}

impl Chunk {
    /// Returns the index into `places` for the counter at position `bit`.
    fn rank(&self, bit: u64) -> usize {
        (self.present & ((1 << bit) - 1)).count_ones() as usize
    }

    fn place(&self, bit: u64) -> Option<Location> {
        if self.present & 1 << bit == 0 {
            return None;
        }
        let number = self.places[self.rank(bit)];
        Some(if self.deleted & 1 << bit == 0 {
            Location::Live(Slot::from_u32(number))
        } else {
            Location::Deleted(number)
        })
    }

    fn insert(&mut self, bit: u64, place: Location) {
        self.remove(bit);
        let number = match place {
            Location::Live(slot) => slot.to_u32(),
            Location::Deleted(number) => {
                self.deleted |= 1 << bit;
                number
            }
        };
        self.places.insert(self.rank(bit), number);
        self.present |= 1 << bit;
    }

    fn remove(&mut self, bit: u64) {
        if self.present & 1 << bit != 0 {
            self.places.remove(self.rank(bit));
            self.present &= !(1 << bit);
            self.deleted &= !(1 << bit);
        }
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;

    use super::*;
    use crate::identity::NodeId;
    use crate::random::Rng;

    #[test]
    fn index_matches_an_ordered_map_model() {
        for seed in 0..20 {
            let (mut rng, mut index, mut model) = (Rng::new([seed; 32]), DotIndex::default(), BTreeMap::new());
            let writers = ["a", "b"].map(|name| Identity::new(NodeId::from_name(name), 1));
            for _ in 0..600 {
                let dot = Dot::new(writers[rng.below(2)], 1 + rng.below(300) as u64);
                if rng.below(3) == 0 {
                    index.remove(&dot);
                    model.remove(&dot);
                } else {
                    let place = Location::Deleted(rng.u32());
                    index.insert(&dot, place);
                    model.insert(dot, place);
                }
                assert_eq!(index.get(&dot), model.get(&dot).copied(), "seed {seed}");
            }
            for writer in writers {
                let (first, last) = (1 + rng.below(100) as u64, 100 + rng.below(200) as u64);
                let in_model = model.range(Dot::new(writer, first)..=Dot::new(writer, last));
                let expected: Vec<(u64, Location)> = in_model.map(|(dot, place)| (dot.counter, *place)).collect();
                assert_eq!(index.range(writer, first, last).collect::<Vec<_>>(), expected, "seed {seed}");
            }
        }
    }
}
