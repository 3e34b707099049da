//! The guarantees of membership: no false report, events that describe the table, and agreement after the faults.

use std::collections::{BTreeMap, BTreeSet};

use gossip_core::{Event, MemberChange, MemberEvent, Node, NodeId, Status};

use super::replication::MIN_COUNTED;
use super::{Conditions, MemberSet, Network, Progress, Scene, require};
use crate::cluster::member::Member;
use crate::cluster::setup::MAX_MEMBERS;
use crate::network::START;

#[derive(Default)]
pub(in crate::cluster) struct Membership {
    /// The last generation of each id whose process has been replaced.
    former: BTreeMap<NodeId, u64>,
    /// The ids that have left, or that an operator has removed.
    departed: BTreeSet<NodeId>,
    /// The ids of which a generation has ended without leaving.
    crashed: BTreeSet<NodeId>,
    /// The members whose current run has been told to leave.
    leaving: MemberSet,
    /// For each member, the generation and address of each peer that is live according to its events.
    reported: [BTreeMap<NodeId, (u64, u64)>; MAX_MEMBERS],
}

impl Membership {
    pub(in crate::cluster) fn handle_leave(&mut self, at: usize, id: NodeId) {
        self.leaving.insert(at);
        self.handle_removal(id);
    }

    pub(in crate::cluster) fn handle_removal(&mut self, id: NodeId) {
        self.departed.insert(id);
    }

    pub(in crate::cluster) fn handle_crash(&mut self, id: NodeId) {
        self.crashed.insert(id);
    }

    pub(in crate::cluster) fn is_leaving(&self, at: usize) -> bool {
        self.leaving.contains(at)
    }

    pub(super) fn handle_restart(&mut self, at: usize, node: &Node<u64>) {
        self.former.insert(node.identity().id, node.identity().generation);
        self.handle_crash(node.identity().id);
        self.leaving.remove(at);
        self.reported[at].clear();
    }

    pub(super) fn handle_event(&mut self, scene: Scene<'_>, event: &Event<u64>, conditions: &Conditions) {
        let at = scene.at;
        match event {
            Event::Members(changes) => changes.iter().for_each(|change| self.handle_change(scene, change, conditions)),
            Event::Left => assert!(self.is_leaving(at), "m{at} stops although it was not told to leave"),
            Event::Partition { .. } => assert!(!conditions.is_calm(), "m{at} reports a partition without a fault"),
            Event::ClockSkew { .. } => assert!(conditions.has_skew, "m{at} falsely reports {event:?}"),
            Event::Healed { .. } | Event::Namesake { .. } | Event::NarrowPath { .. } | Event::ForeignKey { .. } => {
                assert!(!conditions.is_calm() || conditions.is_cold, "m{at} falsely reports {event:?}");
            }
            _ => (),
        }
    }

    fn handle_change(&mut self, scene: Scene<'_>, event: &MemberEvent<u64>, conditions: &Conditions) {
        let at = scene.at;
        let is_alone_in_failing = conditions.restarted.union(conditions.removed).len() <= 1;
        let may_fail = |tolerated: Network| {
            self.crashed.contains(&event.id)
                || conditions.network > tolerated
                || conditions.network > Network::Flawless && !conditions.restarted.is_empty()
                || !is_alone_in_failing
        };
        let is_possible = match event.change {
            MemberChange::Left => self.departed.contains(&event.id),
            MemberChange::Down if conditions.were_faults_brief(scene) => may_fail(Network::Faulty),
            MemberChange::Down => may_fail(Network::OneCut),
            MemberChange::Suspect | MemberChange::Flapping => may_fail(Network::Flawless),
            _ => true,
        };
        assert!(is_possible, "m{at} falsely reports {event:?}");

        if matches!(event.change, MemberChange::Down | MemberChange::Left) {
            self.reported[at].remove(&event.id);
        } else {
            self.reported[at].insert(event.id, (event.generation, event.addr));
        }
    }

    /// Checks that a member lists only identities that have existed, and that its events have described its table.
    pub(super) fn check_table(&self, Scene { now, at, node }: Scene<'_>, members: &[Member], conditions: &Conditions) {
        let mut live = BTreeMap::new();
        for row in node.members().iter().skip(1) {
            let current = members.iter().map(|member| member.node().identity()).find(|it| it.id == row.id);
            let latest = current.map(|it| it.generation).or(self.former.get(&row.id).copied());
            assert!(Some(row.generation) <= latest, "m{at} lists {row:?}, which has never existed");
            if row.status.is_live() {
                live.insert(row.id, (row.generation, *row.addr));
            }
        }

        let knows_all = !conditions.is_cold && conditions.restarted.is_empty() && !conditions.has_departure;
        let lacks_majority = 2 * (live.len() + 1) <= members.len() && now.since(START) < MIN_COUNTED;
        assert!(!node.has_majority() || !(knows_all && lacks_majority), "m{at} claims a majority with {live:?}");
        assert!(!node.has_majority() || !node.is_in_minority(), "m{at} is in both a majority and a minority");

        if !conditions.lagged.contains(at) && !self.is_leaving(at) {
            let mut reported = self.reported[at].clone();
            reported.remove(&node.identity().id);
            assert_eq!(reported, live, "the events of m{at} do not describe its live members");
        }
    }
}

/// Checks that each running member lists exactly the running members as live, each as it describes itself.
pub(super) fn check_settled(running: &[Scene<'_>]) -> Progress {
    for Scene { at, node, .. } in running {
        for other in running {
            let id = other.node.identity().id;
            let own = other.node.members().get(id).expect("its own row");
            let row = node.members().get(id);
            // A refutation need not reach the members that have never heard the accusation.
            let is_same = row.is_some_and(|row| gossip_core::Member { incarnation: own.incarnation, ..row } == own);
            require!(own.status == Status::Alive && is_same, "m{at} lists {own:?} as {row:?}");
        }
        let live = node.members().live();
        require!(live == running.len(), "m{at} counts {live} live members");
        require!(node.members().len() > live || node.has_majority(), "m{at} is in a minority");
    }
    Ok(())
}
