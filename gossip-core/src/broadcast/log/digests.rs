//! Summarises the history for anti-entropy, as a fingerprint and as a digest of each publisher's sequence range.

use core::time::Duration;

use gossip_collections::SmallVec;

use super::{Log, Retention};
use crate::broadcast::moment::Moment;
use crate::broadcast::timing;
use crate::identity::{Identity, NodeId};
use crate::time::Instant;
use crate::wire::broadcast::{Announcement, ShortId};
use crate::wire::{Item as _, Writer};

impl Log {
    /// Marks the messages that have become old enough to appear in digests and the fingerprint.
    pub(crate) fn age(&mut self, now: Instant, retention: &Retention) {
        let after = retention.settled_after;
        let young = now.saturating_sub(after) + Duration::from_micros(u64::from(after.is_zero()));
        while let Some(id) = self.history.next_aged(young) {
            if let Some(origin) = self.record_mut(id) {
                origin.last_aged = origin.last_aged.max(id.sequence);
            }
            if self.origins.get(&id.origin).is_none_or(|latest| latest.generation != id.generation) {
                self.history.exclude_from_fingerprint([id].into_iter());
            }
        }
    }

    /// Returns the fingerprint of the history. If two members' fingerprints keep matching, they hold the same messages.
    pub(crate) fn fingerprint(&mut self, now: Instant, retention: &Retention) -> u32 {
        self.forget_old(now, retention);
        self.age(now, retention);
        self.history.fingerprint(now, retention.compared_until())
    }

    /// Whether a member with this fingerprint appears to hold the same messages as this node. Messages enter and leave
    /// the fingerprint by age, and members measure slightly different ages for the same message. A difference is
    /// therefore ignored if messages near either age limit explain it.
    pub(crate) fn agrees(&mut self, now: Instant, retention: &Retention, fingerprint: u32) -> bool {
        let difference = self.fingerprint(now, retention) ^ fingerprint;
        let skew = timing::skew(retention.settled_after);
        let changes = [retention.settled_after, retention.compared_until()].into_iter().flat_map(|age| {
            self.history.arrived(Moment::before(now, age + skew), Moment::before(now, age.saturating_sub(skew)))
        });
        difference == 0 || is_xor_of_subset(difference, changes)
    }

    /// Whether the fingerprint is stable: no message has arrived recently, and none is near the age at which it leaves
    /// the fingerprint.
    pub(crate) fn is_steady(&self, now: Instant, retention: &Retention) -> bool {
        let recent = (Duration::ZERO, timing::recent_given(retention.settled_after));
        let leaving = (retention.compared_until(), retention.settled_after * 2);
        [recent, leaving].into_iter().all(|(age, margin)| {
            let from = Moment::before(now, age.saturating_add(margin));
            self.history.arrived(from, Moment::before(now, age) + margin).next().is_none()
        })
    }

    /// Returns the stored sequence range of each origin and generation, in ascending order from `start`.
    pub(crate) fn digest_from(&self, start: Option<Identity>) -> impl Iterator<Item = Announcement> {
        let origins = self.origins.range(start.map_or(NodeId::from_bytes([0; 16]), |start| start.id)..);
        let entries = origins.flat_map(|(id, latest)| {
            let records = latest.former.iter().filter(|record| record.has_application_messages).chain([&**latest]);
            records.filter(|record| record.has_messages_to_announce()).map(|record| record.announcement(*id))
        });
        entries.filter(move |entry| Some(entry.origin) >= start)
    }

    /// Writes as many of the stored sequence ranges as fit, continuing where the previous digest ended.
    pub(crate) fn write_digest(&mut self, tag: u8, packet: &mut Writer<'_>) {
        let last = self.announced;
        let later = self.digest_from(Some(last)).skip_while(|entry| entry.origin == last);
        let mut entries = later.chain(self.digest_from(None).take_while(|entry| entry.origin <= last));
        let mut announced = last;
        let written = packet.list(tag, |w| {
            let Some(entry) = entries.next() else { return Ok(false) };
            entry.write(w)?;
            announced = entry.origin;
            Ok(true)
        });
        drop(entries);
        self.announced = announced;
        if written == 0 {
            // Send the digest even if it is empty, since a member without messages has the most to catch up on.
            _ = packet.section(tag, |_| Ok(()));
        }
    }
}

/// Maximum number of short ids that may be combined to explain a fingerprint difference. Fingerprints have 32 bits, so
/// 32 ids would explain almost any difference by chance.
const MAX_CHANGES: usize = 12;

/// Whether `difference` is the XOR of a subset of `ids`, determined by Gaussian elimination.
fn is_xor_of_subset(difference: u32, ids: impl Iterator<Item = ShortId>) -> bool {
    let reduce = |id: u32, basis: &[u32]| basis.iter().fold(id, |id, one| id.min(id ^ one));
    let mut basis: SmallVec<u32, MAX_CHANGES> = SmallVec::new();
    for (count, id) in ids.enumerate() {
        if count == MAX_CHANGES {
            return false;
        }
        let id = reduce(id.0, &basis);
        if id != 0 {
            basis.push(id);
        }
    }
    reduce(difference, &basis) == 0
}
