//! Records the faults of a run. Each is an exception to some guarantees.

use std::time::Duration;

use gossip_core::{Event, Instant, MemberChange};

use super::Scene;
use crate::cluster::recovery::SETTLE_TIME;
use crate::cluster::setup::MAX_MEMBERS;
use crate::network::START;

/// A set of members, by their indexes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(in crate::cluster) struct MemberSet(u8);

impl MemberSet {
    pub(in crate::cluster) fn of(at: usize) -> Self {
        Self(1 << at)
    }

    pub(in crate::cluster) fn insert(&mut self, at: usize) {
        self.0 |= 1 << at;
    }

    pub(in crate::cluster) fn remove(&mut self, at: usize) {
        self.0 &= !(1 << at);
    }

    pub(in crate::cluster) fn contains(self, at: usize) -> bool {
        self.0 >> at & 1 == 1
    }

    pub(in crate::cluster) fn is_empty(self) -> bool {
        self.0 == 0
    }

    pub(super) fn union(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }

    pub(super) fn len(self) -> usize {
        self.0.count_ones() as usize
    }
}

/// The worst state that the network has been in. A paused member counts as a fault of the network.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::cluster) enum Network {
    #[default]
    Flawless,
    /// One direction of one link was cut, and other members could relay.
    OneCut,
    Faulty,
}

#[derive(Debug, Default)]
pub(in crate::cluster) struct Conditions {
    pub(in crate::cluster) network: Network,
    /// The last turn before the first fault.
    flawless_until: Instant,
    /// When the faults ended.
    pub(in crate::cluster) healed_at: Option<Instant>,
    /// The longest time between the sending of a packet and its delivery.
    pub(in crate::cluster) longest_transit: Duration,
    /// Whether the steps began before the members had joined.
    pub(in crate::cluster) is_cold: bool,
    /// Whether a member has a limit on its sending rate.
    pub(in crate::cluster) has_rate_limit: bool,
    /// Whether a member's wall clock was wrong, or it was told of a sleep that the others did not have.
    pub(in crate::cluster) has_skew: bool,
    /// Whether a member has left, or was removed or replaced by one with another id.
    pub(in crate::cluster) has_departure: bool,
    /// Whether a member has changed its address.
    pub(in crate::cluster) has_moved: bool,
    /// Whether a member was given contacts that do not exist, or that moved before it had their keys.
    pub(in crate::cluster) has_wrong_contacts: bool,
    /// Whether a member has restarted without its latest data.
    pub(in crate::cluster) has_lost_disk: bool,
    /// Whether a member has raised its generation, and may have had no room to write its ephemeral keys again.
    pub(in crate::cluster) has_renewal_without_room: bool,
    /// Whether any member has reported another as suspected or down.
    pub(super) has_suspicion: bool,
    /// The members that have restarted, left or raised their generation.
    pub(in crate::cluster) restarted: MemberSet,
    /// The members that have crashed, left or lost their access permanently.
    pub(in crate::cluster) removed: MemberSet,
    /// The members whose current run has not always read its events immediately.
    pub(in crate::cluster) slow_readers: MemberSet,
    /// The members whose current run has lost events.
    pub(super) lagged: MemberSet,
    /// The members whose stores have rejected data.
    pub(in crate::cluster) full: MemberSet,
}

impl Conditions {
    pub(in crate::cluster) fn disturb(&mut self) {
        self.network = Network::Faulty;
    }

    /// Whether nothing has gone wrong, so that every call must succeed.
    pub(in crate::cluster) fn is_calm(&self) -> bool {
        self.network == Network::Flawless && self.restarted.is_empty() && self.removed.is_empty()
    }

    /// Whether the member's current run has seen each event as soon as it happened.
    pub(super) fn is_prompt(&self, at: usize) -> bool {
        !self.slow_readers.union(self.lagged).contains(at)
    }

    /// Returns how long the faults may have lasted. Waiting for the recovery must not exempt a run from a rule.
    pub(super) fn fault_time(&self, now: Instant) -> Duration {
        self.healed_at.unwrap_or(now).since(START)
    }

    /// Whether the faults were too short for a member to be declared down, because it can refute a suspicion in time.
    pub(super) fn were_faults_brief(&self, Scene { now, node, .. }: Scene<'_>) -> bool {
        let time = self.healed_at.unwrap_or(now).since(self.flawless_until) + 2 * self.longest_transit;
        let may_last = self.is_cold || self.has_moved || self.has_rate_limit || !self.removed.is_empty();
        time < node.config().membership.probe_interval && !may_last
    }

    /// Whether a member may be missing from another's member list.
    pub(in crate::cluster) fn may_have_forgotten(&self, scene: Scene<'_>) -> bool {
        self.has_departure || self.fault_time(scene.now) >= scene.node.config().membership.forget_after / 2
    }

    /// Whether a joining member's contacts may never answer, because they do not exist or have moved.
    pub(in crate::cluster) fn may_lack_contacts(&self) -> bool {
        self.has_wrong_contacts || self.has_moved && (self.is_cold || !self.restarted.is_empty())
    }

    /// Returns when all copies of a key or a message have expired. Time in transit does not count towards a TTL, and a
    /// recent broadcast is sent without its age. A rate limit prolongs the transit of a large payload.
    pub(super) fn last_expiry(&self, deadline: Instant) -> Instant {
        let margin = if self.has_rate_limit { SETTLE_TIME } else { Duration::from_secs(1) };
        deadline + margin + self.longest_transit * 2 * MAX_MEMBERS as u32
    }

    pub(super) fn handle_restart(&mut self, at: usize, keeps_data: bool) {
        self.has_lost_disk |= !keeps_data;
        self.restarted.insert(at);
        self.slow_readers.remove(at);
        self.lagged.remove(at);
    }

    pub(super) fn handle_event(&mut self, scene: Scene<'_>, event: &Event<u64>) {
        match event {
            Event::Lagged(_) => self.lagged.insert(scene.at),
            Event::Members(changes) => {
                let is_failure = |change| matches!(change, MemberChange::Suspect | MemberChange::Down);
                self.has_suspicion |= changes.iter().any(|it| is_failure(it.change));
            }
            _ => (),
        }
    }

    pub(super) fn handle_turn(&mut self, scene: Scene<'_>) {
        if self.network == Network::Flawless {
            self.flawless_until = scene.now;
        }
        // A node does not report the keys that it had dropped with their owner, and now has no room to take back.
        let has_refused_again = scene.node.stats().kv_dropped > 0 && self.may_have_forgotten(scene);
        if scene.node.has_refused_keys() || has_refused_again {
            self.full.insert(scene.at);
        }
    }
}
