//! The totals of writers that are gone, in little space.
//!
//! Any replica may move totals into the ledger, also on both sides of a partition. An entry keeps the hash of its writer,
//! so a total that was moved twice counts once, and a later total of that writer counts only its rest.
//!
//! The entries of one move form a *batch*. An old batch is *folded* into one entry, which has the batch's id and joins a
//! new batch. So two replicas that fold the same batch also count it once. They must find the same sum. That holds if both
//! have all writes that were concurrent with the batch, and the age of the batch stands for that.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use core::hash::Hasher as _;

use siphasher::sip::SipHasher24;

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
    entries: BTreeMap<u64, Entry<T>>,
}

impl<T: Total> Ledger<T> {
    pub(crate) fn get(&self, id: u64) -> Option<&Tally<T>> {
        self.entries.get(&id).map(|entry| &entry.tally)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (u64, &Tally<T>)> {
        self.entries.iter().map(|(id, entry)| (*id, &entry.tally))
    }

    /// A number that changes with the batches and their ages.
    pub(crate) fn revision(&self) -> u64 {
        self.batches.iter().fold(0, |sum, (batch, age)| sum.wrapping_add(batch ^ age))
    }

    /// Adds a writer's tally. The entry moves to `batch` only if it has a later total.
    pub(crate) fn insert(&mut self, id: u64, tally: &Tally<T>, batch: u64) {
        let entry = self.entries.entry(id).or_insert_with(|| Entry { batch, tally: Tally::default() });
        if tally.last.0 > entry.tally.last.0 {
            entry.batch = batch;
        }
        entry.tally.join(tally);
        self.batches.entry(entry.batch).or_default();
    }

    pub(crate) fn reset(&mut self) {
        self.entries.values_mut().for_each(|entry| entry.tally.reset());
    }

    pub(crate) fn grow_older(&mut self, seconds: u64) {
        self.age = self.age.saturating_add(seconds);
        self.batches.values_mut().for_each(|age| *age = age.saturating_add(seconds));
    }

    /// Folds the batches of `max_age` or more into entries of `batch`. A batch whose sum overflows stays.
    pub(crate) fn fold(&mut self, max_age: u64, batch: u64) {
        let old = self.batches.iter().filter(|(id, age)| **age >= max_age && **id != batch);
        let old: BTreeSet<u64> = old.map(|(id, _)| *id).collect();
        for (id, sum) in self.sums(&old) {
            self.insert(id, &sum, batch);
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
        for (id, theirs) in &other.entries {
            let entry = self.entries.entry(*id).or_insert_with(|| theirs.clone());
            if (theirs.tally.last.0, theirs.batch) > (entry.tally.last.0, entry.batch) {
                entry.batch = theirs.batch;
            }
            entry.tally.join(&theirs.tally);
        }
        self.drop_folded();
    }

    /// Returns the entries that these batches become when they are folded.
    fn sums(&self, batches: &BTreeSet<u64>) -> impl Iterator<Item = (u64, Tally<T>)> + use<T> {
        let mut sums = BTreeMap::new();
        for entry in self.entries.values().filter(|entry| batches.contains(&entry.batch)) {
            let sum = sums.entry(entry.batch).or_insert_with(|| Some(Tally::empty_sum()));
            *sum = sum.take().and_then(|sum| sum.plus(&entry.tally));
        }
        sums.into_iter().filter_map(|(batch, sum)| Some((batch, sum?)))
    }

    /// Removes the entries of folded batches, and then all empty batches.
    fn drop_folded(&mut self) {
        let folded: BTreeSet<u64> = self.batches.keys().copied().filter(|id| self.entries.contains_key(id)).collect();
        // A reset may have been concurrent with the fold.
        for (id, sum) in self.sums(&folded) {
            self.entries.entry(id).and_modify(|entry| entry.tally.join(&sum));
        }
        self.entries.retain(|_, entry| !folded.contains(&entry.batch));

        let mut empty: BTreeSet<u64> = self.batches.keys().copied().collect();
        self.entries.values().for_each(|entry| _ = empty.remove(&entry.batch));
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
        Ok(Self { age, folded_until, batches: batches.into_iter().collect(), entries: entries.into_iter().collect() })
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
    Ok(list)
}
