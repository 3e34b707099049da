//! End-to-end flow control between a publisher and the subscribers on all members, independent of the broadcast tree.
//!
//! The origin retains its messages in a sliding *window*, and rejects new ones while the window is full. Each time it
//! has published a quarter of a window, it sets a checkpoint, the *mark*. It then polls all other members (its
//! *followers*) until they have confirmed every message up to the mark. The origin also sets a mark when other
//! publishers' traffic evicts its messages from the history.
//!
//! A follower responds with a progress *report*, which can request missing messages. Messages also age out of the
//! window, so a low-volume publisher never needs to poll.

pub(super) mod follower;
mod repair;
mod report;
mod state;
mod window;

use core::time::Duration;

use self::follower::Follower;
pub(super) use self::state::Flow;
use self::state::REVIEW_INTERVAL;
use super::log::history::size;
use super::log::retained::Retained;
use super::message::{MessageId, StoredMessage};
use super::{Broadcast, Intent, timing};
use crate::event::Event;
use crate::lane::Lane;
use crate::membership::Status;
use crate::peer::Peer;
use crate::protocol::{Cx, Source, Target};
use crate::time::earliest;
use crate::wire::flow::{Question, Report};
use crate::wire::tag;

/// The percentage of the window that the publisher sends between checkpoints (*marks*). All members must confirm each
/// checkpoint.
const MARK_PERCENT: u64 = 25;
/// A member counts as lagging once its unread messages fill this percentage of the window.
const LAG_PERCENT: u64 = 80;
/// The publisher sends its first progress query after this many bytes of ordered messages, or after a sixteenth of a
/// small reorder buffer. The query tells receivers that the publisher retains these messages for retransmission.
/// Receivers need to know this before their buffers fill up or their wait ends.
const FIRST_QUERY_BYTES: u64 = 64 << 10;
/// Maximum number of progress queries sent in one pass over the other members.
const MAX_QUERIES: usize = 16;
/// Minimum interval between progress queries to one member.
const MIN_ASK_INTERVAL: Duration = Duration::from_millis(20);
/// Added to `MIN_ASK_INTERVAL` for each follower, so that the total query rate stays bounded in a large cluster.
const ASK_INTERVAL_PER_FOLLOWER: Duration = Duration::from_millis(1);
/// The bandwidth budgeted for each progress query, in bytes. If `max_bytes_per_second` is set, repeated queries are
/// spaced by the time that this many bytes take at that rate.
const BYTES_PER_QUERY: u64 = 512;

impl<P: Peer> Broadcast<P> {
    /// Adds a newly published message to the window.
    pub(super) fn enter_window(&mut self, cx: &mut Cx<'_, P>, message: &StoredMessage) {
        self.reset_flow_if_renewed(cx);
        // A memory budget also limits the number of messages in the history. Count each message as having at least a
        // minimum size, so that the window fills up before that limit is reached.
        let bytes = size(message).max(cx.config.broadcast.history_bytes / (cx.budget.rows / 4 * 3));
        self.flow.window.push(cx.now, bytes, message.is_for_application() && cx.config.broadcast.repair);
        self.slide_window(cx, 0);

        let window = &self.flow.window;
        let unmarked = window.after(window.mark);
        let needs_early_mark = window.mark == 0
            && unmarked.bytes >= FIRST_QUERY_BYTES.min(cx.config.broadcast.ordered_bytes as u64 / 16)
            && self.last_ordered == Some(message.id());
        if needs_early_mark || unmarked.fills(cx.config, MARK_PERCENT) {
            self.set_mark(cx);
        }
    }

    /// Resets flow control if this node's generation has changed, because sequence numbers then restart at 1.
    fn reset_flow_if_renewed(&mut self, cx: &Cx<'_, P>) {
        if self.flow.generation != cx.me.generation {
            let readers = core::mem::take(&mut self.flow.readers);
            self.flow = Flow { generation: cx.me.generation, readers, ..Flow::default() };
            self.log.retained = Retained::default();
        }
    }

    pub(super) fn settle_flow(&mut self, cx: &mut Cx<'_, P>) {
        self.flow.is_in_packet = false;
        self.flow.readers.record_node_backlog(cx.now, cx.events.take_arrears(cx.now));
        if self.flow.window.is_empty() {
            return;
        }
        self.reset_flow_if_renewed(cx);
        self.slide_window(cx, 0);
        if self.log.retained.evicted > self.flow.window.mark.max(self.flow.window.released) {
            self.set_mark(cx);
        }
    }

    /// Releases the messages up to `through`, and any that are older than the retention period.
    fn slide_window(&mut self, cx: &Cx<'_, P>, through: u64) {
        self.flow.window.release(through, cx.now.saturating_sub(timing::retention_time(cx)));
        self.log.retained.release(MessageId::new(*cx.me, self.flow.window.released));
    }

    /// Starts polling all live members to confirm the messages published so far.
    #[cold]
    fn set_mark(&mut self, cx: &mut Cx<'_, P>) {
        let Flow { window, followers, .. } = &mut self.flow;
        window.mark = window.last();
        let others = cx.table.rows().filter(|row| row.status.is_live() && row.member.id != cx.me.id);
        for row in others.filter(|row| row.has_broadcast()) {
            let new = || Follower::new(row.member.generation, window.released);
            let follower = followers.entry(row.member.id).or_insert_with(new);
            if follower.generation != row.member.generation {
                *follower = new();
            }
            follower.on_new_mark(cx.now);
        }
        self.review_followers(cx);
    }

    pub(super) fn review_followers_if_due(&mut self, cx: &mut Cx<'_, P>) {
        if self.flow.review_at.is_some_and(|at| at <= cx.now) {
            self.review_followers(cx);
        }
    }

    /// Advances the window to the position of the slowest member that the publisher is still waiting for, and sends the
    /// progress queries that are due.
    fn review_followers(&mut self, cx: &mut Cx<'_, P>) {
        let Flow { window, followers, .. } = &mut self.flow;
        followers.retain(|id, follower| {
            let Some(row) = cx.table.find(*id).map(|row| cx.table.row(row)) else { return false };
            follower.review(cx.now, window, row.status.is_live());
            row.member.generation == follower.generation && row.status != Status::Left && row.has_broadcast()
        });
        let slowest = followers.values().filter(|it| it.is_awaited()).map(|it| it.read).fold(window.mark, u64::min);
        self.slide_window(cx, slowest);

        let Flow { window, followers, is_overloaded, .. } = &mut self.flow;
        *is_overloaded = !window.is_empty() && followers.values().any(|it| it.is_awaited() && it.is_overloaded);
        for (id, follower) in followers.iter_mut() {
            let missed = follower.take_missed(window.released, self.log.retained.evicted);
            if follower.missed.add(cx.now, missed) {
                cx.events.push(Event::LeftBehind(*id));
            }
            let holds_window = follower.is_overloaded || window.after(follower.read).fills(cx.config, LAG_PERCENT);
            let lags = holds_window && follower.is_awaited() && follower.needs_query(window);
            follower.lags_since = lags.then(|| follower.lags_since.unwrap_or(cx.now));
        }
        self.query_followers(cx);
    }

    /// Queues the queries that are due, and schedules the next pass.
    fn query_followers(&mut self, cx: &mut Cx<'_, P>) {
        let Flow { window, followers, review_at, .. } = &mut self.flow;
        let paced = (BYTES_PER_QUERY * 1_000_000).checked_div(cx.config.max_bytes_per_second).unwrap_or(0);
        let per_follower = ASK_INTERVAL_PER_FOLLOWER.max(Duration::from_micros(paced));
        let min_interval = MIN_ASK_INTERVAL + per_follower * followers.len() as u32;
        let mut asked = 0;
        *review_at = None;
        for (id, follower) in followers.iter_mut().filter(|(_, follower)| follower.needs_query(window)) {
            let Some(row) = cx.table.find(*id).filter(|row| cx.table.row(*row).status.is_live()) else { continue };
            if follower.ask_at <= cx.now && asked < MAX_QUERIES {
                asked += 1;
                follower.on_asked(cx.now, cx.table.response_timeout(row).max(min_interval));
                if !self.intents.is_full(Lane::Datagram) && !core::mem::replace(&mut follower.is_queued, true) {
                    self.intents.push(cx.stats, Target::member(cx.table, row), Intent::FlowQuery(*id));
                }
            }
            *review_at = earliest([*review_at, Some(follower.ask_at.max(cx.now + REVIEW_INTERVAL))]);
        }
    }

    /// Handles a flow control section. Only the first in each packet is processed, to prevent amplification.
    pub(crate) fn handle_flow(&mut self, cx: &mut Cx<'_, P>, from: &Source<'_, P>, tag: u8, body: &[u8]) {
        if core::mem::replace(&mut self.flow.is_in_packet, true) {
            return;
        }
        let is_member = |row| cx.table.is_live_at(row, from.addr) && cx.table.is_member(row, from.sender);
        if !from.is_known() || !from.row.is_some_and(is_member) {
            cx.stats.broadcast_strangers += 1;
        } else if tag == tag::FLOW_QUESTION {
            let Ok(question) = Question::read(body) else { return };
            self.intents.push(cx.stats, Target::answer(from), Intent::FlowReport((from.sender, question).into()));
        } else if let Ok(report) = Report::read(body) {
            self.handle_report(cx, from, &report);
        }
    }
}
