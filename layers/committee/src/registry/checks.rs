//! Freshness checks, which confirm that this member's copy of the registry is up to date.
//!
//! All callers share one linearizable read, so requests cannot accumulate while there is no quorum.

use std::time::Duration;

use gossip_core::{Instant, Node, Peer};

use super::{Client, Command, Registry};
use crate::committee::Committee;
use crate::requests::pending::Ticket;

/// Time after which callers stop waiting for the read.
const CHECK_TIMEOUT: Duration = Duration::from_secs(2);

/// Identifies a call to [`Client::check`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Check(u64);

#[derive(Debug, Default)]
pub(super) struct Checks {
    /// The most recently requested check.
    requested: Check,
    /// The last check whose read was started or rejected.
    begun: Check,
    confirmed: Check,
    /// The check with which the application began to follow.
    first: Option<Check>,
    read: Option<Ticket>,
    /// When callers stop waiting for the read. `None` if none is waiting.
    pub(super) deadline: Option<Instant>,
}

impl Checks {
    /// Starts a read if a check needs one. Returns whether it tried.
    pub(super) fn start_read_if_due<P: Peer>(
        &mut self,
        committee: &mut Committee<Registry>,
        node: &mut Node<P>,
        now: Instant,
    ) -> bool {
        if self.read.is_some() || self.begun == self.requested {
            return false;
        }
        self.begun = self.requested;
        self.read = committee.read_once(node, now, &Command::Read { key: String::new() }.to_bytes()).ok();
        self.deadline = self.read.map(|_| now + CHECK_TIMEOUT);
        true
    }

    /// Handles the result of a read or command. Returns whether it was the read for these checks.
    pub(super) fn handle_answer(&mut self, ticket: Ticket, has_answer: bool) -> bool {
        if self.read.take_if(|read| *read == ticket).is_none() {
            return false;
        }
        self.deadline = None;
        if has_answer {
            self.confirmed = self.begun;
        } else {
            self.begun = self.confirmed;
        }
        true
    }
}

impl Client {
    /// Brings this member's state up to date, without following the committee afterwards.
    /// [`Changed`](super::ClientNews::Changed) is emitted when [`Self::is_current`] has the result.
    pub fn check<P: Peer>(&mut self, node: &mut Node<P>, now: Instant) -> Check {
        self.freshness_checks.requested.0 += 1;
        self.advance(node, now);
        self.freshness_checks.requested
    }

    /// Returns whether a majority has confirmed that the local state includes all decisions made before the check.
    ///
    /// Returns `None` while the check is pending. After two seconds without a response it returns `Some(false)`, until
    /// the response arrives.
    pub fn is_current(&self, check: Check) -> Option<bool> {
        let is_confirmed = check <= self.freshness_checks.confirmed;
        let has_given_up =
            self.freshness_checks.deadline.is_none() || self.committee().links.read_only_since().is_some();
        (is_confirmed || has_given_up).then_some(is_confirmed)
    }

    /// Starts following the committee. A non-voting member catches up first.
    pub fn follow<P: Peer>(&mut self, node: &mut Node<P>, now: Instant) {
        let is_following = self.committee().follower.follows() || self.committee().has_vote();
        self.committee_mut().follow(now, true);
        if !is_following {
            self.freshness_checks.first = Some(self.check(node, now));
        }
    }

    /// Returns whether this member receives every decision, and has finished catching up after [`Self::follow`].
    pub fn is_following(&self) -> bool {
        let has_caught_up = self.freshness_checks.first.is_none_or(|check| self.is_current(check).is_some());
        self.committee().has_vote() || self.committee().follower.follows() && has_caught_up
    }
}
