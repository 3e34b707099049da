//! Records which members each fault affects, for use by the checkers.

use std::time::Duration;

use gossip_core::Event;

use super::{Harm, Phase};
use crate::engine::World;
use crate::scenario::spec::{Action, Barrier};

impl World<'_> {
    /// Notes the outages of an event that has just begun.
    pub(in crate::engine) fn note_outages(&mut self, number: usize) {
        let event = &self.spec.events[number];
        let network = &self.stage.network;
        let all = 0..self.members.machines.len();
        let targets = self.targets[number].clone();
        let (harm, nodes) = match &event.action {
            Action::Partition(_) => (Harm::CutOff, all.filter(|node| !self.is_with_majority(*node)).collect()),
            Action::Link(link) if link.egress_loss.max(link.ingress_loss) == 1.0 => (Harm::CutOff, targets),
            Action::Link(_) => (Harm::BadLink, targets),
            Action::Pause(_) | Action::Lag(_) => (Harm::Stalled, targets),
            Action::Obstacle(obstacle) => {
                let is_touched = |node: &usize| match obstacle.barrier {
                    Barrier::Cut { .. } => (0..self.hosts.len()).any(|other| !network.can_dial(*node, other)),
                    Barrier::Move(_) => network.obstacles.nat(*node).is_some(),
                    Barrier::Nat { .. } | Barrier::TcpOnly { .. } => targets.contains(node),
                };
                (Harm::BadLink, all.filter(is_touched).collect())
            }
            _ => return,
        };
        for node in nodes {
            self.members.facts.troubles.add(node, harm, self.stage.now, event.end().saturating_sub(event.at));
        }
    }

    fn is_with_majority(&self, node: usize) -> bool {
        let is_member = |other: &usize| {
            let presence = self.members.facts.presence[*other];
            presence.phase != Phase::Unused && !presence.is_gone
        };
        let members = (0..self.hosts.len()).filter(is_member);
        // A member that stops may have said goodbye. The other side then no longer counts it.
        let stays = |other: usize| self.members.facts.presence[other].phase != Phase::Stopping;
        let side = members.clone().filter(|other| stays(*other) && self.stage.network.connects(node, *other));
        2 * side.count() > members.count()
    }

    /// Notes that a member is about to be killed.
    pub(in crate::engine) fn note_kill(&mut self, node: usize) {
        self.members.facts.troubles.add(node, Harm::Killed, self.stage.now, Duration::ZERO);
        _ = self.each(|_, workload, cx| {
            workload.killed(cx, node);
            Ok(())
        });
    }

    /// Adds the changes of a member's table to the trace, if one is wanted.
    pub(super) fn trace_event(&mut self, node: usize, event: &Event<u64>) {
        let (Some(log), Event::Members(batch)) = (&mut self.log, event) else { return };
        for update in batch.iter() {
            let subject = self.members.facts.number(update.id);
            log.extend(subject.map(|subject| format!("n{node}: n{subject} {:?}", update.change)));
        }
    }
}
