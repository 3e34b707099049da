//! Collects the committee's problems on this member for status reports, with the time at which each began.

use std::collections::BTreeMap;
use std::time::Duration;

use gossip_core::{Instant, Node, NodeId, Peer};

use super::{Client, Registry};
use crate::committee::Committee;
use crate::links::Mode;
use crate::trouble::Trouble;

/// Time after which a wait is reported as a problem.
const REPORT_DELAY: Duration = Duration::from_secs(5);

#[derive(Debug, Default)]
pub(super) struct Health {
    /// When the log was found to be corrupt, and at which offset.
    pub(super) log_damage: Option<(Instant, usize)>,
    /// When the pending write first failed.
    pub(super) write_failing_since: Option<Instant>,
    /// When the hung write started.
    pub(super) write_hung_since: Option<Instant>,
    no_vote_since: Option<Instant>,
    /// When an unfinished restore was first seen, and the member that runs it.
    restoring: Option<(Instant, NodeId)>,
    equivocators: BTreeMap<NodeId, Instant>,
}

impl Health {
    /// Whether the disk keeps this member from voting.
    pub(super) fn is_down(&self) -> bool {
        self.write_failing_since.is_some() || self.write_hung_since.is_some()
    }

    pub(super) fn update(&mut self, now: Instant, committee: &Committee<Registry>) {
        let lacks_vote = committee.wanted().contains(&committee.me) && !committee.has_vote();
        self.no_vote_since = lacks_vote.then(|| self.no_vote_since.unwrap_or(now));
        if committee.id().is_some() && !lacks_vote {
            self.log_damage = None;
        }
        let since = self.restoring.map_or(now, |(since, _)| since);
        self.restoring = committee.restoring_member().map(|member| (since, member));
        let equivocators = committee.proofs().iter().filter(|proof| committee.seats().contains(&proof.by));
        self.equivocators =
            equivocators.map(|proof| (proof.by, self.equivocators.get(&proof.by).copied().unwrap_or(now))).collect();
    }
}

impl Client {
    /// Returns all problems with this member's participation in the committee. The list is empty if it is healthy or
    /// there is no committee.
    pub fn troubles<P: Peer>(&self, node: &Node<P>, now: Instant) -> Vec<Trouble> {
        let committee = self.committee();
        let health = &self.health;
        let is_long = |since: &Instant| now.since(*since) >= REPORT_DELAY;
        let mut troubles = Vec::new();
        if let Some((since, members)) = committee.history.divergences() {
            troubles.push(Trouble::OtherHistory { since, members, is_outvoted: committee.is_outvoted() });
        }
        let unproven = committee.receiver.unproven_since().filter(|since| is_long(since) && committee.has_vote());
        troubles.extend(unproven.map(|since| Trouble::Unproven { since }));
        if committee.is_outvoted() {
            return troubles;
        }
        if let Some((since, member)) = health.restoring.filter(|_| !health.is_down()) {
            troubles.push(Trouble::Restoring { since, member });
            return troubles;
        }
        troubles.extend(committee.seats_behind().map(|(member, since)| Trouble::SeatBehind { since, member }));
        if committee.mode(node) == Mode::ReadOnly {
            troubles.push(Trouble::NoMajority { since: committee.links.read_only_since().unwrap_or(now) });
        } else if !health.is_down() && !committee.is_halted() {
            // A member that is catching up is waiting for its own link, not for the committee.
            let waiting_since =
                committee.requests.waiting_since().map(|since| since.max(committee.source.progress_at()));
            troubles.extend(waiting_since.filter(is_long).map(|since| Trouble::Stalled { since }));
        }
        troubles.extend(match health.log_damage {
            Some((since, offset)) => Some(Trouble::LogDamaged { since, offset }),
            None => health.no_vote_since.filter(is_long).map(|since| Trouble::NoVote { since }),
        });
        troubles.extend(health.write_failing_since.map(|since| Trouble::LogRefused { since }));
        troubles.extend(
            health
                .write_hung_since
                .filter(|_| health.write_failing_since.is_none())
                .map(|since| Trouble::LogHung { since }),
        );
        let rival = committee.rival();
        troubles.extend(rival.map(|(since, members)| Trouble::SecondCommittee { since, members }));
        let founding = committee.discovery.founding_waits().filter(|(since, _)| is_long(since));
        troubles.extend(founding.map(|(since, waits_for)| Trouble::Founding { since, waits_for }));
        troubles.extend(health.equivocators.iter().map(|(&member, &since)| Trouble::Liar { since, member }));
        troubles.extend(committee.outbox.outdated.map(|it| Trouble::Outdated { since: it.since, member: it.id }));
        troubles
    }
}
