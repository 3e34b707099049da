//! Retirement records, which hold the part of the causal context that members no longer exchange during anti-entropy.
//!
//! A record lists the counter ranges of departed writers whose writes no key references any more. A member that
//! receives the record marks these writes as seen without storing them, and so treats them as obsolete. Each record is
//! the value of an internal key, so it is replicated, persisted and expired like any other key. Its fields are:
//!
//! 1. The record's sequence number.
//! 2. The highest sequence number of any record that was known to have expired when this one was created.
//! 3. The number of counter ranges.
//! 4. For each range, an 8-byte hash of the departed writer. The hashes are in ascending order.
//! 5. For each range, in the same order, its first and last counter.

use alloc::vec::Vec;

use gossip_crdt::{Codec as _, Context, Dot, Reader};
use siphasher::sip::SipHasher13;

#[cfg(feature = "fast")]
use super::filter::Filter;
use crate::identity::Identity;
use crate::kv::data::content::Blob;
use crate::kv::data::key::Key;

/// Maximum number of counter ranges that this node puts in one record.
pub(super) const MAX_RUNS: usize = 256;
/// The space reserved for the three numbers in a record's header.
const HEADER_BYTES: usize = 12;

type Hash = u64;

fn hash_of(writer: Identity) -> Hash {
    let mut bytes = [0; 24];
    bytes[..16].copy_from_slice(writer.id.as_bytes());
    bytes[16..].copy_from_slice(&writer.generation.to_be_bytes());
    SipHasher13::new().hash(&bytes)
}

pub(super) fn key_of(record: &[u8]) -> Key {
    Key::of_record(SipHasher13::new().hash(record).to_be_bytes())
}

/// A retirement record in the store, with its header decoded.
#[derive(Debug)]
pub(in crate::kv) struct Record {
    pub(super) key: Key,
    pub(super) bytes: Blob,
    pub(super) expires: bool,
    pub(in crate::kv) write: Dot<Identity>,
    pub(super) number: u64,
    pub(super) last_expired: u64,
    pub(super) count: usize,
    hashes_at: usize,
    /// The total number of writes in the record's ranges, modulo 2^64.
    writes: u64,
}

impl Record {
    pub(super) fn read(key: &Key, write: Dot<Identity>, bytes: &Blob, expires: bool) -> Option<Self> {
        if *key != key_of(bytes) {
            return None;
        }
        let mut reader = Reader::new(bytes);
        let (number, last_expired) = read_pair(&mut reader)?;
        let count = usize::try_from(u64::decode(&mut reader).ok()?).ok()?;
        let hashes_at = bytes.len() - reader.rest().len();
        reader.bytes(count.checked_mul(size_of::<Hash>())?).ok()?;
        let mut writes = 0_u64;
        for _ in 0..count {
            let (first, last) = read_pair(&mut reader)?;
            writes = writes.wrapping_add(last.checked_sub(first)?).wrapping_add(1);
        }
        Some(Self {
            key: key.clone(),
            bytes: bytes.clone(),
            expires,
            write,
            number,
            last_expired,
            count,
            hashes_at,
            writes,
        })
    }

    fn add_runs(&self, writer: Identity, hash: u64, runs: &mut Context<Identity>) {
        let (hashes, pairs) = self.bytes[self.hashes_at..].split_at(self.count * size_of::<Hash>());
        let mut range = 0..self.count;
        while !range.is_empty() {
            let middle = range.start.midpoint(range.end);
            range = if hash_at(hashes, middle) <= hash { middle + 1..range.end } else { range.start..middle };
        }
        if range.end == 0 || hash_at(hashes, range.end - 1) != hash {
            return;
        }
        let mut reader = Reader::new(pairs);
        for index in 0..range.end {
            if let Some((first, last)) = read_pair(&mut reader).filter(|_| hash_at(hashes, index) == hash) {
                runs.insert_run(writer, first, last);
            }
        }
    }
}

fn hash_at(hashes: &[u8], index: usize) -> Hash {
    hashes[index * size_of::<Hash>()..].first_chunk().map_or(0, |hash| Hash::from_be_bytes(*hash))
}

fn read_pair(reader: &mut Reader<'_>) -> Option<(u64, u64)> {
    Some((u64::decode(reader).ok()?, u64::decode(reader).ok()?))
}

/// Returns the writes of `writer` that are listed in `records`.
pub(in crate::kv) fn runs_in(records: &[Record], writer: Identity) -> Context<Identity> {
    let mut runs = Context::new();
    if !records.is_empty() {
        let hash = hash_of(writer);
        records.iter().for_each(|record| record.add_runs(writer, hash, &mut runs));
    }
    runs
}

/// All retirement records in the store.
#[derive(Debug, Default)]
pub(in crate::kv) struct Records {
    pub(in crate::kv) all: Vec<Record>,
    /// The total number of writes that the records list, modulo 2^64.
    pub(in crate::kv) writes: u64,
    /// The highest record number seen so far.
    pub(super) last_number: u64,
    pub(super) last_expired: u64,
    #[cfg(feature = "fast")]
    filter: Filter,
}

impl Records {
    /// Returns the approximate number of retired writers.
    pub(super) fn writers(&self) -> usize {
        self.all.iter().map(|record| record.count).sum()
    }

    /// Returns the writes of `writer` that are listed in any record.
    pub(in crate::kv) fn runs(&self, writer: Identity) -> Context<Identity> {
        #[cfg(feature = "fast")]
        if self.all.is_empty() || !self.filter.may_contain(hash_of(writer)) {
            return Context::new();
        }
        runs_in(&self.all, writer)
    }

    /// Adds the newest record to the Bloom filter. A full filter is rebuilt, which also removes expired records from
    /// it.
    #[cfg(feature = "fast")]
    fn update_filter(&mut self) {
        let mut first = self.all.len() - 1;
        if self.filter.is_full() {
            self.filter = Filter::with_capacity(self.writers());
            first = 0;
        }
        for record in &self.all[first..] {
            (0..record.count).for_each(|index| self.filter.insert(hash_at(&record.bytes[record.hashes_at..], index)));
        }
    }

    /// Replaces or removes the record stored under `key`. A new record is appended to `all`.
    pub(super) fn put(&mut self, key: &Key, record: Option<Record>) {
        if let Some(index) = self.all.iter().position(|known| known.key == *key) {
            let former = self.all.swap_remove(index);
            self.writes = self.writes.wrapping_sub(former.writes);
            if former.expires && record.is_none() {
                self.last_expired = self.last_expired.max(former.number);
            }
        }
        if let Some(record) = record {
            self.writes = self.writes.wrapping_add(record.writes);
            self.last_number = self.last_number.max(record.number);
            self.last_expired = self.last_expired.max(record.last_expired);
            self.all.push(record);
            #[cfg(feature = "fast")]
            self.update_filter();
        }
    }
}

/// A builder for a new retirement record.
#[derive(Debug, Default)]
pub(super) struct RecordBuilder {
    runs: Vec<(Hash, u64, u64)>,
    len: usize,
}

impl RecordBuilder {
    /// Adds a counter range, unless the record is full or would exceed `max_len` bytes.
    pub(super) fn add(&mut self, writer: Identity, (first, last): (u64, u64), max_len: usize) {
        self.len += size_of::<Hash>() + first.size() + last.size();
        if !self.is_full(max_len) {
            let hash = hash_of(writer);
            let index = self.runs.iter().take_while(|run| run.0 <= hash).count();
            self.runs.insert(index, (hash, first, last));
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.runs.is_empty()
    }

    pub(super) fn is_full(&self, max_len: usize) -> bool {
        HEADER_BYTES + self.len > max_len || self.runs.len() == MAX_RUNS
    }

    /// Encodes the record, with a higher number than any in `records`.
    pub(super) fn finish(&self, records: &Records) -> Vec<u8> {
        let mut bytes = Vec::new();
        let put: &mut dyn FnMut(&[u8]) = &mut |piece| bytes.extend_from_slice(piece);
        records.last_number.saturating_add(1).encode(put);
        records.last_expired.encode(put);
        (self.runs.len() as u64).encode(put);
        self.runs.iter().for_each(|run| put(&run.0.to_be_bytes()));
        for (_, first, last) in &self.runs {
            first.encode(put);
            last.encode(put);
        }
        bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::identity::NodeId;

    fn writer(life: u64) -> Identity {
        Identity::new(NodeId::from_bytes([7; 16]), life)
    }

    fn read(bytes: &[u8]) -> Option<Record> {
        Record::read(&key_of(bytes), Dot::new(writer(0), 1), &bytes.into(), false)
    }

    #[test]
    fn record_round_trips_its_ranges() {
        let mut builder = RecordBuilder::default();
        for life in 1..100 {
            builder.add(writer(life), (1, life), usize::MAX);
            builder.add(writer(life), (200, 200 + life), usize::MAX);
        }
        let bytes = builder.finish(&Records::default());
        let records = [read(&bytes).unwrap()];
        for life in 1..100 {
            assert_eq!(runs_in(&records, writer(life)).of(&writer(life)), [(1, life), (200, 200 + life)]);
            assert!(runs_in(&records, writer(100 + life)).is_empty());
        }
        assert!((0..bytes.len()).all(|len| read(&bytes[..len]).is_none()));
    }

    #[test]
    fn record_encoding_is_stable() {
        let mut builder = RecordBuilder::default();
        builder.add(writer(5), (1, 300), 64);
        let bytes = builder.finish(&Records { last_number: 8, last_expired: 2, ..Records::default() });
        assert_eq!(bytes, [9, 2, 1, 66, 17, 177, 161, 219, 118, 52, 2, 1, 172, 2]);
    }
}
