//! Keeps ordered messages in order across a restart of their origin.
//!
//! The first ordered message of a generation cannot name its predecessor, and fingerprints do not reveal a missed
//! message of an earlier generation. Delivering that first message would make any such message undeliverable. A
//! receiver that may have missed one therefore holds it, and asks other members for their digests in rounds.
//! If those reveal missed messages, the wait starts again whenever one of them arrives, or a peer offers the last one.

use core::ops::Bound::{Excluded, Unbounded};
use core::time::Duration;

use super::Buffered;
use crate::broadcast::message::HistoryIndex;
use crate::broadcast::{Broadcast, Intent, MessageId, timing};
use crate::membership::Status;
use crate::peer::Peer;
use crate::protocol::{Cx, Target};
use crate::wire::broadcast::{Announcement, ShortId};

/// Number of rounds if no digest reveals a missed message. The first round can overlook messages that are still too
/// recent for a digest.
const QUIET_ROUNDS: u8 = 2;

/// Returns the duration of a round, in which a message can appear in a digest and be pulled.
fn round_time<P: Peer>(cx: &Cx<'_, P>) -> Duration {
    let needed = timing::settled_after(cx) + timing::propagation_time(cx.table);
    needed.min(cx.config.broadcast.ordered_wait / QUIET_ROUNDS.into())
}

/// Returns the dependency that stands for all earlier generations of a message's origin. No message has sequence 0.
fn earlier_generations<P: Peer>(cx: &Cx<'_, P>, id: MessageId) -> ShortId {
    ShortId::of(cx.hashes.short(id.origin()), 0)
}

/// Whether there is a member other than this node and a message's origin. Down members count, because a message can
/// arrive before they are back after a partition.
fn has_peer_to_ask<P: Peer>(cx: &Cx<'_, P>, id: MessageId) -> bool {
    let is_origin_member = cx.table.find(id.origin).is_some_and(|row| cx.table.row(row).status != Status::Left);
    let members = cx.table.live().len() + cx.table.down().len();
    cx.config.broadcast.repair && members > 1 + usize::from(is_origin_member)
}

impl<P: Peer> Broadcast<P> {
    /// Whether an ordered message without a predecessor should wait for earlier generations of its origin.
    pub(super) fn may_follow_missed_messages(&self, cx: &Cx<'_, P>, index: HistoryIndex, id: MessageId) -> bool {
        let expires_at = self.log.history.expires_at(index);
        let may_expire = expires_at.is_some_and(|at| at <= cx.now + cx.config.broadcast.ordered_wait);
        self.log.is_first_ordered(id) && self.may_have_restarted(cx, id) && has_peer_to_ask(cx, id) && !may_expire
    }

    /// Whether a message's origin may have an earlier generation whose messages this node expects.
    fn may_have_restarted(&self, cx: &Cx<'_, P>, id: MessageId) -> bool {
        let row = cx.table.find(id.origin).map(|row| cx.table.row(row));
        let has_seen_restart = row.is_some_and(|row| row.has_restarted || row.member.generation < id.generation);

        // A node that resumes from its saved state has yet to learn what happened while it was down.
        let joined = self.joined.unwrap_or(cx.now);
        let is_resuming = cx.now < joined + cx.config.broadcast.ordered_wait && self.log.heads.expects_at(joined);

        has_seen_restart || is_resuming || self.log.has_generation_before(id)
    }

    /// Adds the earlier generations to the dependencies of a message, and starts the first round.
    pub(super) fn await_earlier_generations(&mut self, cx: &mut Cx<'_, P>, waiting: &mut Buffered) {
        waiting.missing.push(earlier_generations(cx, waiting.message.id));
        waiting.rounds_left = QUIET_ROUNDS;
        self.start_round(cx, waiting);
    }

    /// Handles an entry of a peer's digest. Its messages count even if the pull request has no space for them yet.
    pub(in crate::broadcast) fn handle_offer(&mut self, cx: &Cx<'_, P>, entry: &Announcement) {
        if self.order.waiting.is_empty() || !self.log.lacks_any(entry) {
            return;
        }
        let later = self.order.waiting.range((Excluded(MessageId::new(entry.origin, u64::MAX)), Unbounded)).next();
        let later = later.map(|(id, _)| *id).filter(|id| id.origin == entry.origin.id);
        if let Some(waiting) = later.and_then(|id| self.order.waiting.get_mut(&id)) {
            waiting.follows_missed = true;
        }

        // The peer may lack a message within its range, but it has the last one. Failed requests for that message
        // therefore show only packet loss.
        let last = MessageId::new(entry.origin, entry.last);
        if !self.log.knows(last) {
            self.order.extend_wait_for_backlog(cx.now, last);
        }
    }

    /// Handles the timeout of a buffered message. Returns `false` if it was not waiting for earlier generations.
    pub(super) fn end_round(&mut self, cx: &mut Cx<'_, P>, id: MessageId) -> bool {
        let ordered_wait = cx.config.broadcast.ordered_wait;
        let follows_missed = self.order.waiting.get(&id).is_some_and(|waiting| waiting.follows_missed);
        // A message that no peer has is pulled again for as long as the history lists its neighbours.
        let is_catching_up = follows_missed && self.gives_up_at(cx, id).is_some_and(|at| cx.now < at);
        let dependency = earlier_generations(cx, id);
        if !is_catching_up && !self.order.dependents.contains(&(dependency, id)) {
            return false;
        }

        let Some(mut waiting) = self.order.release(id) else { return false };
        // A round without an answer shows nothing, so the rounds start again.
        if cx.now > self.order.answered_at + round_time(cx) && cx.now < waiting.progress_at + ordered_wait {
            waiting.rounds_left = QUIET_ROUNDS;
        }
        if is_catching_up || waiting.rounds_left > 0 {
            self.start_round(cx, &mut waiting);
            self.order.hold(waiting);
        } else {
            self.order.hold(Buffered { due: cx.now + ordered_wait, ..waiting });
            self.release_dependents(cx, dependency);
        }
        true
    }

    fn start_round(&mut self, cx: &mut Cx<'_, P>, waiting: &mut Buffered) {
        let round_time = round_time(cx);
        waiting.rounds_left = waiting.rounds_left.saturating_sub(1);
        waiting.due = cx.now + round_time;

        // A digest covers all origins, so concurrent rounds share their requests.
        if cx.now >= self.order.next_request_at {
            self.order.next_request_at = cx.now + round_time / 2;
            let origin = cx.table.find(waiting.message.id.origin);
            for row in cx.table.pick(cx.rng, cx.config.broadcast.fanout, |row| Some(row) != origin) {
                self.intents.push(cx.stats, Target::member(cx.table, row), Intent::Digest { wants_answer: true });
            }
        }
    }
}
