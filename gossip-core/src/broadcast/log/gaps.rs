//! Detects permanently lost messages and reports them to the application as gaps.

use core::time::Duration;

#[cfg(feature = "kv")]
use gossip_collections::BTreeSet;

use super::Retention;
#[cfg(feature = "kv")]
use crate::broadcast::MessageId;
use crate::broadcast::moment::Moment;
use crate::broadcast::pull::walk::SINGLE_PAGE;
use crate::broadcast::{Broadcast, Intent};
use crate::event::Event;
use crate::identity::Identity;
use crate::membership::Status;
use crate::peer::Peer;
use crate::protocol::{Cx, Source, Target};
use crate::wire::heads::{Digest, Head};
use crate::wire::pages::Cursor;
use crate::wire::tag;

/// Interval between checks while any sequence numbers are missing.
pub(crate) const CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// How long to wait for other members to supply a message that its origin has evicted.
pub(crate) const EVICTED_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum number of publishers that are asked, in one check, which messages they still hold.
const MAX_ASKED: usize = 4;
/// Interval between sweeps that remove the records of old origins.
const SWEEP_INTERVAL: Duration = Duration::from_secs(60);

pub(crate) fn report_gap<P>(cx: &mut Cx<'_, P>, origin: Identity, first: u64, last: u64) {
    cx.stats.broadcast_gaps += 1;
    cx.events.push(Event::Gap { origin, first, last });
}

impl<P: Peer> Broadcast<P> {
    /// Whether this node had joined by the given time. A message published before the node joined is not reported as a
    /// gap.
    pub(in crate::broadcast) fn was_member_at(&self, at: Moment) -> bool {
        self.joined.is_none_or(|joined| at >= joined.into())
    }

    /// Reports missing messages that can no longer be in any member's history, even if their origin publishes nothing
    /// more.
    pub(in crate::broadcast) fn detect_gaps(&mut self, cx: &mut Cx<'_, P>) {
        if self.joined.is_none() && cx.table.live().len() > 1 {
            self.joined = Some(cx.now);
            self.log.heads.record_join(cx.now);
        }
        if self.log.holes_at.is_some_and(|at| at <= cx.now) {
            let mut origins = self.log.check_holes(cx.now, &Retention::new(cx));
            if origins.len() > MAX_ASKED {
                cx.rng.shuffle(&mut origins);
            }
            let rows = origins.iter().filter_map(|of| cx.table.find(of.id).filter(|row| cx.table.is_member(*row, *of)));
            let live = rows.filter(|row| cx.config.broadcast.repair && cx.table.row(*row).status.is_live());
            for row in live.take(MAX_ASKED) {
                let cursor = Cursor { token: SINGLE_PAGE, start: Some(cx.table.row(row).member) };
                self.intents.push(cx.stats, Target::member(cx.table, row), Intent::Compare(cursor));
            }
        }
        self.check_former_generations(cx);
        if cx.now >= self.log.review_at && self.log.given_up.is_empty() {
            self.review_heads(cx);
            self.forget_old_origins(cx);
        }
        for (origin, (first, last, count)) in core::mem::take(&mut self.log.given_up) {
            cx.stats.broadcast_missed = cx.stats.broadcast_missed.saturating_add(count);
            self.log.heads.record_gap(origin, first, last);
            report_gap(cx, origin, first, last);
        }
    }

    /// Detects the loss of a publisher's first or last messages. Such a loss leaves no hole in the sequence, so it is
    /// detected from the publisher's *head*, the record of its first and last sequence numbers.
    ///
    /// This check needs no timer of its own, because membership probes wake the node regularly.
    fn review_heads(&mut self, cx: &Cx<'_, P>) {
        let log = &mut self.log;
        log.review_at = cx.now + CHECK_INTERVAL;
        let report = |origin, numbers| log.given_up.push((origin, numbers));
        if log.heads.review(cx.now, cx.me.id, Retention::new(cx).history, &mut log.origins, report) {
            log.holes_at.get_or_insert(cx.now + CHECK_INTERVAL);
        }

        // A node with a memory budget cannot afford to store a head (first and last sequence numbers) for every member.
        log.heads.members = if cx.budget.is_set() { 0 } else { cx.config.membership.max_members };
        // Delay eviction until this node has had time to learn the membership, because heads are restored from disk
        // before their members are known. Keep the heads of members that are down, since those members may only be
        // partitioned.
        if self.joined.is_some_and(|joined| cx.now >= joined + CHECK_INTERVAL * 2) {
            log.heads.forget_oldest(&|origin| {
                let row = cx.table.find(origin.id).map(|row| cx.table.row(row));
                row.is_none_or(|row| row.member != origin || row.status == Status::Left)
            });
        }
    }

    /// Removes origins that are no longer members, once their messages have expired everywhere.
    fn forget_old_origins(&mut self, cx: &Cx<'_, P>) {
        if cx.now < self.log.sweep_at {
            return;
        }
        self.log.sweep_at = cx.now + SWEEP_INTERVAL;
        let silence = cx.config.membership.forget_after.max(Retention::new(cx).history.saturating_mul(3));
        self.log.origins.retain(|id, origin| {
            cx.now.since(origin.heard) < silence || !origin.is_unused() || cx.table.find(*id).is_some()
        });
    }

    /// Handles a section of the anti-entropy exchange for *heads*, the first and last sequence numbers of each
    /// publisher.
    pub(crate) fn handle_heads(&mut self, cx: &mut Cx<'_, P>, from: &Source<'_, P>, tag: u8, body: &[u8]) {
        if !cx.config.broadcast.enabled || !cx.config.broadcast.repair || !from.is_known() {
            return;
        }
        let log = &mut self.log;
        if tag == tag::HEADS {
            let Ok(heads) = Head::read_all(body) else { return };
            for head in heads.iter().filter(|_| log.head_exchange.has_asked(from.sender)) {
                let record = log.origins.get(&head.origin.id).and_then(|it| it.record(head.origin.generation));
                log.heads.merge(cx.now, &head, cx.hashes.short(head.origin), record);
            }
            return;
        }

        let intent = match Digest::read(body) {
            Ok(Digest::Fingerprint(hash)) => log
                .head_exchange
                .handle_fingerprint(cx.now, &log.heads, from.sender, hash)
                .then_some(Intent::HeadRequest),
            Ok(Digest::Buckets(hashes)) => {
                log.head_exchange.handle_request(cx.rng, &log.heads, &hashes).map(Intent::Heads)
            }
            Err(_) => None,
        };
        if let Some(intent) = intent {
            self.intents.push(cx.stats, Target::answer(from), intent);
        }
    }
}

#[cfg(feature = "kv")]
impl<P: Peer> Broadcast<P> {
    /// Returns a value that changes whenever the output of [`Self::put_heads`] may have changed.
    pub(crate) fn heads_revision(&self) -> (u64, usize) {
        // A late delivery changes no head, only the number of waiting messages.
        let waiting = self.order.waiting().len() + self.fetches.open().len() + self.bulk.awaited().len();
        (self.log.heads.revision(), waiting)
    }

    pub(crate) fn put_heads(&self, cx: &Cx<'_, P>, out: &mut alloc::vec::Vec<u8>) {
        let without_content = self.fetches.open().keys().filter(|id| self.awaits_content(**id));
        let undelivered: BTreeSet<_> =
            self.order.waiting().keys().chain(without_content).chain(self.bulk.awaited().keys()).copied().collect();
        let first_undelivered = |origin: Identity| {
            let start = MessageId { origin: origin.id, generation: origin.generation, sequence: 0 };
            undelivered.range(start..).next().filter(|id| id.origin() == origin).map(|id| id.sequence)
        };
        self.log.heads.put(cx.wall, &self.log.origins, &first_undelivered, out);
    }

    /// Restores each publisher's first and last sequence numbers, as written by [`Self::put_heads`]. Returns `None` if
    /// the data is corrupt.
    pub(crate) fn restore_heads(&mut self, cx: &Cx<'_, P>, bytes: &[u8]) -> Option<()> {
        self.log.heads.restore(cx.wall, cx.hashes, bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::broadcast::log::Log;
    use crate::identity::NodeId;
    use crate::random::Rng;
    use crate::time::Instant;

    #[test]
    fn busy_origins_do_not_let_a_full_table_grow() {
        let retention = Retention {
            history: CHECK_INTERVAL,
            history_bytes: 0,
            max_messages: 0,
            settled_after: Duration::ZERO,
            max_origins: 100,
            span: 1,
            origins_kept_for: Duration::ZERO,
        };
        let mut log = Log::new(&mut Rng::new([0; 32]));
        for number in 0..2000_u128 {
            let origin = Identity::new(NodeId::from_bytes(number.to_be_bytes()), 1);
            let now = Instant::ZERO + CHECK_INTERVAL * number as u32;
            log.origin(now, &retention, true, origin).unwrap().held = usize::from(number < 32);
        }
        assert!(log.origins.len() <= 101, "{}", log.origins.len());
    }
}
