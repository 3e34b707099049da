//! Applies and removes a scenario's connectivity obstacles, such as cut paths and NAT.

use crate::engine::World;
use crate::engine::stage::Step;
use crate::scenario::spec::{Barrier, Filter, Obstacle, Pick, Who};

impl World<'_> {
    pub(in crate::engine) fn begin_obstacle(&mut self, event: usize, obstacle: &Obstacle) {
        match &obstacle.barrier {
            Barrier::Cut { groups, except, one_way } => {
                let groups = self.draw_groups(event, groups, except);
                self.stage.network.obstacles.cut(event, groups, *one_way);
            }
            Barrier::Nat { who, nat, shared } => {
                self.targets[event] = self.draw_hidden(event, who);
                for nodes in self.targets[event].chunks(if *shared { usize::MAX } else { 1 }) {
                    self.stage.network.obstacles.set_nat(nodes, Some(*nat));
                }
            }
            Barrier::TcpOnly { who, sends_udp } => {
                self.targets[event] = self.draw_hidden(event, who);
                for node in &self.targets[event] {
                    self.stage.network.obstacles.set_filter(*node, Some(Filter::TcpOnly { sends_udp: *sends_udp }));
                }
            }
            Barrier::Move(who) => {
                let behind = (0..self.hosts.len()).filter(|node| self.stage.network.obstacles.nat(*node).is_some());
                for node in self.draw_from(event, who, behind.collect()) {
                    let obstacles = &mut self.stage.network.obstacles;
                    obstacles.set_nat(&[node], obstacles.nat(node));
                }
            }
        }
        if let Some(lasts) = obstacle.lasts {
            self.stage.schedule(lasts, Step::End { event });
        }
    }

    pub(in crate::engine) fn end_obstacle(&mut self, event: usize, obstacle: &Obstacle) {
        let (obstacles, nodes) = (&mut self.stage.network.obstacles, &self.targets[event]);
        match obstacle.barrier {
            Barrier::Cut { .. } => obstacles.reconnect(event),
            Barrier::Nat { .. } => obstacles.set_nat(nodes, None),
            Barrier::TcpOnly { .. } => nodes.iter().for_each(|node| obstacles.set_filter(*node, None)),
            Barrier::Move(_) => {}
        }
    }

    /// Chooses nodes, whether they run or not. Contacts stay reachable, unless the event names them.
    fn draw_hidden(&mut self, event: usize, who: &Who) -> Vec<usize> {
        if let Pick::Nodes(nodes) = &who.pick {
            return nodes.clone();
        }
        let others = (0..self.spec.nodes).filter(|node| !self.spec.join.via.contains(node));
        self.randoms[event].choose(others.collect(), who.pick.count(self.spec.nodes))
    }
}
