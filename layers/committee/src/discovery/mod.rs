//! Determines which committee a member belongs to: one that it bootstraps, discovers in the key-value store, or loads
//! from its log.
//!
//! Also discards the state of a committee that no longer exists, and detects a second committee in the cluster.

mod founding;
mod majority;
pub(crate) mod notice;
mod restore;
mod rivals;

use gossip_core::{Instant, Node, NodeId, Peer};

use crate::committee::{Committee, HeldOutput, News};
use crate::history::History;
use crate::machine::Machine;
use crate::signing::Faults;

use self::founding::Founding;
use self::majority::Majority;
use self::notice::Notice;
use self::rivals::Rivals;
use self::rivals::reports::HaltReports;

/// Number of unanswered requests to all seats after which a member drops an outdated state.
const MAX_UNANSWERED_HEARTBEATS: u8 = 4;

#[derive(Debug, Default)]
pub(crate) struct Discovery {
    notice: Option<Notice>,
    /// Whether the list of seats needs to be published.
    must_announce: bool,
    founding: Founding,
    majority: Majority,
    rivals: Rivals,
    halt_reports: HaltReports,
    /// Number of heartbeats without a response from a seat while the key-value store contradicts the local state.
    unanswered: u8,
    /// The committee and height of the last dropped state. Installing an older state could revive a former vote.
    dropped: Option<(u64, u64)>,
}

impl Discovery {
    pub(crate) fn new<P: Peer>(node: &Node<P>) -> Self {
        Self { notice: Notice::find(node), ..Self::default() }
    }

    pub(crate) fn notice(&self) -> Option<&Notice> {
        self.notice.as_ref()
    }

    /// Marks the list of seats for publication.
    pub(crate) fn announce(&mut self) {
        self.must_announce = true;
    }

    /// Returns the height at which this member dropped its state of `committee`, or 0.
    pub(crate) fn dropped_height(&self, committee: u64) -> u64 {
        self.dropped.filter(|(dropped, _)| *dropped == committee).map_or(0, |(_, height)| height)
    }

    /// Returns another committee whose notice may be overwritten.
    pub(crate) fn refuted_committee(&self) -> Option<u64> {
        self.rivals.refuted()
    }

    /// Returns when a pending founding started waiting, and for whom.
    pub(crate) fn founding_waits(&self) -> Option<(Instant, Vec<NodeId>)> {
        self.founding.waits()
    }

    pub(crate) fn is_founding_due(&self, now: Instant) -> bool {
        self.founding.due.is_some_and(|due| due <= now)
    }

    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        [self.founding.due, self.rivals.poll_timeout(), self.halt_reports.query_at].into_iter().flatten().min()
    }
}

impl<M: Machine> Committee<M> {
    /// Reloads the committee's notice from the key-value store.
    pub(crate) fn refresh_discovery<P: Peer>(&mut self, node: &Node<P>, now: Instant) {
        let notice = Notice::find(node);
        if notice == self.discovery.notice {
            return;
        }
        let before = self.id();
        self.discovery.notice = notice;
        self.revision += 1;
        if before.is_some() && before != self.id() {
            self.leave();
        }
        let mut is_involved = self.follower.follows() || self.state.is_some();
        if let Some(notice) = &self.discovery.notice {
            is_involved |= notice.wanted.contains(&self.me) || notice.seats.contains(&self.me);
            self.discovery.must_announce |= self.state.as_ref().is_some_and(|state| state.changed > notice.height);
            self.end_founding();
        }
        if is_involved && !self.has_vote() {
            self.heartbeat.schedule(now);
        }
    }

    /// Returns the notice if it has a newer configuration of this member's committee than the local state.
    pub(crate) fn newer_notice(&self) -> Option<&Notice> {
        let state = self.state.as_ref()?;
        self.discovery
            .notice
            .as_ref()
            .filter(|notice| notice.committee == state.committee && notice.height > state.changed)
    }

    /// Returns the other members that may have decisions: the seats in the local state, and any added since.
    pub(crate) fn sources(&self) -> Vec<NodeId> {
        let mut sources = self.other_seats();
        for id in self.newer_notice().into_iter().flat_map(|notice| &notice.seats) {
            if *id != self.me && !sources.contains(id) {
                sources.push(*id);
            }
        }
        sources
    }

    /// Returns whether the key-value store contradicts the state of a member without a seat.
    ///
    /// The committee may be gone, or may have been founded again. In Byzantine mode, all seats that could attest to a
    /// newer state may be gone.
    pub(crate) fn is_outdated(&self) -> bool {
        let Some(state) = self.state.as_ref().filter(|_| !self.is_bound()) else { return false };
        self.discovery.notice.as_ref().is_none_or(|notice| notice.committee != state.committee)
            || state.faults == Faults::Lies && self.newer_notice().is_some()
    }

    /// Drops an outdated state once none of its seats responds. The notice alone is not sufficient, because any member
    /// can write to the key-value store.
    pub(crate) fn drop_outdated(&mut self) {
        if !self.is_outdated() {
            self.discovery.unanswered = 0;
            return;
        }
        self.discovery.unanswered = self.discovery.unanswered.saturating_add(1);
        // Messages that are waiting for the log must not be sent under another committee's id.
        if self.discovery.unanswered <= MAX_UNANSWERED_HEARTBEATS || !self.journal.holds_nothing() {
            return;
        }
        let before = self.wire_id();
        self.drop_state();
        if self.id() != Some(before) {
            self.leave();
        }
    }

    fn drop_state(&mut self) {
        self.discovery.dropped = Some((self.wire_id(), self.moment().height));
        self.state = None;
        self.log_generation = None;
        self.discovery.rivals = Rivals::default();
        self.revision += 1;
        self.history = History::default();
        self.log.stall.forget_reports();
        self.server.clear_history();
        self.feeds = Default::default();
        self.in_flight.forget_proposals();
        self.voter.abandon();
    }

    /// Abandons all work in flight for a committee that no longer exists.
    fn leave(&mut self) {
        self.receiver = Default::default();
        self.source = Default::default();
        self.outbox.abandon();
        self.census.clear();
        self.discovery.halt_reports = HaltReports::default();
        self.log.stall.forget_reports();
        self.clock.forget_proposals();
        self.voter.forget_accused();
        self.hold_news(News::Replaced);
        self.abandon_requests();
    }

    /// Records a message from a member of this committee.
    pub(crate) fn record_response(&mut self, from: NodeId) {
        if self.discovery.unanswered > 0 && self.seats().contains(&from) {
            self.discovery.unanswered = 0;
        }
    }

    /// Publishes the notice once the state is on disk.
    pub(crate) fn publish(&mut self) {
        if let Some(state) = self.state.as_ref().filter(|_| self.discovery.must_announce) {
            self.discovery.must_announce = false;
            // A founder that crashes before its log is on disk must leave no notice behind.
            self.hold_for_network(HeldOutput::Notice(Notice::of(state)));
        }
    }

    /// Returns whether this member has a log and is a current or designated seat. Such a member never leaves its
    /// committee on its own.
    fn is_bound(&self) -> bool {
        self.log_generation.is_some() && (self.wanted().contains(&self.me) || self.seats().contains(&self.me))
    }

    /// Returns whether this member knows of a current committee. State left over from a previous one does not count.
    pub fn exists(&self) -> bool {
        self.validator_config().is_some()
    }

    /// Returns the target membership and fault model of the cluster's committee, if it has one.
    pub(crate) fn validator_config(&self) -> Option<(&[NodeId], Faults)> {
        let own = self.is_bound().then(|| (self.wanted(), self.faults()));
        own.or_else(|| self.discovery.notice.as_ref().map(|notice| (&notice.wanted[..], notice.faults)))
    }
}
