//! The keys whose expiry rests on this member's date, which may be wrong.

use alloc::vec::Vec;

use gossip_collections::BTreeSet;
use gossip_crdt::Dot;

use super::key::Key;
use crate::identity::Identity;
use crate::time::Instant;

#[derive(Debug, Default)]
pub(in crate::kv) struct ByDate {
    pub(super) keys: BTreeSet<Key>,
    /// This member's own writes of those that have expired. They count as unseen until `certain_at`.
    pub(super) own_writes: Vec<Dot<Identity>>,
    /// When all those keys have expired, whatever the date was.
    pub(super) certain_at: Instant,
}
