//! The on-disk format of the heads (each publisher's first and last sequence numbers). Times are in Unix milliseconds.
//!
//! The number after a field is its size in bytes.
//!
//! ```text
//! file     expected_since 8 | number of heads 4 | head, repeated
//! head     node id 16 | generation 8 | first message | last message | quiet_through 8 | accounted_through 8
//! message  sequence number 8 | publication time 8
//! ```
//!
//! - `expected_since`: this node expects all messages published since this time.
//! - `quiet_through`: there are no application messages after the last message, up to this sequence number.
//! - `accounted_through`: every expected message up to this sequence number was delivered or reported as lost.

use alloc::boxed::Box;
use alloc::vec::Vec;

use gossip_collections::BTreeMap;

use super::head::{Millis, Published, SenderHead, clock};
use super::table::Heads;
use crate::broadcast::log::origin::Origin;
use crate::identity::{Identity, NodeId};
use crate::snapshot::{Reader, list};
use crate::time::Instant;
use crate::wire::ClusterKey;

/// Returns the Unix time of `Instant::ZERO`, given simultaneous readings of both clocks.
fn epoch((at, unix_ms): (Instant, u64)) -> Millis {
    (-clock(at)).saturating_add_unsigned(unix_ms)
}

impl Heads {
    pub(crate) fn revision(&self) -> u64 {
        self.revision
    }

    /// Serialises the heads. Writes nothing if this node has never seen another member.
    ///
    /// `first_undelivered` returns a publisher's first message that has been received, but not delivered yet. A restart
    /// loses that message, so it is saved as missing.
    pub(crate) fn put(
        &self,
        wall: (Instant, u64),
        records: &BTreeMap<NodeId, Box<Origin>>,
        first_undelivered: &dyn Fn(Identity) -> Option<u64>,
        out: &mut Vec<u8>,
    ) {
        if self.expected_since == Millis::MAX {
            return;
        }
        let date = |time: Millis| time.saturating_add(epoch(wall)).to_be_bytes();
        out.extend(date(self.expected_since));
        list(out, self.heads.iter(), |out, (origin, head)| {
            out.extend(origin.id.as_bytes());
            out.extend(origin.generation.to_be_bytes());
            for message in [head.first, head.last] {
                out.extend(message.number.to_be_bytes());
                out.extend(date(message.at));
            }
            out.extend(head.quiet_through.to_be_bytes());
            let record = records.get(&origin.id).and_then(|latest| latest.record(origin.generation));
            out.extend(self.accounted_through(head, record, first_undelivered(*origin)).to_be_bytes());
        });
    }

    /// Returns the sequence number up to which every expected message has been delivered or reported as lost.
    fn accounted_through(&self, head: &SenderHead, record: Option<&Origin>, first_undelivered: Option<u64>) -> u64 {
        let expected_after = head.expected_after(self.expected_since).unwrap_or(head.first.number);
        let Some((_, high)) = head.covered.filter(|_| head.missing_start(self.expected_since).is_none()) else {
            return expected_after;
        };
        let first_missing = record.and_then(|record| record.first_unreported(expected_after));
        let first_owed = first_missing.into_iter().chain(first_undelivered).min();
        first_owed.map_or(high, |first| first.saturating_sub(1)).max(expected_after)
    }

    /// Replaces the heads with those written by [`Self::put`]. Returns `None` if the data is corrupt.
    pub(crate) fn restore(&mut self, wall: (Instant, u64), key: &ClusterKey, bytes: &[u8]) -> Option<()> {
        if bytes.is_empty() {
            return Some(());
        }
        let reader = &mut Reader::new(bytes);
        // Clamp to the present, because the wall clock may have moved backwards.
        let time = |date| Millis::from_be_bytes(date).saturating_sub(epoch(wall)).min(clock(wall.0));
        let number = |reader: &mut Reader<'_>| reader.array().map(u64::from_be_bytes);
        self.expected_since = time(reader.array()?);
        let heads = reader.list(|reader| {
            let origin = Identity::new(NodeId::from_bytes(reader.array()?), number(reader)?);
            let first = Published { number: number(reader)?, at: time(reader.array()?) };
            let last = Published { number: number(reader)?, at: time(reader.array()?) };
            let quiet_through = number(reader)?;
            let baseline = Some(number(reader)?);
            let head = SenderHead { first, quiet_through, baseline, ..SenderHead::new(key.short(origin), last) };
            [1, first.number, last.number, quiet_through].is_sorted().then_some((origin, head))
        })?;
        self.heads = heads.into_iter().collect();
        Some(())
    }
}
