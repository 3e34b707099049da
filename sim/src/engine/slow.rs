//! Faults that degrade running nodes: repeated pauses, delayed reads, lossy links and clock jumps. Also applies keyring
//! changes.

use super::World;
use super::stage::Step;
use crate::scenario::spec::{Action, Clock, Jump, Lag, Link, Pause, Rekey};
use crate::trace::{Fault, Observation};

impl World<'_> {
    /// Pauses and resumes each chosen process in turn, from a random point of its cycle on.
    pub(super) fn begin_pause(&mut self, event: usize, pause: &Pause) {
        let chosen = self.draw(event, &pause.who);
        for node in &chosen {
            let phase = self.randoms[event].between(std::time::Duration::ZERO, pause.stop + pause.run);
            // A member that counts as silent must not get a moment to run.
            let is_standstill = self.spec.is_lasting && pause.stop >= self.spec.duration;
            if is_standstill {
                self.suspend(*node);
            } else if phase < pause.stop {
                self.suspend(*node);
                self.stage.schedule(pause.stop - phase, Step::Resume { event, node: *node });
            } else {
                self.stage.schedule(pause.stop + pause.run - phase, Step::Halt { event, node: *node });
            }
        }
        self.touch(event, chosen, Fault::Pause);
        self.stage.schedule(pause.lasts, Step::End { event });
    }

    pub(super) fn halt(&mut self, event: usize, node: usize) {
        let Action::Pause(pause) = &self.spec.events[event].action else { return };
        if self.targets[event].contains(&node) {
            self.suspend(node);
            self.stage.schedule(pause.stop, Step::Resume { event, node });
        }
    }

    pub(super) fn resume(&mut self, event: usize, node: usize) -> Result<(), String> {
        let Action::Pause(pause) = &self.spec.events[event].action else { return Ok(()) };
        if !self.targets[event].contains(&node) {
            return Ok(());
        }
        self.stage.schedule(pause.run, Step::Halt { event, node });
        self.wake_up(node)
    }

    pub(super) fn end_pause(&mut self, event: usize) -> Result<(), String> {
        for node in self.targets[event].clone() {
            self.wake_up(node)?;
        }
        self.release(event, Fault::Pause);
        Ok(())
    }

    pub(super) fn begin_lag(&mut self, event: usize, lag: &Lag) {
        let chosen = self.draw(event, &lag.who);
        chosen.iter().for_each(|node| self.hosts[*node].slow_down(lag.delay));
        self.touch(event, chosen, Fault::Lag);
        self.stage.schedule(lag.lasts, Step::End { event });
    }

    pub(super) fn end_lag(&mut self, event: usize, lag: &Lag) -> Result<(), String> {
        for node in self.targets[event].clone() {
            self.hosts[node].speed_up(&mut self.stage, lag.delay).map_err(|what| format!("n{node} {what}"))?;
        }
        self.release(event, Fault::Lag);
        Ok(())
    }

    pub(super) fn begin_link(&mut self, event: usize, link: &Link) {
        let chosen = self.draw(event, &link.who);
        self.stage.network.impair(event, chosen.clone(), link.egress_loss, link.ingress_loss);
        self.touch(event, chosen, Fault::Link);
        self.stage.schedule(link.lasts, Step::End { event });
    }

    pub(super) fn end_link(&mut self, event: usize) {
        self.stage.network.repair(event);
        self.release(event, Fault::Link);
    }

    /// Makes a clock of each chosen node jump once.
    pub(super) fn jump(&mut self, event: usize, clock: &Clock) -> Result<(), String> {
        let chosen = self.draw(event, &clock.who);
        self.touch(event, chosen.clone(), Fault::Clock);
        for node in chosen {
            self.hosts[node].clock.jump(clock.jump);
            if let Jump::Wall(micros) = clock.jump {
                self.members.note_date(node, micros);
            }
            // A jump of the monotonic clock moves all deadlines, so the next wake-up is scheduled again.
            let result = match clock.jump {
                Jump::Wall(_) => self.hosts[node].update_wall_clock(&mut self.stage),
                Jump::Monotonic(_) => self.hosts[node].drain(&mut self.stage),
            };
            result.map_err(|what| format!("n{node} {what}"))?;
        }
        self.release(event, Fault::Clock);
        Ok(())
    }

    /// Gives all nodes another keyring, in a random order.
    pub(super) fn begin_rekey(&mut self, event: usize, rekey: &Rekey) {
        for node in 0..self.hosts.len() {
            let after = self.randoms[event].between(std::time::Duration::ZERO, rekey.spread);
            self.stage.schedule(after, Step::Rekey { event, node });
        }
    }

    pub(super) fn rekey(&mut self, event: usize, node: usize) -> Result<(), String> {
        let Action::Keyring(rekey) = &self.spec.events[event].action else { return Ok(()) };
        self.hosts[node].set_keyring(&mut self.stage, &rekey.lines).map_err(|what| format!("n{node} {what}"))
    }

    /// Marks nodes as affected by a fault of the event.
    pub(super) fn touch(&mut self, event: usize, nodes: Vec<usize>, fault: Fault) {
        for node in &nodes {
            self.touched[*node] = true;
            self.stage.observe(&Observation::FaultBegan { node: *node, fault });
        }
        self.targets[event] = nodes;
    }

    /// Ends the event's fault on all its nodes.
    pub(super) fn release(&mut self, event: usize, fault: Fault) {
        for node in std::mem::take(&mut self.targets[event]) {
            self.stage.observe(&Observation::FaultEnded { node, fault });
        }
    }
}
