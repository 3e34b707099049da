//! The ledger: compact storage for the counter and sketch totals of departed writers.
//!
//! Any replica may move totals into the ledger, even on both sides of a partition. Entries are keyed by a hash of the
//! writer, so a total that is moved twice counts once, and a later total from that writer only adds the difference.
//!
//! Entries that are moved together form a *batch*. An old batch is *folded* (summed) into a single entry, which is
//! keyed by the batch's id and added to a new batch, so it also counts once if two replicas fold it. Both must compute
//! the same sum, which requires them to have all writes concurrent with the batch. This is assumed once the batch is
//! old enough.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use core::hash::Hasher as _;

use siphasher::sip::SipHasher24;

use gossip_collections::sort_by_key;

use crate::codec::{Codec, DecodeError, Reader};
use crate::tally::{Tally, Total};

/// Returns the id of a writer, or of the batch that a write makes.
pub(crate) fn id_of(writer: &impl Codec, counter: u64) -> u64 {
    let mut hasher = SipHasher24::new();
    writer.encode(&mut |bytes| hasher.write(bytes));
    counter.encode(&mut |bytes| hasher.write(bytes));
    hasher.finish()
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Entry<T> {
    batch: u64,
    tally: Tally<T>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Ledger<T> {
    /// The age of the ledger in seconds.
    pub(crate) age: u64,
    /// Batches from before the ledger had this age may be folded. It is 0 before the first fold.
    pub(crate) folded_until: u64,
    /// The age of each batch in seconds. An age never grows faster than time does.
    batches: BTreeMap<u64, u64>,
    /// Ascending by id. A list is copied and decoded several times faster than a tree.
    entries: Vec<(u64, Entry<T>)>,
}

impl<T: Total> Ledger<T> {
    pub(crate) fn get(&self, id: u64) -> Option<&Tally<T>> {
        self.find(id).ok().map(|index| &self.entries[index].1.tally)
    }

    fn find(&self, id: u64) -> Result<usize, usize> {
        self.entries.binary_search_by_key(&id, |(known, _)| *known)
    }

    /// Adds entries. If an id is there already, `is_later` decides whether it moves to the new entry's batch.
    fn merge(&mut self, new: impl Iterator<Item = (u64, Entry<T>)>, is_later: impl Fn(&Entry<T>, &Entry<T>) -> bool) {
        self.entries.extend(new);
        // The sort is stable, and merges sorted runs in linear time.
        sort_by_key(&mut self.entries, |(id, _)| *id);
        self.entries.dedup_by(|(new_id, new), (id, known)| {
            if new_id != id {
                return false;
            }
            if is_later(new, known) {
                known.batch = new.batch;
            }
            known.tally.join(&new.tally);
            true
        });
        self.entries.shrink_to_fit();
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (u64, &Tally<T>)> {
        self.entries.iter().map(|(id, entry)| (*id, &entry.tally))
    }

    /// A number that changes with the batches and their ages.
    pub(crate) fn revision(&self) -> u64 {
        self.batches.iter().fold(0, |sum, (batch, age)| sum.wrapping_add(batch ^ age))
    }

    /// Adds the tallies of writers. A known entry moves to `batch` only if it gets a later total.
    pub(crate) fn extend(&mut self, tallies: impl Iterator<Item = (u64, Tally<T>)>, batch: u64) {
        let entries = tallies.map(|(id, tally)| (id, Entry { batch, tally }));
        self.merge(entries, |new, known| new.tally.last.0 > known.tally.last.0);
        self.batches.entry(batch).or_default();
    }

    pub(crate) fn reset(&mut self) {
        self.entries.iter_mut().for_each(|(_, entry)| entry.tally.reset());
    }

    pub(crate) fn grow_older(&mut self, seconds: u64) {
        self.age = self.age.saturating_add(seconds);
        self.batches.values_mut().for_each(|age| *age = age.saturating_add(seconds));
    }

    /// Folds the batches of `max_age` or more into entries of `batch`. A batch whose sum overflows stays.
    pub(crate) fn fold(&mut self, max_age: u64, batch: u64) {
        let old = self.batches.iter().filter(|(id, age)| **age >= max_age && **id != batch);
        let old: BTreeSet<u64> = old.map(|(id, _)| *id).collect();
        let mut sums = self.sums(&old).peekable();
        if sums.peek().is_some() {
            self.extend(sums, batch);
            self.folded_until = self.folded_until.max(self.age.saturating_sub(max_age).saturating_add(1));
        }
        self.drop_folded();
    }

    pub(crate) fn join(&mut self, other: &Self) {
        self.age = self.age.max(other.age);
        self.folded_until = self.folded_until.max(other.folded_until);
        for (batch, age) in &other.batches {
            let known = self.batches.entry(*batch).or_default();
            *known = (*known).max(*age);
        }
        let is_later =
            |new: &Entry<T>, known: &Entry<T>| (new.tally.last.0, new.batch) > (known.tally.last.0, known.batch);
        self.merge(other.entries.iter().cloned(), is_later);
        self.drop_folded();
    }

    /// Returns the entries that these batches become when they are folded.
    fn sums(&self, batches: &BTreeSet<u64>) -> impl Iterator<Item = (u64, Tally<T>)> + use<T> {
        let mut sums = BTreeMap::new();
        for (_, entry) in self.entries.iter().filter(|(_, entry)| batches.contains(&entry.batch)) {
            let sum = sums.entry(entry.batch).or_insert_with(|| Some(Tally::empty_sum()));
            *sum = sum.take().and_then(|sum| sum.plus(&entry.tally));
        }
        sums.into_iter().filter_map(|(batch, sum)| Some((batch, sum?)))
    }

    /// Removes the entries of folded batches, and then all empty batches.
    fn drop_folded(&mut self) {
        let folded: BTreeSet<u64> = self.batches.keys().copied().filter(|id| self.find(*id).is_ok()).collect();
        // A reset may have been concurrent with the fold.
        for (id, sum) in self.sums(&folded) {
            if let Ok(index) = self.find(id) {
                self.entries[index].1.tally.join(&sum);
            }
        }
        self.entries.retain(|(_, entry)| !folded.contains(&entry.batch));

        let mut empty: BTreeSet<u64> = self.batches.keys().copied().collect();
        self.entries.iter().for_each(|(_, entry)| _ = empty.remove(&entry.batch));
        self.batches.retain(|id, _| !empty.contains(id));
    }
}

/// The two ages; the batches, each with its age; the entries, each with the position of its batch and its tally. Both
/// lists have a count, and ascend by ids of eight bytes.
impl<T: Total> Codec for Ledger<T> {
    fn encode(&self, to: &mut dyn FnMut(&[u8])) {
        self.age.encode(to);
        self.folded_until.encode(to);
        (self.batches.len() as u64).encode(to);
        for (id, age) in &self.batches {
            to(&id.to_be_bytes());
            age.encode(to);
        }

        let batches: Vec<u64> = self.batches.keys().copied().collect();
        (self.entries.len() as u64).encode(to);
        for (id, entry) in &self.entries {
            to(&id.to_be_bytes());
            (batches.partition_point(|batch| *batch < entry.batch) as u64).encode(to);
            entry.tally.encode(to);
        }
    }

    fn decode(from: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let age = u64::decode(from)?;
        let folded_until = u64::decode(from)?;
        let batches = read_list(from, u64::decode)?;
        let entries = read_list(from, |from| {
            let position = usize::try_from(u64::decode(from)?).unwrap_or(usize::MAX);
            let (batch, _) = batches.get(position).ok_or(DecodeError::OutOfRange)?;
            Ok(Entry { batch: *batch, tally: Tally::decode(from)? })
        })?;
        Ok(Self { age, folded_until, batches: batches.into_iter().collect(), entries })
    }
}

fn read_list<V>(
    from: &mut Reader<'_>,
    read: impl Fn(&mut Reader<'_>) -> Result<V, DecodeError>,
) -> Result<Vec<(u64, V)>, DecodeError> {
    let mut list: Vec<(u64, V)> = Vec::new();
    for _ in 0..u64::decode(from)? {
        let id = from.bytes(8)?.try_into().map(u64::from_be_bytes).map_err(|_| DecodeError::Truncated)?;
        if list.last().is_some_and(|(last, _)| *last >= id) {
            return Err(DecodeError::NonCanonical);
        }
        list.push((id, read(from)?));
    }
    list.shrink_to_fit();
    Ok(list)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_format_of_a_ledger_stays() {
        let mut ledger = Ledger::<u64>::default();
        ledger.extend([(7, Tally { last: (3, 300), removed: (2, 100) })].into_iter(), 1);
        ledger.grow_older(60);
        ledger.extend([(5, Tally { last: (1, 4), removed: (0, 0) })].into_iter(), 2);

        let id = |id: u64| id.to_be_bytes();
        let batches = [&[2][..], &id(1), &[60], &id(2), &[0]].concat();
        let entries = [&[2][..], &id(5), &[1, 1, 4, 0], &id(7), &[0, 3, 172, 2, 2, 100]].concat();
        let bytes = [&[60, 0][..], &batches, &entries].concat();
        assert_eq!(ledger.to_bytes(), bytes);
        assert_eq!(Ledger::decode(&mut Reader::new(&bytes)), Ok(ledger));
        assert_eq!(id_of(&7_u64, 3), SipHasher24::new().hash(&[7, 3]));
    }
}
