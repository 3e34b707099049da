//! Caches the encoded snapshots of large keys that other members are downloading in parts. A snapshot is retained even
//! if its key changes, so that the download can complete.

use alloc::vec::Vec;
use core::time::Duration;

use gossip_crdt::Dot;

use crate::budget::Budget;
use crate::identity::Identity;
use crate::time::Instant;

const MAX_ENCODINGS: usize = 8;
/// A cached encoding is evicted if no member has requested it for this long.
const IDLE_TIME: Duration = Duration::from_secs(10);

#[derive(Debug)]
pub(super) struct Encoding {
    /// One of the key's writes. Requests for parts refer to the key by this write instead of by name.
    pub(super) dot: Dot<Identity>,
    pub(super) bytes: Vec<u8>,
    pub(super) sum: u64,
    pub(super) expires: Option<Instant>,
    pub(super) used_at: Instant,
    /// Whether a member has started requesting parts but has not yet requested the last one.
    pub(super) is_in_transfer: bool,
}

#[derive(Debug, Default)]
pub(in crate::kv) struct Encodings(Vec<Encoding>);

impl Encodings {
    pub(super) fn get(&mut self, dot: &Dot<Identity>) -> Option<&mut Encoding> {
        self.0.iter_mut().find(|encoding| encoding.dot == *dot)
    }

    /// Caches an encoding. An encoding that no member has requested yet never evicts one that is being downloaded.
    pub(super) fn insert(&mut self, new: Encoding, budget: &Budget) {
        let may_go = |encoding: &Encoding| new.is_in_transfer || !encoding.is_in_transfer;
        self.0.retain(|encoding| encoding.dot != new.dot || !may_go(encoding));
        if self.get(&new.dot).is_some() {
            return;
        }
        loop {
            let bytes = self.0.iter().map(|encoding| encoding.bytes.len()).sum::<usize>() + new.bytes.len();
            if self.0.is_empty() || self.0.len() < MAX_ENCODINGS && bytes <= budget.value {
                return self.0.push(new);
            }
            let candidates = self.0.iter().enumerate().filter(|(_, encoding)| may_go(encoding));
            let Some((index, _)) = candidates.min_by_key(|(_, it)| (it.is_in_transfer, it.used_at)) else { return };
            self.0.remove(index);
        }
    }

    pub(in crate::kv) fn drop_idle(&mut self, now: Instant) {
        self.0.retain(|encoding| now < encoding.used_at + IDLE_TIME);
    }
}
