//! Checks the guarantees of `docs/guarantees.md` in a cluster of honest members.
//!
//! The oracles log the calls that the members accept. They check safety rules after each event, turn and step, and
//! liveness rules once the faults have ended. [`Conditions`] records the faults that exempt a run from a rule.

mod aggregates;
mod alarms;
mod attempt;
mod conditions;
pub(super) mod contracts;
mod directs;
mod keys;
mod limits;
mod membership;
mod messages;
mod profiles;
mod reading;
mod replication;
mod watch;

use gossip_core::{Event, Instant, Node};

use self::aggregates::Aggregates;
use self::alarms::Alarms;
pub(super) use self::attempt::{Attempt, Write};
pub(super) use self::conditions::{Conditions, MemberSet, Network};
use self::directs::Directs;
pub(super) use self::directs::PortChange;
use self::keys::Keys;
use self::limits::Limits;
use self::membership::Membership;
use self::messages::Messages;
pub(super) use self::messages::{JOIN_MARGIN, Publication};
use self::profiles::Profiles;
pub(super) use self::reading::Change;
use self::replication::Replication;
use self::watch::Watches;
pub(super) use self::watch::{check_restored, check_restored_ttls};
use super::member::Member;

/// The result of a liveness check. An error says what has not happened yet.
pub(super) type Progress = Result<(), String>;

/// Returns early from a liveness check unless the condition holds.
macro_rules! require {
    ($condition:expr, $($message:tt)+) => {
        if !$condition {
            return Err(format!($($message)+));
        }
    };
}
pub(super) use require;

/// One member at one moment.
#[derive(Clone, Copy)]
pub(super) struct Scene<'a> {
    pub(super) now: Instant,
    pub(super) at: usize,
    pub(super) node: &'a Node<u64>,
}

#[derive(Default)]
pub(super) struct Oracle {
    pub(super) conditions: Conditions,
    pub(super) membership: Membership,
    pub(super) messages: Messages,
    pub(super) directs: Directs,
    pub(super) keys: Keys,
    pub(super) replication: Replication,
    pub(super) aggregates: Aggregates,
    alarms: Alarms,
    watches: Watches,
    profiles: Profiles,
    limits: Limits,
}

impl Oracle {
    /// Records that a member's process is about to be replaced. `keeps_data` is whether its disk is up to date.
    pub(super) fn handle_restart(&mut self, at: usize, keeps_data: bool, members: &[Member]) {
        let options = &members[at].options;
        let has_journal = options.is_managed && options.budget.is_none() && options.config.broadcast.topics.is_empty();
        self.messages.handle_restart(at, keeps_data && has_journal && self.conditions.is_prompt(at));
        self.conditions.handle_restart(at, keeps_data);
        self.membership.handle_restart(at, members[at].node());
        self.directs.handle_restart(at);
        self.keys.handle_restart(at, keeps_data, members);
        self.replication.handle_restart(at);
        self.alarms.handle_restart(at);
        self.watches.handle_restart(at);
        self.profiles.handle_restart(at);
        self.limits.handle_restart(at);
    }

    pub(super) fn handle_event(&mut self, scene: Scene<'_>, event: &Event<u64>) {
        self.conditions.handle_event(scene, event);
        self.membership.handle_event(scene, event, &self.conditions);
        self.messages.handle_event(scene, event, &self.conditions);
        self.directs.handle_event(scene, event, &self.conditions);
        self.replication.handle_event(scene, event);
        self.alarms.handle_event(scene.at, event);
        self.watches.handle_event(scene.at, event);
        self.profiles.handle_event(scene.at, event);
        if let Event::Compared(diff) = event {
            self.keys.check_diff(scene.at, diff);
        }
    }

    /// Checks a member that has just handled a packet, a deadline or a call.
    pub(super) fn check_turn(&mut self, now: Instant, at: usize, members: &[Member]) {
        let scene = Scene { now, at, node: members[at].node() };
        self.conditions.handle_turn(scene);
        self.profiles.check_turn(scene);
        self.limits.check_turn(scene);
        self.messages.check_turn(scene, &self.conditions);
        self.watches.refresh(scene, &self.keys, &self.conditions);
        self.replication.check_turn(scene, members, &self.keys, &self.conditions);
    }

    /// Checks the rules that take time in proportion to a member's state.
    pub(super) fn check_step(&mut self, now: Instant, members: &[Member]) {
        for (at, member) in members.iter().enumerate().filter(|(_, it)| it.is_up_to_date(now)) {
            let scene = Scene { now, at, node: member.node() };
            self.membership.check_table(scene, members, &self.conditions);
            self.watches.check_store(scene, &self.keys, &self.conditions);
            self.keys.check_capacity(scene, &self.conditions);
            self.directs.check_deadlines(scene, &self.conditions);
            self.profiles.check_view(scene, &self.conditions);
            replication::check_stability(scene, members, &self.keys, &self.conditions);
        }
    }

    /// Checks the rules that are too slow for each step.
    pub(super) fn check_reads(scene: Scene<'_>, members: &[Member]) {
        contracts::check_merged(&scene.node.kv(), members[scene.at].seen.has_merge_function);
        contracts::check_listings(&scene.node.kv(), scene.node.identity().id);
    }

    /// Checks the outcome that a cluster must eventually reach without faults.
    pub(super) fn check_settled(&self, now: Instant, members: &[Member]) -> Progress {
        let scenes = members.iter().enumerate().map(|(at, member)| Scene { now, at, node: member.node() });
        let running: Vec<Scene<'_>> = scenes.filter(|scene| !self.conditions.removed.contains(scene.at)).collect();
        membership::check_settled(&running)?;
        self.alarms.check_settled(&running, members.len(), &self.conditions)?;
        self.directs.check_settled(&running, &self.conditions)?;
        self.messages.check_settled(&running, &self.conditions)?;

        // A full store keeps requesting the writes that it rejects, which can use up all of a low rate limit.
        if self.conditions.has_rate_limit && !self.conditions.full.is_empty() {
            return Ok(());
        }
        let stores = running.into_iter().filter(|scene| scene.node.config().kv.enabled);
        let replicas: Vec<Scene<'_>> = stores.filter(|scene| !self.conditions.full.contains(scene.at)).collect();
        self.keys.check_settled(&replicas, &self.conditions)?;
        self.replication.check_settled(&replicas, &self.conditions)?;
        self.aggregates.check_settled(&replicas, members.len(), &self.conditions)
    }
}
