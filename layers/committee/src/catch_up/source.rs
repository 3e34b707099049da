//! Selects the *source*, the single member from which this one fetches decisions or a snapshot, and handles failover.
//!
//! A slow source is kept, because any other would share the same local link. It is replaced after a timeout, or
//! immediately if it is suspected. A source that has advertised a higher height gets a longer timeout, based on the
//! link's transfer time.

use std::collections::BTreeMap;
use std::time::Duration;

use gossip_collections::backoff;
use gossip_core::config::TransportConfig;
use gossip_core::internal::{Link, NodeDirectExt as _};
use gossip_core::{Instant, Node, NodeId, Peer};

use crate::committee::Committee;
use crate::heartbeat::HEARTBEAT_INTERVAL;
use crate::machine::Machine;
use crate::signing::Faults;
use crate::state::MAX_SEATS;
use crate::wire::message::Message;

/// Minimum interval between two identical requests.
pub(super) const MIN_REQUEST_INTERVAL: Duration = Duration::from_millis(100);
/// A height that is never reached. Requesting it closes the feed, but still gets a response.
pub(crate) const STOP_FEED: u64 = u64::MAX;
/// Granularity in milliseconds at which round-trip times are compared.
const DISTANCE_STEP_MILLIS: u128 = 25;
/// In Byzantine mode, each received byte extends the source's deadline by this much, so that a faulty source cannot
/// keep its role by trickling data.
const TIME_PER_BYTE: Duration = Duration::from_micros(80);

#[derive(Debug, Default)]
pub(crate) struct Source {
    member: Option<NodeId>,
    /// The height that the source last advertised.
    advertised: u64,
    heard_at: Instant,
    /// The members that are ahead of this one, with the next height of each.
    ahead: BTreeMap<NodeId, u64>,
    /// When a missed decision or a snapshot part last arrived.
    progress_at: Instant,
    wait: Option<Wait>,
    /// Whether a request should be sent immediately.
    is_urgent: bool,
    /// The time of the last request.
    requested_at: Instant,
    /// Number of source changes since the last progress.
    changes: usize,
    timer: Option<Instant>,
}

/// A period without progress, and the number of requests sent during it.
#[derive(Clone, Copy, Debug)]
struct Wait {
    since: Instant,
    /// When this member learned that it is missing something.
    missing_since: Option<Instant>,
    requests: u32,
}

impl Source {
    pub(crate) fn is(&self, member: NodeId) -> bool {
        self.member == Some(member)
    }

    pub(crate) fn progress_at(&self) -> Instant {
        self.progress_at
    }

    /// Schedules an immediate request.
    pub(crate) fn ask(&mut self) {
        self.is_urgent = true;
    }

    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        self.timer
    }

    /// Records that a member has reached at least this height.
    pub(crate) fn record_ahead(&mut self, member: NodeId, height: u64) {
        if self.ahead.len() >= 2 * MAX_SEATS {
            self.ahead.pop_first();
        }
        let known = self.ahead.entry(member).or_default();
        *known = height.max(*known);
    }

    /// Records the height that a member reported for itself.
    pub(super) fn record_height(&mut self, now: Instant, member: NodeId, height: u64) {
        self.ahead.remove(&member);
        self.record_ahead(member, height);
        if self.is(member) {
            self.advertised = height;
            self.heard_at = now;
        }
    }
}

impl<M: Machine> Committee<M> {
    /// Returns the highest height that this member knows to be decided, which exceeds that of [`Self::moment`] while it
    /// is catching up. It is based on unverified reports from other members.
    pub fn known_height(&self) -> u64 {
        let reported = self.source.ahead.values().map(|next| next.saturating_sub(1));
        reported.chain(self.receiver.incoming_height()).fold(self.moment().height, u64::max)
    }

    /// Resets the source's timeout after a decision or snapshot part of `len` bytes has arrived.
    pub(crate) fn record_progress(&mut self, now: Instant, len: usize) {
        if self.is_missing_something() {
            self.source.progress_at = now;
        }
        let is_trusted = self.faults() == Faults::Crashes || self.has_vote() || self.requests.waiting_since().is_none();
        let source = &mut self.source;
        source.changes = 0;
        source.heard_at = now;
        source.wait = source.wait.filter(|_| !is_trusted).map(|wait| Wait {
            since: now.min(wait.since + TIME_PER_BYTE * len as u32),
            missing_since: None,
            requests: 0,
        });
    }

    /// Requests decisions that `from` is known to have, unless a request was just sent.
    pub(crate) fn request_decisions(&mut self, now: Instant, from: NodeId, height: u64) {
        self.source.record_ahead(from, height);
        let is_coming = self.receiver.is_receiving() || self.source.advertised > self.next_height();
        if is_coming || self.source.is_urgent || now < self.source.requested_at + MIN_REQUEST_INTERVAL {
            return;
        }
        self.source.ask();
        if self.source.member.is_some_and(|source| source != from) && self.state.is_some() {
            // The source may have failed. Reporting our height fetches small decisions without opening a second feed.
            self.send([from], &Message::At(self.next_height()));
        }
    }

    /// Makes `member` the source, and tells the previous one to stop sending.
    pub(super) fn set_source(&mut self, now: Instant, member: NodeId) {
        if let Some(previous) = self.source.member.replace(member).filter(|previous| *previous != member) {
            self.send([previous], &Message::Need(STOP_FEED));
        }
        self.source.advertised = 0;
        self.source.heard_at = now;
        self.source.wait = None;
    }

    /// Replaces the source if it has failed, and sends a request if one is due.
    pub(crate) fn review_source<P: Peer>(&mut self, node: &Node<P>, now: Instant) {
        let next = self.next_height();
        self.source.ahead.retain(|_, height| *height > next);
        self.source.timer = None;
        if !self.is_waiting_for_source() {
            self.source.wait = None;
            if !self.source.is_urgent {
                // A seat selects a new source for each gap.
                self.source.member = self.source.member.filter(|_| !self.has_vote());
                return;
            }
        }
        if self.source.member.is_some_and(|member| self.has_source_failed(&node.link(member), now, member)) {
            self.change_source(node, now);
        }

        let Some(member) = self.source.member.or_else(|| self.choose_source(node)) else { return };
        let link = node.link(member);
        self.update_wait(now);
        let is_due = self.next_request_at(&link).is_some_and(|at| at <= now);
        if std::mem::take(&mut self.source.is_urgent) || is_due {
            if self.source.member.is_none() {
                self.set_source(now, member);
                self.update_wait(now);
            }
            self.source.requested_at = now;
            self.source.wait.iter_mut().for_each(|wait| wait.requests = wait.requests.saturating_add(1));
            self.send([member], &self.next_request());
        }
        let fails_at = self.source.member.and_then(|_| self.source_deadline(&link));
        self.source.timer = fails_at.into_iter().chain(self.next_request_at(&link)).min();
    }

    fn is_missing_something(&self) -> bool {
        self.receiver.is_receiving() || !self.source.ahead.is_empty()
    }

    fn is_waiting_for_source(&self) -> bool {
        self.is_missing_something() || self.awaits_decisions()
    }

    fn update_wait(&mut self, now: Instant) {
        let is_missing = self.is_missing_something();
        if self.is_waiting_for_source() {
            let wait = self.source.wait.get_or_insert(Wait { since: now, missing_since: None, requests: 0 });
            wait.missing_since = is_missing.then(|| wait.missing_since.unwrap_or(now));
        }
    }

    /// Returns when to retry the request. Retries are cheap, and the source ignores them while the response is in
    /// flight.
    fn next_request_at(&self, link: &Link) -> Option<Instant> {
        let wait = self.source.wait?;
        let pause = backoff(link.response_timeout().max(MIN_REQUEST_INTERVAL), wait.requests.saturating_sub(1), 4_u32);
        Some(wait.missing_since?.max(self.source.requested_at) + pause.min(HEARTBEAT_INTERVAL))
    }

    /// Returns when the source times out.
    fn source_deadline(&self, link: &Link) -> Option<Instant> {
        let wait = self.source.wait?;
        let transfer = link.receive_timeout(TransportConfig::FRAME);
        let response = (2 * link.response_timeout()).clamp(MIN_REQUEST_INTERVAL, 2 * HEARTBEAT_INTERVAL);
        let has_advertised = self.source.advertised > self.next_height();
        let is_byzantine = self.faults() == Faults::Lies && self.state.is_some();
        Some(match wait.missing_since {
            _ if self.receiver.is_receiving() || has_advertised && !is_byzantine => wait.since + transfer,
            _ if has_advertised && !self.has_vote() => wait.since + transfer.min(HEARTBEAT_INTERVAL),
            // The source was asked for something that only another member is known to have.
            Some(since) if self.source.member.is_some_and(|it| !self.source.ahead.contains_key(&it)) => {
                since + response
            }
            Some(since) => since + response.max(HEARTBEAT_INTERVAL / 4),
            // Allow time for the committee to decide.
            None => wait.since + response.max(HEARTBEAT_INTERVAL / 4),
        })
    }

    fn has_source_failed(&self, link: &Link, now: Instant, member: NodeId) -> bool {
        let is_unresponsive = self.source.wait.is_none()
            && self.source.requested_at.since(self.source.heard_at) > HEARTBEAT_INTERVAL * 3 / 2;
        let is_eligible =
            self.receiver.is_receiving() && !self.links.is_down(member) || self.candidates().contains(&member);
        is_unresponsive || !is_eligible || self.source_deadline(link).is_some_and(|deadline| deadline <= now)
    }

    fn change_source<P: Peer>(&mut self, node: &Node<P>, now: Instant) {
        let failed = self.source.member;
        self.source.ahead.retain(|id, _| Some(*id) != failed);
        self.source.changes += 1;
        if self.source.changes > self.seats().len() {
            // No member has the rest of this snapshot.
            self.receiver.drop_transfer();
        }
        match self.choose_source(node) {
            Some(next) => self.set_source(now, next),
            None => self.source.member = None,
        }
        self.source.ask();
    }

    /// Returns the seats and the members that are ahead, excluding suspected ones unless no others remain.
    fn candidates(&self) -> Vec<NodeId> {
        let seats = self.sources();
        let others = self.source.ahead.keys().filter(|id| !seats.contains(id));
        let mut all: Vec<NodeId> = seats.iter().chain(others).copied().collect();
        if all.iter().any(|id| !self.links.is_down(*id)) {
            all.retain(|id| !self.links.is_down(*id));
        }
        all
    }

    /// Selects a source, preferring members that are ahead. After a failure, candidates are tried round-robin.
    ///
    /// The first choice is the nearest member. A seat prefers the leader, which knows the proposals in flight.
    fn choose_source<P: Peer>(&self, node: &Node<P>) -> Option<NodeId> {
        let mut all = self.candidates();
        match all.iter().position(|id| self.source.is(*id)) {
            Some(failed) => all.rotate_left(failed + 1),
            None => all.sort_by_key(|id| {
                let is_own_leader = self.has_vote() && self.leader() == Some(*id);
                (!is_own_leader, node.link(*id).round_trip().as_millis() / DISTANCE_STEP_MILLIS)
            }),
        }
        all.into_iter().min_by_key(|id| !self.source.ahead.contains_key(id))
    }
}
