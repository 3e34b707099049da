//! A member that reports a partition or lagging replicas also reports when that has ended.

use gossip_core::Event;

use super::{Conditions, MemberSet, Progress, Scene, require};

#[derive(Default)]
pub(super) struct Alarms {
    partitioned: MemberSet,
    diverged: MemberSet,
}

impl Alarms {
    pub(super) fn handle_restart(&mut self, at: usize) {
        self.partitioned.remove(at);
        self.diverged.remove(at);
    }

    pub(super) fn handle_event(&mut self, at: usize, event: &Event<u64>) {
        match *event {
            Event::Partition { reachable, roster } => {
                assert!((1..=roster).contains(&reachable), "m{at} reports {event:?}");
                self.partitioned.insert(at);
            }
            Event::Diverged { lagging, known } => {
                // A member that is leaving may lag itself, but does not count as known.
                assert!((1..=known + 1).contains(&lagging), "m{at} reports {event:?}");
                self.diverged.insert(at);
            }
            Event::Healed { .. } => self.partitioned.remove(at),
            Event::Converged { .. } => self.diverged.remove(at),
            _ => (),
        }
    }

    pub(super) fn check_settled(&self, running: &[Scene<'_>], size: usize, conditions: &Conditions) -> Progress {
        for &Scene { at, node, .. } in running.iter().filter(|scene| !conditions.lagged.contains(scene.at)) {
            let is_whole = running.len() == size && node.members().len() == size;
            require!(
                !is_whole || !self.partitioned.contains(at),
                "m{at} does not report that the partition has healed"
            );
            let has_converged = node.monitor().is_converged();
            require!(!has_converged || !self.diverged.contains(at), "m{at} does not report that it has converged");
        }
        Ok(())
    }
}
