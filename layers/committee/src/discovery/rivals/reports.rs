//! Tells members without a seat that their committee is halted, so that they reject commands instead of waiting.
//!
//! Such a member does not move to the rival by itself, because the rival has other keys and may issue lower fencing
//! tokens. The reports are advisory, and expire unless the seats repeat them.

use std::collections::BTreeMap;
use std::time::Duration;

use gossip_core::{Instant, NodeId};

use crate::census::table::{CENSUS, HALTED};
use crate::committee::Committee;
use crate::machine::Machine;
use crate::signing::Signature;
use crate::wire::message::Message;

/// Interval between queries to all seats, while any of them reports that it is halted.
const QUERY_INTERVAL: Duration = Duration::from_secs(2);
/// Time after which a report expires, unless it is repeated.
const REPORT_TTL: Duration = Duration::from_secs(5);

#[derive(Debug, Default)]
pub(in crate::discovery) struct HaltReports {
    /// When each seat last reported that it is halted.
    seats: BTreeMap<NodeId, Instant>,
    pub(in crate::discovery) query_at: Option<Instant>,
    /// Since when the other seats have been too few for a quorum.
    pub(super) halted_since: Option<Instant>,
}

impl<M: Machine> Committee<M> {
    /// Tells a member that this seat is halted, if it is. A pause is not reported, because commands can wait for its
    /// end.
    pub(crate) fn send_halt_report(&mut self, to: NodeId) {
        // Version 0.1.8 takes the report as a confirmation that this seat's disk works.
        if self.has_large_rival() && !self.log.stall.has_failed() {
            let born = self.log_generation.unwrap_or(0);
            let report = Message::Bound { query: CENSUS, born, height: HALTED, signature: Signature::default() };
            self.outbox.send_without_sync(to, report);
        }
    }

    /// Handles such a report. A seat ignores it, and relies on its own evidence.
    pub(crate) fn handle_halt_report(&mut self, now: Instant, from: NodeId) {
        if self.own_index().is_none() && self.seats().contains(&from) {
            self.discovery.halt_reports.seats.insert(from, now);
        }
    }

    /// Queries the seats if that is due, and decides whether too many are halted for the rest to form a quorum.
    pub(crate) fn review_halt_reports(&mut self, now: Instant) {
        if self.discovery.halt_reports.seats.is_empty() {
            return;
        }
        let seats = self.seats();
        let quorum = self.faults().quorum(seats.len());
        let reports = &mut self.discovery.halt_reports;
        reports.seats.retain(|id, at| seats.contains(id) && now.since(*at) < REPORT_TTL);

        let is_halted = !reports.seats.is_empty() && seats.len() - reports.seats.len() < quorum;
        self.revision += u64::from(is_halted != reports.halted_since.is_some());
        reports.halted_since = is_halted.then(|| reports.halted_since.unwrap_or(now));

        if reports.seats.is_empty() {
            reports.query_at = None;
        } else if reports.query_at.is_none_or(|at| at <= now) {
            reports.query_at = Some(now + QUERY_INTERVAL);
            self.request_bounds(CENSUS, seats.into_iter());
        }
    }
}
