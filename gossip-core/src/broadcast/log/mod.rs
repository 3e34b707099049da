//! Tracks the sequence numbers received from each publisher (*origin*), to detect duplicates and gaps, and caches
//! recent messages in the history.

mod digests;
mod former;
pub(super) mod gaps;
pub(super) mod heads;
pub(super) mod history;
mod ordered;
pub(super) mod origin;
mod overdue;
pub(super) mod retained;
mod schedule;

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::time::Duration;

use gossip_collections::BTreeMap;

use self::gaps::{CHECK_INTERVAL, EVICTED_TIMEOUT};
use self::heads::exchange::Exchange;
use self::heads::table::{Heads, SeenMessage};
use self::history::{History, Inserted};
use self::origin::Origin;
use self::retained::Retained;
use super::message::{MessageId, StoredMessage};
use super::moment::Moment;
use super::timing;
use crate::identity::{Identity, NodeId};
use crate::peer::Peer;
use crate::protocol::Cx;
use crate::random::{MapHasher, Rng};
use crate::time::Instant;
use crate::window::MAX_SEQUENCE_GAP;

#[derive(Debug)]
pub(crate) struct Log {
    /// The record of each origin's latest generation. Records are boxed because B-tree nodes are about half empty.
    origins: BTreeMap<NodeId, Box<Origin>>,
    former: FormerGenerations,
    pub(crate) history: History,
    pub(crate) retained: Retained,
    /// The last generation that was listed in a digest. The next digest continues after it.
    announced: Identity,
    /// Where the search for an origin to evict resumes.
    checked: NodeId,
    pub(crate) heads: Heads,
    pub(crate) head_exchange: Exchange,
    /// When to next check whether a publisher's first or last messages were lost.
    review_at: Instant,
    /// When to next remove the records of publishers that are no longer members.
    sweep_at: Instant,
    /// When to next check for missing sequence numbers.
    pub(crate) holes_at: Option<Instant>,
    /// Lost ranges that have not been reported yet, as `(first, last, count)`.
    pub(crate) given_up: Vec<(Identity, (u64, u64, u64))>,
}

/// Bookkeeping for the records of messages that publishers sent before they restarted. See [`former`].
#[derive(Debug, Default)]
struct FormerGenerations {
    /// Number of records.
    count: usize,
    /// The earliest time for the next check, which drops expired records and announces the remaining ones again.
    next_check_at: Instant,
    /// Number of records to skip in the next digest, because earlier digests listed them.
    digest_offset: usize,
}

/// Size and age limits of the log.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Retention {
    pub(super) history: Duration,
    history_bytes: usize,
    max_messages: usize,
    /// The age at which anti-entropy starts to cover a message.
    settled_after: Duration,
    max_origins: usize,
    /// Maximum distance between a missing sequence number and the highest one received.
    span: u64,
    /// Minimum time to keep the record of an idle publisher. Under a memory budget, this node may evict messages from
    /// its history while other members still offer them. Without the record, it would deliver those messages a second
    /// time.
    origins_kept_for: Duration,
}

impl Retention {
    pub(crate) fn new<P: Peer>(cx: &Cx<'_, P>) -> Self {
        Self::given(cx, timing::settled_after(cx))
    }

    /// Like [`Self::new`], with a precomputed [`timing::settled_after`].
    pub(crate) fn given<P: Peer>(cx: &Cx<'_, P>, settled_after: Duration) -> Self {
        let config = &cx.config.broadcast;
        let history = timing::retention_time_given(cx, settled_after);
        // The pull and push-pull modes rely on anti-entropy alone, so in those modes anti-entropy must cover even the
        // newest messages.
        let settled_after = if config.mode.compares() { Duration::ZERO } else { settled_after };
        let (history_bytes, max_origins) = (config.history_bytes, config.max_origins);
        let span = MAX_SEQUENCE_GAP.min(cx.budget.sequence_span as u64);
        let origins_kept_for = if cx.budget.is_set() { history } else { Duration::ZERO };
        // Leave one spare entry, because a new message is inserted before the oldest is evicted.
        let max_messages = cx.budget.rows - 1;
        Self { history, history_bytes, max_messages, settled_after, max_origins, span, origins_kept_for }
    }

    /// Returns the history's size limit in bytes. While the history holds too many messages, returns 0 to force
    /// eviction.
    fn max_bytes(&self, history: &History) -> usize {
        if history.len() > self.max_messages { 0 } else { self.history_bytes }
    }

    /// Age at which a message leaves the fingerprint. The last fifth of the retention period is excluded, because other
    /// members may already have dropped messages that old.
    fn compared_until(&self) -> Duration {
        self.history * 4 / 5
    }
}

/// Properties of an arriving message.
pub(crate) struct Incoming {
    /// Whether the origin is a known member. Members are admitted even if the origin table is full.
    pub(crate) is_from_member: bool,
    /// Short name of the origin.
    pub(crate) origin: u32,
    /// Age in tenths of a second.
    pub(crate) age: u16,
    /// Whether the message arrived late even though this node was a member when it was published.
    pub(crate) late: bool,
    /// Earlier messages that have been missing for longer than this are declared lost.
    pub(crate) give_up_after: Duration,
}

/// The result of accepting a message.
pub(crate) struct Accepted {
    pub(crate) inserted: Inserted,
    /// Number of earlier messages from the origin that have now timed out.
    pub(crate) given_up: u64,
    /// The sequence range of the timed-out messages, if any. Always `None` for a new origin.
    pub(crate) gap: Option<(u64, u64)>,
}

impl Log {
    pub(crate) fn new(rng: &mut Rng) -> Self {
        let history = History::new(MapHasher::new(rng));
        Self {
            origins: BTreeMap::new(),
            former: FormerGenerations::default(),
            history,
            retained: Retained::default(),
            announced: Identity::new(NodeId::from_bytes([0; 16]), 0),
            checked: NodeId::from_bytes([0; 16]),
            heads: Heads::new(),
            head_exchange: Exchange::default(),
            review_at: Instant::ZERO,
            sweep_at: Instant::ZERO,
            holes_at: None,
            given_up: Vec::new(),
        }
    }

    /// Returns the record of the generation that sent a message.
    fn record(&self, id: MessageId) -> Option<&Origin> {
        self.origins.get(&id.origin)?.record(id.generation)
    }

    fn record_mut(&mut self, id: MessageId) -> Option<&mut Origin> {
        self.origins.get_mut(&id.origin)?.record_mut(id.generation)
    }

    /// Whether a message was received or declared lost. Once the record of a publisher's earlier generation has been
    /// dropped, this is true for all messages of that generation.
    pub(crate) fn knows(&self, id: MessageId) -> bool {
        let Some(latest) = self.origins.get(&id.origin) else { return false };
        match latest.record(id.generation) {
            Some(origin) => origin.contains(id.sequence),
            None => id.generation < latest.first_open_generation,
        }
    }

    /// Returns when the origin last indicated that it is retaining this message until this node confirms it.
    pub(crate) fn kept_by_origin_at(&self, id: MessageId) -> Option<Instant> {
        let progress = self.record(id)?.progress.as_ref()?;
        (id.sequence > progress.released).then_some(progress.asked_at)
    }

    /// Records and stores a message. Returns `None` if it is a duplicate or the origin table is full.
    pub(crate) fn accept(
        &mut self,
        now: Instant,
        retention: &Retention,
        incoming: &Incoming,
        held: StoredMessage,
    ) -> Option<Accepted> {
        let Incoming { is_from_member: known, origin: origin_short, age, late, give_up_after } = *incoming;
        let MessageId { origin: id, generation, sequence } = held.id();
        let held = self.replace_across_generations(held);

        let origin = self.origin(now, retention, known, Identity::new(id, generation))?;
        if origin.contains(sequence) {
            return None;
        }
        origin.has_application_messages |= held.is_for_application();
        let first = origin.from.max(origin.floor().saturating_add(1));
        let heard = origin.from > 0;
        origin.begin(sequence);
        let starts_late = origin.record_arrival(now, sequence, late);
        let skips = sequence > origin.top.saturating_add(1).max(origin.from);
        // Messages that precede the first one seen from this origin do not count as missed.
        origin.set_span(retention.span);
        let overrun = origin.insert(sequence);
        let last_overrun = sequence.saturating_sub(retention.span);
        if heard && overrun > 0 && first <= last_overrun {
            origin.add_loss(now, (first, last_overrun, overrun.min(last_overrun - first + 1)));
        }
        let overdue = origin.look_for_holes(now, sequence, give_up_after);
        let given_up = overdue.map_or(0, |(_, _, count)| count);
        let gap = overdue.map(|(first, last, _)| (first, last));
        origin.heard = now;
        origin.held += 1;
        origin.first_held = origin.first_held.min(sequence);
        if skips || starts_late || overrun > 0 {
            self.holes_at.get_or_insert(now + CHECK_INTERVAL);
        }

        let age = Duration::from_millis(100) * u32::from(age);
        self.update_head(now, &held, origin_short, age);
        let inserted = self.history.push(now, Moment::before(now, age), held, origin_short);
        self.forget_old(now, retention);
        Some(Accepted { inserted, given_up, gap })
    }

    fn update_head(&mut self, now: Instant, message: &StoredMessage, short_name: u32, age: Duration) {
        let is_for_subscribers = message.is_for_subscribers();
        if !is_for_subscribers && self.heads.is_empty() {
            return;
        }
        let id = message.id();
        let Some(record) = self.origins.get_mut(&id.origin).and_then(|it| it.record_mut(id.generation)) else { return };
        let seen = SeenMessage { origin: id.origin(), short_name, number: id.sequence, age, is_for_subscribers };
        self.heads.record_message(now, &seen, record);

        if id.sequence < record.from
            && let Some(after) = self.heads.expected_after(now, &seen)
            && record.watch_holes_after(after)
        {
            self.holes_at.get_or_insert(now + CHECK_INTERVAL);
        }
    }

    /// Declares messages lost if their origin has evicted them or they have been missing for the whole retention
    /// period. Returns the origins whose digests are needed to find out whether missing messages are still available.
    pub(crate) fn check_holes(&mut self, now: Instant, retention: &Retention) -> Vec<Identity> {
        let mut to_ask = Vec::new();
        let overflows =
            self.history.bytes() >= retention.history_bytes / 4 * 3 || self.history.len() >= retention.max_messages;
        self.holes_at = None;
        for (id, origin) in self.origins.iter_mut().filter(|(_, origin)| origin.has_holes()) {
            let identity = Identity::new(*id, origin.generation);
            let dropped =
                origin.declare_evicted_lost(now, EVICTED_TIMEOUT.max(retention.settled_after * 25), overflows);
            let old = origin.look_for_holes(now, origin.top, retention.history);
            dropped.into_iter().chain(old).for_each(|numbers| origin.add_loss(now, numbers));
            self.given_up.extend(origin.take_loss(now).map(|numbers| (identity, numbers)));
            self.holes_at = Some(now + CHECK_INTERVAL);
            to_ask.extend(origin.needs_digest(now.saturating_sub(CHECK_INTERVAL)).then_some(identity));
        }
        to_ask
    }

    /// Returns or creates the record for one generation of a publisher. Returns `None` if the table is full, or if the
    /// generation is so old that its record has been dropped permanently.
    pub(crate) fn origin(
        &mut self,
        now: Instant,
        retention: &Retention,
        known: bool,
        of: Identity,
    ) -> Option<&mut Origin> {
        if self.origins.len() >= retention.max_origins && !self.origins.contains_key(&of.id) {
            // Always admit an origin that is a member, or its messages would not be forwarded. The size of the member
            // table bounds the number of such origins.
            let is_crowded = known && self.origins.len() >= 2 * retention.max_origins;
            if !known {
                // To make space for a non-member, restart the eviction scan at the digest cursor instead of letting the
                // scan advance, so that a flood of non-members cannot evict every other origin.
                self.checked = self.announced.id;
            }
            let made_room =
                self.forget_origin(now, if is_crowded { Duration::ZERO } else { retention.origins_kept_for });
            if known && self.origins.len() >= retention.max_origins {
                // Evict a second origin, so that a table that has grown beyond its limit shrinks again.
                self.forget_origin(now, retention.history);
            }
            made_room.or(known.then_some(()))?;
        }
        let latest = self.origins.entry(of.id).or_insert_with(|| Box::new(self.heads.new_record(now, of)));
        if latest.generation != of.generation {
            return self.other_generation(now, retention, of);
        }
        self.origins.get_mut(&of.id).map(Box::as_mut)
    }

    /// Evicts the longest-idle origin among a small sample, if it has been idle for at least `silence`. Origins that
    /// have messages in the history are skipped.
    fn forget_origin(&mut self, now: Instant, silence: Duration) -> Option<()> {
        let start = self.checked;
        let next = || self.origins.range(start..).chain(self.origins.iter()).take(32);
        self.checked = *next().last()?.0;
        let unused = next().filter(|(_, origin)| origin.is_unused());
        let silent = unused.min_by_key(|(_, origin)| origin.heard);
        let id = *silent.filter(|(_, origin)| now.since(origin.heard) >= silence)?.0;
        self.origins.remove(&id).map(|_| ())
    }

    pub(crate) fn forget_old(&mut self, now: Instant, retention: &Retention) {
        let oldest = now.saturating_sub(retention.history);
        while let Some(evicted) = self.history.pop_old(oldest, retention.max_bytes(&self.history)) {
            let id = evicted.held.id();
            if evicted.published_at.age(now) <= retention.history {
                self.retained.offer(now, &self.history, evicted);
            }
            if let Some(origin) = self.record_mut(id) {
                // The count restarts at 0 if the origin's record was evicted in the meantime.
                origin.held = origin.held.saturating_sub(1);
                let next = origin.first_held.max(id.sequence.saturating_add(1));
                origin.first_held = if origin.held == 0 { u64::MAX } else { next };
            }
        }
    }
}
