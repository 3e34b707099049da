//! Collects the health problems and resource limits of all of a member's components, for `status` and metrics.

use gossip_core::internal::ReadinessExt as _;
use gossip_core::{Instant, Node, Peer};

use super::Services;
use super::lifecycle::Step;
use crate::health::limit::Limit;
use crate::health::{self, Kind, Problem, limits};
use crate::lifecycle::{Awaited, Phase};

impl<P: Peer> Services<P> {
    /// Returns all problems with this member or its cluster, with causes before their symptoms. The list is empty if
    /// the member is ready and healthy.
    pub fn problems(&self, node: &Node<P>, now: Instant) -> Vec<Problem> {
        let mut problems = self.all_problems(node, now);
        problems.retain(|problem| !problem.is_implied);
        problems
    }

    /// Like [`Self::problems`], but includes problems that others imply. Metrics and logs need these, because a problem
    /// would otherwise appear to end when it gets worse.
    pub fn all_problems(&self, node: &Node<P>, now: Instant) -> Vec<Problem> {
        if self.phase() == Phase::Stopped {
            return vec![health::stopped()];
        }
        let mut problems = self.collect_from_components(|component| component.problems(node, now));
        let blames_contact = problems.iter().any(|problem| matches!(problem.kind, Kind::Contact | Kind::Keyring));
        let waiting_since = if let Step::Suspended { since } = self.step { since } else { self.started };
        match self.awaited(node).first() {
            Some(Awaited::Contact) if blames_contact && !self.readiness.is_stranded() => {
                problems.push(Problem { is_implied: true, ..health::joining(Awaited::Contact, self.started) });
            }
            // A member without contacts is only waiting to be discovered.
            Some(Awaited::Contact) if self.contacts.names().next().is_none() => {}
            // The last contact was removed a moment ago.
            Some(Awaited::Contact) if self.readiness.has_failed(node, now) && !self.contacts.has_missing() => {}
            Some(awaited) => problems.push(health::joining(*awaited, waiting_since)),
            None if self.phase() == Phase::Draining => problems.push(health::draining()),
            None => {}
        }
        for limit in self.limits(node, now) {
            problems.extend(limit.problem(&problems));
        }

        #[cfg(feature = "access")]
        let is_excluded = health::access::is_excluded(node);
        #[cfg(not(feature = "access"))]
        let is_excluded = false;
        health::put_causes_first(&mut problems, is_excluded);
        problems
    }

    /// Returns the limits that can be reached in normal use, with their usage. Each is reported as a problem at 80 %.
    ///
    /// Only seats report the committee's limits, because other members may have a stale state.
    #[cfg_attr(not(feature = "tasks"), allow(unused_variables))]
    pub fn limits(&self, node: &Node<P>, now: Instant) -> Vec<Limit> {
        let mut all = limits::of_node(node);
        all.extend(health::keys::byte_limit(node));
        all.extend(self.inbox.as_ref().map(limits::of_inbox));
        #[cfg(feature = "tasks")]
        all.extend(limits::of_tasks(self.tasks.usage(now)));
        #[cfg(feature = "committee")]
        if self.committee.committee().seats().contains(&node.identity().id) {
            all.extend(self.committee.committee().machine().into_iter().flat_map(limits::of_registry));
        }
        all
    }

    /// Records the result of a configuration reload. A failure is reported as a problem until a reload succeeds.
    pub fn handle_reload(&mut self, now: Instant, has_succeeded: bool) {
        let since = self.event_problems.reload_refused_at.unwrap_or(now);
        self.event_problems.reload_refused_at = (!has_succeeded).then_some(since);
    }

    /// Records events that the host application's handlers have missed. They are reported as a problem for five minutes.
    pub fn handle_dropped_events(&mut self, now: Instant, count: u64) {
        self.event_problems.handle_dropped_events(now, count);
    }

    /// Records the result of storing [`Node::saved_access`]. A failure is reported as a problem until a write succeeds.
    #[cfg(feature = "access")]
    pub fn handle_access_saved(&mut self, now: Instant, result: Result<(), String>) {
        let failure = &mut self.event_problems.unsaved_key;
        *failure = crate::disk::WriteFailure::after_write(failure.take(), now, result);
    }

    /// Records the driver's explanation of why packets cannot reach a contact. It becomes the advice in that contact's
    /// problem.
    pub fn handle_obstacle(&mut self, contact: &str, obstacle: Option<String>) {
        let obstacles = &mut self.event_problems.obstacles;
        obstacles.retain(|name, _| name != contact && self.contacts.names().any(|known| known == name));
        obstacles.extend(obstacle.map(|obstacle| (contact.to_owned(), obstacle)));
    }
}
