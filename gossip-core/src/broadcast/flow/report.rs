//! The receiver's side of flow control: reports to a publisher which messages have arrived and how far local readers
//! lag.

use core::num::NonZeroU64;
use core::time::Duration;

use crate::broadcast::log::Retention;
use crate::broadcast::log::gaps::CHECK_INTERVAL;
use crate::broadcast::log::origin::Origin;
use crate::broadcast::{Broadcast, timing};
use crate::identity::Identity;
use crate::peer::Peer;
use crate::protocol::Cx;
use crate::wire::flow::{MAX_WANTED_BYTES, Question, Report};
use crate::wire::{Writer, tag};

/// Approximate limit on the total size of the messages that one report requests.
const MAX_REQUESTED_BYTES: usize = 64 << 10;
/// Once a repair has stalled for this long, this node requests missing messages even if other repairs have exhausted
/// the rate limit. Otherwise the origin would consider this node stuck.
const STARVED_AFTER: Duration = Duration::from_secs(2);
/// Approximate total size of the messages that a stalled repair requests while the rate limit is exhausted.
const MIN_REQUESTED_BYTES: usize = 4 << 10;

impl<P: Peer> Broadcast<P> {
    /// Writes the response to a progress query. If broadcast or repair is disabled, the response confirms all messages.
    pub(in crate::broadcast) fn write_report(
        &mut self,
        cx: &mut Cx<'_, P>,
        of: Identity,
        question: &Question,
        packet: &mut Writer<'_>,
    ) {
        let readers = &self.flow.readers;
        let unread = readers.unread_in_node.saturating_add(readers.unread_in_driver) as u64;
        let mut wanted = [0; MAX_WANTED_BYTES];
        let mut report =
            Report { token: question.token, received: question.mark, unread, dropped: readers.dropped, wanted: &[] };

        let average_bytes = self.log.history.average_bytes();
        let takes_part = cx.config.broadcast.enabled && cx.config.broadcast.repair;
        if let Some(origin) = takes_part.then(|| self.log.origin(cx.now, &Retention::new(cx), true, of)).flatten() {
            let (received, repair_through) = record_query(cx, origin, question);
            let last = repair_through.min(received.saturating_add(8 * MAX_WANTED_BYTES as u64));
            let stalled_since = origin.progress.as_ref().and_then(|progress| progress.stalled_since);
            let bytes = match stalled_since {
                _ if self.pull_rate_limit.allows(cx.now) => MAX_REQUESTED_BYTES,
                Some(since) if cx.now >= since + STARVED_AFTER => MIN_REQUESTED_BYTES,
                _ => 0,
            };
            let most = bytes.div_ceil(average_bytes);
            let mut len = 0;
            for sequence in (received..last).map(|before| before + 1).filter(|it| !origin.contains(*it)).take(most) {
                let bit = (sequence - received - 1) as usize;
                wanted[bit / 8] |= 1 << (bit % 8);
                len = bit / 8 + 1;
                cx.stats.broadcast_pulls += 1;
                self.pull_rate_limit.spend(average_bytes);
            }
            if len > 0 {
                origin.asked = Some(cx.now);
                // Only anti-entropy can fetch the messages that the origin has released.
                let released = origin.missing(1, question.released).next();
                origin.unrequested = released.and_then(NonZeroU64::new);
            }
            if question.confirmed < question.released {
                self.log.holes_at.get_or_insert(cx.now + CHECK_INTERVAL);
            }
            report.received = received;
            report.wanted = &wanted[..len];
        }
        _ = packet.section(tag::FLOW_REPORT, |w| report.write(w));
    }
}

/// Records a progress query, and returns the sequence numbers `(received, repair_through)`. This node has every message
/// up to `received` that the origin still retains. Missing messages up to `repair_through` are overdue and should be
/// requested.
fn record_query<P: Peer>(cx: &Cx<'_, P>, origin: &mut Origin, question: &Question) -> (u64, u64) {
    if question.confirmed < question.released {
        origin.expect_from(cx.now, question.confirmed + 1);
    }
    let known = question.released.max(question.confirmed);
    let first = known.saturating_add(1);
    origin.begin(first);
    let received = origin.missing(first, origin.top).next().map_or(origin.top.max(known), |missing| missing - 1);

    let progress = origin.progress.get_or_insert_default();
    progress.released = question.released;
    progress.asked_at = cx.now;
    if core::mem::replace(&mut progress.received, received) != received {
        progress.stalled_since = None;
    }
    let propagation_time = timing::propagation_time(cx.table);
    if received < question.mark && cx.now >= *progress.stalled_since.get_or_insert(cx.now) + propagation_time {
        // While the origin's messages are still arriving, any missing ones above the highest received sequence number
        // are probably just queued in transit, so do not request them yet.
        let is_arriving = cx.now < origin.heard + timing::settled_after(cx).max(propagation_time);
        let overdue = if is_arriving { origin.top.min(question.mark) } else { question.mark };
        progress.repair_through = progress.repair_through.max(overdue);
    }
    (received, progress.repair_through)
}
