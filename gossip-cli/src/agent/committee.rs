//! Reports leaders, votes and the mode of the committee as events of the agent.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use gossip_api::current::{self as api, Event};
use gossip_committee::registry::{Outcome, Poll, Registry};
use gossip_committee::{Mode, Trouble};
use gossip_core::{Members, NodeId};
use gossip_mesh::committee::Committee;
use gossip_mesh::internal::CommitteeExt as _;

use crate::agent::feed::Feed;
use crate::profile::Profile;

/// Reports changes for as long as the node runs.
pub(super) async fn report(committee: Committee, feed: Feed) {
    let mut changes = committee.changes();
    let mut reporter = Reporter { feed, leaders: BTreeMap::new(), open: None, mode: Mode::None };
    let mut logged = log_grave(committee.troubles(), &[]);
    while changes.next().await {
        logged = log_grave(committee.troubles(), &logged);
        // Do not emit events for old decisions while this agent is catching up.
        let is_following = committee.is_following();
        committee.inspect(|layer, node| {
            reporter.mode(layer.mode(node));
            if let Some(registry) = layer.machine().filter(|_| is_following) {
                reporter.leaders(registry, &node.members());
                reporter.decisions(registry);
            }
        });
    }
}

/// Logs new critical problems, and returns all current critical problems.
fn log_grave(mut troubles: Vec<Trouble>, logged: &[Trouble]) -> Vec<Trouble> {
    troubles.retain(|it| matches!(it, Trouble::LogDamaged { .. } | Trouble::SecondCommittee { .. }));
    troubles.iter().filter(|it| !logged.contains(it)).for_each(|it| tracing::error!("{it}; see `gossip status`"));
    troubles
}

/// The state as reported last.
struct Reporter {
    feed: Feed,
    /// The leader of each role, and its token.
    leaders: BTreeMap<String, (NodeId, u64)>,
    /// The proposals without an outcome, and the number of the next one.
    open: Option<(BTreeSet<u64>, u64)>,
    mode: Mode,
}

impl Reporter {
    /// Reports each role that has another leader than before.
    fn leaders(&mut self, registry: &Registry, members: &Members<'_, SocketAddr>) {
        let roles = registry.locks.roles();
        let leader = |(name, lock): (&gossip_committee::registry::Name, &gossip_committee::registry::Lock)| {
            Some((name.text.clone(), (lock.claims.front()?.id.member, lock.token)))
        };
        let now: BTreeMap<String, (NodeId, u64)> = roles.filter_map(leader).collect();
        let before = std::mem::take(&mut self.leaders);
        for role in before.keys().filter(|role| !now.contains_key(*role)) {
            self.feed.emit(Event::Leader { role: role.clone(), leader: None, token: None }.into());
        }
        for (role, (leader, token)) in now.iter().filter(|(role, leader)| before.get(*role) != Some(leader)) {
            let metadata = members.get(*leader).map_or(&[][..], |member| member.metadata);
            let name = Profile::decode(*leader, metadata).name;
            self.feed.emit(Event::Leader { role: role.clone(), leader: Some(name), token: Some(*token) }.into());
        }
        self.leaders = now;
    }

    /// Emits an event for each new or newly decided proposal. The first call only records a baseline.
    fn decisions(&mut self, registry: &Registry) {
        let polls = || registry.polls.iter();
        let open = polls().filter(|(_, poll)| poll.outcome == Outcome::Open).map(|(id, _)| id).collect();
        let next = polls().next_back().map_or(0, |(id, _)| id + 1);
        if let Some((before, from)) = self.open.replace((open, next)) {
            let is_news = |id: &u64, poll: &Poll| *id >= from || before.contains(id) && poll.outcome != Outcome::Open;
            for (id, poll) in polls().filter(|(id, poll)| is_news(id, poll)) {
                self.feed.emit(Event::Decision { id, outcome: outcome_name(poll.outcome) }.into());
            }
        }
    }

    /// Reports that the committee can decide again, or no longer. An agent that has just started knows few members yet.
    fn mode(&mut self, mode: Mode) {
        let before = self.mode;
        if mode != before && (before, mode) != (Mode::None, Mode::ReadOnly) {
            self.mode = mode;
            if before != Mode::None {
                self.feed.emit(Event::Mode { mode: mode_name(mode) }.into());
            }
        }
    }
}

pub(super) fn mode_name(mode: Mode) -> api::Mode {
    match mode {
        Mode::None => api::Mode::None,
        Mode::Normal => api::Mode::Normal,
        Mode::ReadOnly => api::Mode::ReadOnly,
    }
}

pub(super) fn outcome_name(outcome: Outcome) -> api::Outcome {
    match outcome {
        Outcome::Open => api::Outcome::Open,
        Outcome::Accepted => api::Outcome::Accepted,
        Outcome::Rejected => api::Outcome::Rejected,
        Outcome::Expired => api::Outcome::Expired,
    }
}
