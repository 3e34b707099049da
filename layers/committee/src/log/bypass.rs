//! Keeps a member working as a client while a write to its log is overdue. Unless it is the leader, its commands never
//! wait for a write.
//!
//! Requests make no promises, so they can be sent before the write completes. Results cannot be reported that early,
//! because this member may have counted a vote of its own that a crash would erase. However, a seat reports a height
//! only after its own fsync. That decision is therefore final and, by the safety of consensus, the same one that this
//! member applied, so results up to that height are released.

use std::time::Duration;

use gossip_core::{Instant, NodeId};

use crate::committee::{Committee, HeldOutput, News};
use crate::machine::Machine;
use crate::wire::message::Message;

/// Time after which a write is overdue. A lease renewal may take 4.3 s before lock holders are told to stop.
const OVERDUE_AFTER: Duration = Duration::from_secs(1);
/// Interval between requests for decisions. Seats push decisions only to non-voting members.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

impl<M: Machine> Committee<M> {
    /// Queues an event, to be reported once all decisions so far are final.
    pub(crate) fn hold_news(&mut self, news: News<M>) {
        self.journal.hold(HeldOutput::News(self.moment().height, news));
    }

    /// Holds network output until the log is on disk. While the disk is failing, output is dropped so that it cannot
    /// accumulate, and the protocol retransmits it like any lost message.
    pub(crate) fn hold_for_network(&mut self, output: HeldOutput<M>) {
        if !self.log.stall.has_failed() {
            self.journal.hold(output);
        }
    }

    /// Whether a message is sent without waiting for the log.
    pub(crate) fn bypasses_log(&self, message: &Message) -> bool {
        // A command that waits for the log could miss the leader's next batch.
        let would_wait = self.journal.is_waiting_for_sync() && self.leader() != Some(self.me);
        match message {
            Message::Ask(_) => would_wait || self.log.stall.is_active(),
            Message::Need(_) | Message::NeedPart { .. } | Message::Sum { asks: true, .. } => self.log.stall.is_active(),
            _ => false,
        }
    }

    pub(crate) fn stall_timeout(&self) -> Option<Instant> {
        self.log.stall.poll_at.or(self.log.writing_since.map(|since| since + OVERDUE_AFTER))
    }

    /// Polls the next seats in round-robin order for their decisions, if that is due.
    pub(crate) fn poll_during_stall(&mut self, now: Instant) {
        if self.stall_timeout().is_none_or(|at| at > now) {
            return;
        }
        self.log.stall.poll_at = Some(now + POLL_INTERVAL);
        if self.log.stall.has_failed() {
            self.broadcast_vote_status();
        }
        if self.receiver.is_receiving() || self.state.is_none() {
            return;
        }

        let mut seats = self.sources();
        seats.retain(|id| !self.links.is_down(*id));
        for _ in 0..self.honest_threshold().min(seats.len()) {
            self.heartbeat.rotate();
            self.send([self.heartbeat.pick(&seats)], &Message::Need(self.next_height()));
        }
    }

    /// Handles a member's report of its next height, and releases the events that are final by now.
    pub(crate) fn confirm_decisions(&mut self, from: NodeId, next_height: u64) {
        if !self.log.stall.is_active() {
            return;
        }
        let seats = self.other_seats();
        self.log.stall.record_report(from, next_height.saturating_sub(1), &seats);
        let Some(confirmed) = self.log.stall.confirmed_height(self.honest_threshold()) else { return };

        // Preserve the order of events, even if heights restart with another committee.
        let mut is_final = true;
        let released = self.journal.take_held(|output| {
            let HeldOutput::News(height, _) = output else { return false };
            is_final &= *height <= confirmed;
            is_final
        });
        for output in released {
            if let HeldOutput::News(_, news) = output {
                self.news.push_back(news);
            }
        }
    }

    /// Returns the smallest number of seats that must include an honest one.
    fn honest_threshold(&self) -> usize {
        self.faults().honest_threshold(self.seats().len())
    }
}
