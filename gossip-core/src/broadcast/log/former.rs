//! Repairs the messages that an origin sent before it restarted.
//!
//! A [generation](crate::membership) of an [origin](crate::broadcast) becomes *former* once this node sees a later one.
//! The messages of a former generation are excluded from anti-entropy fingerprints, so a member cannot detect that it
//! has missed one of them. Members that hold such messages therefore announce them proactively, in a separate digest.
//!
//! The record of a former generation is *closed* when its messages have left the history. From then on, all messages of
//! that generation are treated as already received, so that none is delivered twice.

use core::time::Duration;

use super::gaps::CHECK_INTERVAL;
use super::origin::Origin;
use super::{Log, Retention};
use crate::broadcast::message::StoredMessage;
use crate::broadcast::{Broadcast, Intent, MessageId};
use crate::config::BroadcastMode;
use crate::identity::{Identity, NodeId};
use crate::membership::MemberIndex;
use crate::peer::Peer;
use crate::protocol::{Cx, Target};
use crate::time::Instant;
use crate::wire::broadcast::Announcement;
use crate::wire::{Item as _, Writer, tag};

/// Maximum number of earlier generations (runs before a restart) tracked per publisher. The total across all publishers
/// is limited to `broadcast.max_origins`.
const MAX_FORMER_PER_ORIGIN: usize = 64;

impl Log {
    /// Returns or creates the record for a generation other than the origin's latest known one.
    ///
    /// A newer generation becomes the latest. For an older generation, returns `None` if that generation is closed or
    /// the record limit is reached.
    pub(super) fn other_generation(
        &mut self,
        now: Instant,
        retention: &Retention,
        of: Identity,
    ) -> Option<&mut Origin> {
        let latest = self.origins.get_mut(&of.id)?.as_mut();
        let has_capacity = latest.former.len() < MAX_FORMER_PER_ORIGIN && self.former.count < retention.max_origins;

        if of.generation < latest.generation {
            if latest.record(of.generation).is_none() && has_capacity && of.generation >= latest.first_open_generation {
                let at = latest.former.partition_point(|record| record.generation < of.generation);
                latest.former.insert(at, self.heads.new_record(now, of));
                self.former.count += 1;
            }
            return latest.record_mut(of.generation);
        }

        let mut replaced = core::mem::replace(latest, self.heads.new_record(now, of));
        latest.former = core::mem::take(&mut replaced.former);
        latest.first_open_generation = replaced.first_open_generation;

        // The protocol excludes messages from former generations from fingerprints.
        let identity = Identity::new(of.id, replaced.generation);
        let held_numbers = (replaced.first_held..=u64::MAX).take(2 * replaced.held);
        self.history.exclude_from_fingerprint(held_numbers.map(|number| MessageId::new(identity, number)));

        if has_capacity {
            latest.former.push(replaced);
            self.former.count += 1;
        } else {
            self.given_up.extend(latest.close(replaced).map(|numbers| (identity, numbers)));
        }
        Some(latest)
    }

    /// Applies a new message's replacement key to the other generations of its origin. Of two messages with the same
    /// topic and key, that of the earlier generation is withdrawn. Returns the entry to store for the new message.
    pub(crate) fn replace_across_generations(&mut self, held: StoredMessage) -> StoredMessage {
        let StoredMessage::Content(message, _) = &held else { return held };
        let id = message.id;
        let Some((key, latest)) = message.key().and_then(|key| Some((key, self.origins.get(&id.origin)?))) else {
            return held;
        };
        for generation in
            latest.records().map(|record| record.generation).filter(|generation| *generation != id.generation)
        {
            match self.history.find_key(Identity::new(id.origin, generation), message.topic(), key) {
                Some(index) if generation < id.generation => _ = self.history.withdraw(index),
                Some(_) => return StoredMessage::Withdrawn { id, class: held.class(), back: 0 },
                None => (),
            }
        }
        held
    }

    /// Whether this node tracks an earlier generation of a message's origin.
    pub(crate) fn has_generation_before(&self, id: MessageId) -> bool {
        self.generations_before(id).next().is_some()
    }

    /// Whether any message in a digest's entry is missing.
    pub(crate) fn lacks_any(&self, entry: &Announcement) -> bool {
        let last = MessageId::new(entry.origin, entry.last);
        !self.knows(last) || self.record(last).is_some_and(|it| it.missing(entry.first, entry.last).next().is_some())
    }

    /// Returns when a message last arrived from an earlier generation of a message's origin.
    pub(crate) fn last_arrival_before(&self, id: MessageId) -> Option<Instant> {
        self.generations_before(id).map(|record| record.heard).max()
    }

    fn generations_before(&self, id: MessageId) -> impl Iterator<Item = &Origin> {
        let former = self.origins.get(&id.origin).into_iter().flat_map(|latest| &latest.former);
        former.filter(move |record| record.generation < id.generation)
    }

    /// Drops the records of publishers' earlier generations that have no messages in the history and have been idle for
    /// `retention_time`. Any messages still missing from those generations are declared lost.
    fn close_old_generations(&mut self, now: Instant, retention_time: Duration) {
        let is_old = |record: &Origin| record.held == 0 && now >= record.heard + retention_time;
        for (id, latest) in self.origins.iter_mut() {
            while let Some(index) = latest.former.iter().position(is_old) {
                let record = latest.former.remove(index);
                let identity = Identity::new(*id, record.generation);
                self.given_up.extend(latest.close(record).map(|numbers| (identity, numbers)));
                self.former.count -= 1;
            }
        }
    }

    /// Returns the publishers' earlier generations (runs before a restart) whose messages should be announced.
    /// Generations that sent only key-value updates are skipped, because the key-value store has its own repair
    /// mechanism.
    fn former_to_announce(&self) -> impl Iterator<Item = (NodeId, &Origin)> {
        let records = self.origins.iter().flat_map(|(id, latest)| latest.former.iter().map(|record| (*id, record)));
        records.filter(|(_, record)| record.has_application_messages && record.has_messages_to_announce())
    }

    pub(crate) fn has_former_to_announce(&self) -> bool {
        self.former.count > 0 && self.former_to_announce().next().is_some()
    }

    /// Writes a digest of the messages that publishers sent before they restarted. If the entries do not all fit, the
    /// next digest continues with the rest.
    pub(crate) fn write_former_digest(&mut self, packet: &mut Writer<'_>) {
        let offset = self.former.digest_offset;
        let mut records = self.former_to_announce().skip(offset);
        let mut is_complete = false;
        let written = packet.list(tag::MESSAGE_DIGEST, |w| {
            let Some((id, record)) = records.next() else {
                is_complete = true;
                return Ok(false);
            };
            record.announcement(id).write(w).map(|()| true)
        });
        drop(records);
        self.former.digest_offset = if is_complete { 0 } else { offset + written };
    }
}

impl<P: Peer> Broadcast<P> {
    /// Periodically drops the expired records of publishers' earlier generations, and announces the rest to a random
    /// member. This needs no timer, because membership probes wake the node often enough.
    pub(super) fn check_former_generations(&mut self, cx: &mut Cx<'_, P>) {
        if self.log.former.count == 0 || cx.now < self.log.former.next_check_at {
            return;
        }
        self.log.former.next_check_at = cx.now + CHECK_INTERVAL;

        let retention = Retention::new(cx);
        self.log.forget_old(cx.now, &retention);
        self.log.age(cx.now, &retention);
        self.log.close_old_generations(cx.now, retention.history);

        if cx.config.broadcast.mode == BroadcastMode::Tree && self.log.has_former_to_announce() {
            for row in cx.table.sample(cx.rng, 1, |_| true) {
                self.announce_former_generations(cx, row);
            }
        }
    }

    /// Sends a member a digest of the messages that publishers sent before they restarted, if there are any.
    pub(in crate::broadcast) fn announce_former_generations(&mut self, cx: &mut Cx<'_, P>, to: MemberIndex) {
        if cx.config.broadcast.repair && self.log.has_former_to_announce() {
            self.intents.push(cx.stats, Target::member(cx.table, to), Intent::FormerDigest);
        }
    }
}
