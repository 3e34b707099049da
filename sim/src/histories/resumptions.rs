//! Checks that a member does not miss renewed keys for long after a pause.

use std::time::Duration;

use gossip_core::Instant;

use super::log::{KeyLog, NEVER};
use super::report::Report;
use crate::turnover::net::Net;

/// The time after a pause by which a member has read its queued packets, and made many round trips.
const RESUME_TIME: Duration = Duration::from_millis(100);

struct Check {
    at: Instant,
    member: usize,
    key: usize,
}

/// The keys with a TTL that members showed before a pause that has just ended.
#[derive(Default)]
pub(super) struct Resumptions(Vec<Check>);

impl Resumptions {
    /// Schedules the checks for a member that is about to resume.
    pub(super) fn record(&mut self, now: Instant, member: usize, keys: &[KeyLog]) {
        for (key, log) in keys.iter().enumerate() {
            if log.replicas[member].reading.deadline.is_some_and(|at| at != NEVER) {
                self.0.push(Check { at: now + RESUME_TIME, member, key });
            }
        }
    }

    /// Runs the checks that are due.
    pub(super) fn check(&mut self, net: &Net, keys: &[KeyLog], report: &mut Report) {
        for Check { at, member, key } in self.0.extract_if(.., |check| check.at <= net.now) {
            let Some(side) = net.hosts.get(&(member as u64)).map(|host| host.side) else { continue };
            let peers = net.hosts.iter().filter(|(addr, host)| **addr != member as u64 && host.side == side);
            let peers: Vec<usize> = peers.map(|(addr, _)| *addr as usize).collect();
            if let Some(verdict) = keys[key].check_resumed(at, member, &peers) {
                report.add(at, &keys[key].name, verdict);
            }
        }
    }
}
