//! Crashes, restarts, leaves and partitions.

use std::collections::BTreeMap;
use std::time::Duration;

use super::stage::{Stage, Step};
use super::{Meets, World, memory_of};
use crate::random::Random;
use crate::scenario::Spec;
use crate::scenario::spec::{Action, Groups, Partition, Pick, Restart, State, Who};
use crate::trace::{Cause, Memory, Observation};

/// Stop times of a restart event, and the saved state of its nodes.
#[derive(Debug, Default)]
pub(super) struct Memories {
    /// By node: time from the event to its stop, if it is chosen.
    offsets: Vec<Duration>,
    /// Nodes that the event restarts. `None` until it begins.
    chosen: Option<Vec<usize>>,
    /// By node: generation and snapshot.
    snapshots: BTreeMap<usize, (u64, Vec<u8>)>,
}

impl Memories {
    /// Picks all stop times in advance, so that a stale snapshot can be taken early enough for any node that may be
    /// chosen.
    pub(super) fn plan(stage: &mut Stage, spec: &Spec, event: usize, random: &mut Random) -> Self {
        let Action::Restart(restart) = &spec.events[event].action else { return Self::default() };
        let offsets = (0..spec.nodes).map(|_| random.between(Duration::ZERO, restart.spread)).collect::<Vec<_>>();
        if let State::Old(age) = restart.state {
            for (node, offset) in offsets.iter().enumerate() {
                let at = (spec.events[event].at + *offset).saturating_sub(age);
                stage.schedule(at, Step::Snapshot { event, node });
            }
        }
        Self { offsets, chosen: None, snapshots: BTreeMap::new() }
    }
}

impl World<'_> {
    /// Chooses the live nodes that an event affects.
    pub(super) fn draw(&mut self, event: usize, who: &Who) -> Vec<usize> {
        self.draw_from(event, who, self.live())
    }

    pub(super) fn draw_from(&mut self, event: usize, who: &Who, mut nodes: Vec<usize>) -> Vec<usize> {
        nodes.retain(|node| !(who.healthy && self.touched[*node]));
        if let Pick::Nodes(named) = &who.pick {
            return named.iter().copied().filter(|node| nodes.contains(node)).collect();
        }
        let count = who.pick.count(nodes.len());
        self.randoms[event].choose(nodes, count)
    }

    /// Returns the group of each node that has one.
    pub(super) fn draw_groups(&mut self, event: usize, groups: &Groups, except: &[usize]) -> Vec<Option<usize>> {
        let others = (0..self.hosts.len()).filter(|node| !except.contains(node)).collect::<Vec<_>>();
        let lists = match groups {
            Groups::Nodes(groups) => groups.clone(),
            Groups::Fractions(fractions) => split(&self.randoms[event].choose(others, usize::MAX), fractions),
            Groups::Each => others.into_iter().map(|node| vec![node]).collect(),
        };
        let mut group_of = vec![None; self.hosts.len()];
        for (group, nodes) in lists.into_iter().enumerate() {
            nodes.into_iter().filter(|node| !except.contains(node)).for_each(|node| group_of[node] = Some(group));
        }
        group_of
    }

    pub(super) fn crash(&mut self, event: usize, who: &Who) {
        for node in self.draw(event, who) {
            self.touched[node] = true;
            self.note_kill(node);
            self.hosts[node].stop(&mut self.stage, Cause::Crash);
            self.members.note_crash(node);
        }
    }

    pub(super) fn leave(&mut self, event: usize, who: &Who) -> Result<(), String> {
        for node in self.draw(event, who) {
            self.hosts[node].leave(&mut self.stage).map_err(|what| format!("n{node} {what}"))?;
        }
        Ok(())
    }

    pub(super) fn begin_restart(&mut self, event: usize, restart: &Restart) {
        let chosen = self.draw(event, &restart.who);
        for node in &chosen {
            self.touched[*node] = true;
            // Nodes that churn has added take the time of an original one.
            let offsets = &self.memories[event].offsets;
            let after = offsets[*node % offsets.len()];
            self.doom(event, *node);
            self.stage.schedule(after, Step::Stop { event, node: *node });
        }
        let memories = &mut self.memories[event];
        memories.snapshots.retain(|node, _| chosen.contains(node));
        memories.chosen = Some(chosen);
    }

    /// Saves the snapshot from which a node may be restarted.
    pub(super) fn remember(&mut self, event: usize, node: usize) {
        if self.spec.member.is_some() {
            return self.copy_disk(event, node);
        }
        let memories = &mut self.memories[event];
        let is_wanted = memories.chosen.as_ref().is_none_or(|chosen| chosen.contains(&node));
        if let Some(snapshot) = self.hosts[node].snapshot().filter(|_| is_wanted) {
            memories.snapshots.insert(node, snapshot);
        }
    }

    pub(super) fn stop(&mut self, event: usize, node: usize) {
        let Action::Restart(restart) = &self.spec.events[event].action else { return };
        // Something else may have stopped the node since it was chosen.
        if !self.cut_power(event, node) || !self.hosts[node].is_live() {
            return;
        }
        if restart.state == State::Kept && self.spec.member.is_none() {
            self.remember(event, node);
        }
        self.note_kill(node);
        self.hosts[node].stop(&mut self.stage, Cause::Restart);
        self.stage.schedule(restart.down, Step::Start { event, node, state: restart.state });
    }

    pub(super) fn restart(&mut self, event: usize, node: usize, state: State) -> Result<(), String> {
        if let Action::Restart(Restart { up: Some(up), .. }) = self.spec.events[event].action {
            self.members.doom_on_time(event, node);
            self.stage.schedule(up, Step::Stop { event, node });
        }
        if self.spec.member.is_some() {
            if matches!(state, State::Old(_)) {
                self.put_disk_back(event, node);
            }
            return self.open(node, state);
        }
        if let Action::Restart(Restart { resets_clock: true, .. }) = self.spec.events[event].action {
            self.hosts[node].clock.reset(self.stage.now);
        }
        let via = Meets::Contacts(&self.spec.join.via);
        // Nodes that did not run when the old snapshot was due have none.
        let Some((generation, snapshot)) = self.memories[event].snapshots.remove(&node) else {
            return self.start(node, Memory::Lost, None, via);
        };
        let generation = matches!(state, State::Old(_)).then_some(generation);
        self.start(node, memory_of(state), Some((generation, &snapshot)), via)
    }

    pub(super) fn separate(&mut self, event: usize, partition: &Partition) {
        let groups = self.draw_groups(event, &partition.groups, &[]);
        self.stage.network.separate(event, groups.into_iter().map(|group| group.unwrap_or(usize::MAX)).collect());
        self.stage.observe(&Observation::PartitionBegan);
        self.stage.schedule(partition.lasts, Step::End { event });
    }

    pub(super) fn unite(&mut self, event: usize) {
        self.stage.network.unite(event);
        self.stage.observe(&Observation::PartitionEnded);
    }
}

/// Splits a list by fractions. Nodes that remain are in no group. The cuts are rounded, not the sizes, so that
/// fractions with a sum of 1 leave no node over.
fn split(nodes: &[usize], fractions: &[f64]) -> Vec<Vec<usize>> {
    let mut sum = 0.0;
    let mut from = 0;
    let mut groups = Vec::new();
    for fraction in fractions {
        sum += fraction;
        let to = ((nodes.len() as f64 * sum).round() as usize).clamp(from, nodes.len());
        groups.push(nodes[from..to].to_vec());
        from = to;
    }
    groups
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sizes(nodes: usize, fractions: &[f64]) -> Vec<usize> {
        split(&(0..nodes).collect::<Vec<_>>(), fractions).iter().map(Vec::len).collect()
    }

    #[test]
    fn fractions_of_the_whole_leave_nobody_over() {
        assert_eq!(sizes(64, &[0.5, 0.5]), [32, 32]);
        assert_eq!(sizes(65, &[0.5, 0.5]).iter().sum::<usize>(), 65);
        assert_eq!(sizes(10, &[0.1, 0.2, 0.7]), [1, 2, 7]);
        assert_eq!(sizes(10, &[0.3]), [3]);
    }
}
