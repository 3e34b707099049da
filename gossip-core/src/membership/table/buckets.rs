//! Partitions the member table into buckets for anti-entropy, by the hash of each member's id (its *position*). Each
//! bucket has a checksum of its live members for comparing tables, and a linked list of its rows for range queries
//! without a full scan.

use alloc::boxed::Box;

use gossip_collections::{SmallVec, sort_by_key};

use super::row::{MemberIndex, NONE};
use super::{Table, row_of};
use crate::peer::Peer;

/// Binary logarithm of the number of buckets in the table. An anti-entropy digest may combine adjacent buckets into one
/// checksum.
pub(crate) const LOG_BUCKETS: u8 = 8;

/// A bucket's checksum and the head of its list of rows.
#[derive(Clone, Copy, Debug)]
pub(in crate::membership) struct Bucket {
    /// The low 32 bits of the sum of the live members' hashes. An anti-entropy digest includes only the low three
    /// bytes.
    sum: u32,
    head: u32,
}

pub(in crate::membership) fn empty() -> Box<[Bucket; 1 << LOG_BUCKETS]> {
    Box::new([Bucket { sum: 0, head: NONE }; 1 << LOG_BUCKETS])
}

impl<P: Peer> Table<P> {
    /// Returns the checksums for 2^`log` buckets, three bytes each.
    pub(in crate::membership) fn bucket_sums(&self, log: u8) -> impl Iterator<Item = [u8; 3]> + '_ {
        self.buckets.chunks(1 << (LOG_BUCKETS - log.min(LOG_BUCKETS))).map(|chunk| {
            let sum = chunk.iter().fold(0_u32, |sum, bucket| sum.wrapping_add(bucket.sum));
            let [_, a, b, c] = sum.to_be_bytes();
            [a, b, c]
        })
    }

    /// Returns the live members with a position in `first..=last`, in ascending order, and the last position covered.
    /// Once the search has found `most` members, it stops at the end of the current bucket.
    pub(in crate::membership) fn range(&self, first: u32, last: u32, most: usize) -> (SmallVec<MemberIndex, 64>, u32) {
        let mut found = SmallVec::new();
        let mut bucket = first >> (32 - LOG_BUCKETS);
        loop {
            let before = found.len();
            let mut at = self.buckets[bucket as usize].head;
            while at != NONE {
                let row = row_of(&self.rows, at);
                if row.status.is_live() && (first..=last).contains(&row.position) {
                    found.push(MemberIndex(at));
                }
                at = row.next_in_bucket;
            }
            sort_by_key(&mut found[before..], |index| self.position(*index));
            let covered = (bucket << (32 - LOG_BUCKETS)) | (u32::MAX >> LOG_BUCKETS);
            if covered >= last {
                return (found, last);
            }
            if found.len() >= most {
                return (found, covered);
            }
            bucket += 1;
        }
    }

    /// Adds a row to its bucket's list, without updating the checksums.
    pub(super) fn link_bucket(&mut self, at: u32) {
        let bucket = self.bucket(at);
        let head = core::mem::replace(&mut self.buckets[bucket].head, at);
        self.row_mut(MemberIndex(at)).next_in_bucket = head;
        if head != NONE {
            self.row_mut(MemberIndex(head)).previous_in_bucket = at;
        }
    }

    pub(super) fn unlink_bucket(&mut self, at: u32) {
        let bucket = self.bucket(at);
        let row = self.row(MemberIndex(at));
        let (previous, next) = (row.previous_in_bucket, row.next_in_bucket);
        if previous == NONE {
            self.buckets[bucket].head = next;
        } else {
            self.row_mut(MemberIndex(previous)).next_in_bucket = next;
        }
        if next != NONE {
            self.row_mut(MemberIndex(next)).previous_in_bucket = previous;
        }
    }

    pub(super) fn add_to_sums(&mut self, at: u32) {
        let (bucket, contribution) = (self.bucket(at), self.contribution(at));
        self.buckets[bucket].sum = self.buckets[bucket].sum.wrapping_add(contribution as u32);
        self.fingerprint = self.fingerprint.wrapping_add(contribution);
    }

    pub(super) fn remove_from_sums(&mut self, at: u32) {
        let (bucket, contribution) = (self.bucket(at), self.contribution(at));
        self.buckets[bucket].sum = self.buckets[bucket].sum.wrapping_sub(contribution as u32);
        self.fingerprint = self.fingerprint.wrapping_sub(contribution);
    }

    fn bucket(&self, at: u32) -> usize {
        (self.row(MemberIndex(at)).position >> (32 - LOG_BUCKETS)) as usize
    }

    /// Returns a row's contribution to the checksums. Only live members contribute, so that tables match even if they
    /// expire dead members at different times.
    fn contribution(&self, at: u32) -> u64 {
        let row = self.row(MemberIndex(at));
        if row.status.is_live() { self.key.member(row.member, row.incarnation) } else { 0 }
    }
}
