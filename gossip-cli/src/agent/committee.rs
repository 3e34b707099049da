//! Reports leaders, votes and the mode of the committee as events of the agent.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use gossip_api::current::{self as api, Event};
use gossip_committee::registry::{Outcome, Poll, Registry};
use gossip_committee::{Mode, Trouble};
use gossip_core::{Members, NodeId};
use gossip_mesh::Mesh;
use gossip_mesh::committee::Committee;
use gossip_mesh::internal::CommitteeExt as _;

use crate::agent::feed::Feed;
use crate::profile::Profile;
use crate::task;

/// Maximum time for which a new subscriber waits for the state of the committee.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(2);

/// Compares the committee's state with the one reported last, and emits the differences.
#[derive(Clone)]
pub(super) struct Reporter {
    committee: Committee,
    reported: Arc<Mutex<Reported>>,
}

impl Reporter {
    pub(super) fn new(committee: Committee, feed: Feed) -> Self {
        let known_at_start = committee.inspect(|layer, _| layer.id());
        let reported = Reported {
            feed,
            leaders: BTreeMap::new(),
            proposals: None,
            known_at_start,
            has_joined: false,
            mode: Mode::None,
        };
        Self { committee, reported: Arc::new(Mutex::new(reported)) }
    }

    /// Reports the current state, and then its changes for as long as the node runs.
    pub(super) fn start(self, mesh: Mesh) {
        let mut changes = self.committee.changes();
        self.report();
        let reporter = self.clone();
        task::spawn(async move {
            if mesh.ready().await.is_ok() {
                reporter.reported().has_joined = true;
                reporter.report();
            }
        });
        task::spawn(async move {
            let mut logged = log_grave(self.committee.troubles(), &[]);
            while changes.next().await {
                logged = log_grave(self.committee.troubles(), &logged);
                self.report();
            }
        });
    }

    /// Follows the committee, and waits until every later change will be reported.
    ///
    /// If the state does not arrive in time, the proposals that are open when it does arrive are reported.
    pub(super) async fn follow(&self) {
        match tokio::time::timeout(CATCH_UP_TIMEOUT, self.committee.known(|_, _| ())).await {
            Ok(_) => self.report(),
            Err(_) => self.reported().known_at_start = None,
        }
    }

    fn report(&self) {
        let mut reported = self.reported();
        // Do not emit events for old decisions while this agent is catching up.
        let is_following = self.committee.is_following();
        self.committee.inspect(|layer, node| {
            reported.mode(layer.mode(node));
            if let (true, Some(id), Some(registry)) = (is_following, layer.id(), layer.machine()) {
                reported.leaders(registry, &node.members());
                reported.decisions(id, registry);
            }
        });
    }

    fn reported(&self) -> MutexGuard<'_, Reported> {
        self.reported.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Logs new critical problems, and returns all current critical problems.
fn log_grave(mut troubles: Vec<Trouble>, logged: &[Trouble]) -> Vec<Trouble> {
    troubles.retain(|it| matches!(it, Trouble::LogDamaged { .. } | Trouble::SecondCommittee { .. }));
    troubles.iter().filter(|it| !logged.contains(it)).for_each(|it| tracing::error!("{it}; see `gossip status`"));
    troubles
}

/// The state as reported last.
struct Reported {
    feed: Feed,
    /// The leader of each role, and its token.
    leaders: BTreeMap<String, (NodeId, u64)>,
    proposals: Option<Proposals>,
    /// The committee that the agent knew at startup. A previous run may have reported its open proposals.
    known_at_start: Option<u64>,
    /// Whether the agent has completed its startup, in which it learns the names of the members.
    has_joined: bool,
    mode: Mode,
}

/// A summary of one committee's proposals.
struct Proposals {
    committee: u64,
    /// The proposals without an outcome.
    open: BTreeSet<u64>,
    /// The number of the next proposal.
    next: u64,
}

impl Reported {
    /// Reports each role that has another leader than before.
    fn leaders(&mut self, registry: &Registry, members: &Members<'_, SocketAddr>) {
        let roles = registry.locks.roles();
        let leader = |(name, lock): (&gossip_committee::registry::Name, &gossip_committee::registry::Lock)| {
            Some((name.text.clone(), (lock.claims.front()?.id.member, lock.token)))
        };
        let now: BTreeMap<String, (NodeId, u64)> = roles.filter_map(leader).collect();
        // A seat reads the leaders from its log before it has joined and learned their names.
        let is_named = |id: NodeId| members.get(id).is_some_and(|member| !member.metadata.is_empty());
        if !self.has_joined && !now.values().all(|(leader, _)| is_named(*leader)) {
            return;
        }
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

    /// Emits an event for each new or newly decided proposal.
    fn decisions(&mut self, committee: u64, registry: &Registry) {
        let polls = || registry.polls.iter();
        let open = polls().filter(|(_, poll)| poll.outcome == Outcome::Open).map(|(id, _)| id).collect();
        let next = polls().next_back().map_or(0, |(id, _)| id + 1);
        let before = self.proposals.replace(Proposals { committee, open, next });
        let is_news = |id: u64, poll: &Poll| match &before {
            // A restored committee begins without proposals.
            Some(before) if before.committee != committee => true,
            Some(before) => id >= before.next || before.open.contains(&id) && poll.outcome != Outcome::Open,
            // The outcomes in the first state may be of any age.
            None => poll.outcome == Outcome::Open && self.known_at_start != Some(committee),
        };
        for (id, poll) in polls().filter(|(id, poll)| is_news(*id, poll)) {
            self.feed.emit(Event::Decision { id, outcome: outcome_name(poll.outcome) }.into());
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
