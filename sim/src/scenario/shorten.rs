//! Makes a small version of a scenario, with fewer nodes and less time, so that tests can run each file.

use std::time::Duration;

use super::lifecycle::{Operation, Seats};
use super::spec::{Action, Barrier, From, Groups, Lag, Link, Pause, Pick, Spec, State, Who};

const NODES: usize = 32;
const DURATION: Duration = Duration::from_secs(60);
const KEYS: usize = 100;
const TIMES: usize = 5;
const BYTES: usize = 500_000;

/// Limits a scenario to 32 nodes and 60 s. Times and counts shrink in proportion, and node numbers wrap round.
pub(super) fn shortened(spec: &Spec) -> Spec {
    let mut short = spec.clone();
    short.nodes = spec.nodes.min(NODES);
    short.duration = spec.duration.min(DURATION);
    let share = short.nodes as f64 / spec.nodes as f64;
    let scale = Scale { nodes: short.nodes, share, pace: short.duration.as_secs_f64() / spec.duration.as_secs_f64() };
    scale.wrap(&mut short.join.via);
    if let Some(Seats::Nodes(seats)) = short.member.as_mut().and_then(|member| member.setup.committee.as_mut()) {
        scale.wrap(seats);
    }
    let joined = short.join.every * short.nodes as u32;
    for event in &mut short.events {
        // Only obstacles come before the joins are over, however short the run becomes.
        let earliest = if matches!(event.action, Action::Obstacle(_)) { Duration::ZERO } else { joined };
        event.at = event.at.mul_f64(scale.pace).max(earliest).min(short.duration);
        scale.fault(&mut event.action);
        scale.load(&mut event.action);
    }
    short
}

/// The nodes of the small version, and its shares of the original's nodes and time.
struct Scale {
    nodes: usize,
    share: f64,
    pace: f64,
}

impl Scale {
    fn fault(&self, action: &mut Action) {
        match action {
            Action::Crash(who) | Action::Leave(who) | Action::Operation(Operation::Stop { who, .. }) => self.who(who),
            Action::Restart(restart) => {
                self.who(&mut restart.who);
                self.time(&mut restart.down);
                self.time(&mut restart.spread);
                if let State::Old(age) = &mut restart.state {
                    self.time(age);
                }
            }
            Action::Partition(partition) => {
                self.groups(&mut partition.groups);
                self.time(&mut partition.lasts);
            }
            Action::Obstacle(obstacle) => {
                obstacle.lasts.iter_mut().for_each(|lasts| self.time(lasts));
                match &mut obstacle.barrier {
                    Barrier::Cut { groups, except, .. } => {
                        self.groups(groups);
                        self.wrap(except);
                    }
                    Barrier::Nat { who, .. } | Barrier::TcpOnly { who, .. } | Barrier::Move(who) => self.who(who),
                }
            }
            Action::Pause(Pause { who, lasts, .. })
            | Action::Lag(Lag { who, lasts, .. })
            | Action::Link(Link { who, lasts, .. })
            | Action::SlowDisk { who, lasts, .. }
            | Action::Full { who, lasts } => {
                self.who(who);
                self.time(lasts);
            }
            Action::Handicap(handicap) => self.wrap(&mut handicap.nodes),
            Action::Clock(clock) => self.who(&mut clock.who),
            Action::Churn(churn) => self.time(&mut churn.lasts),
            Action::Byzantine(byzantine) => {
                self.who(&mut byzantine.who);
                byzantine.lasts.iter_mut().for_each(|lasts| self.time(lasts));
            }
            Action::Subscribe(subscribe) => self.who(&mut subscribe.who),
            Action::Keyring(rekey) => self.time(&mut rekey.spread),
            Action::Loss(_) | Action::Operation(_) | Action::Work(_) | Action::Broadcast(_) | Action::Kv(_) => {}
        }
    }

    fn load(&self, action: &mut Action) {
        match action {
            Action::Work(work) => {
                self.actor(&mut work.on);
                self.wrap(&mut work.seats);
                work.times = fewer(work.times, self.pace);
            }
            Action::Broadcast(broadcast) => {
                self.actor(&mut broadcast.from);
                let times = broadcast.times.min(TIMES);
                broadcast.warmup = broadcast.warmup * times / broadcast.times;
                broadcast.every = broadcast.every.mul_f64(self.pace * broadcast.times as f64 / times as f64);
                broadcast.times = times;
                broadcast.bytes = broadcast.bytes.min(BYTES);
            }
            Action::Kv(kv) => {
                self.actor(&mut kv.on);
                kv.keys = fewer(kv.keys, KEYS as f64 / 1000.0);
                let times = kv.times.min(TIMES);
                kv.every = kv.every.mul_f64(self.pace * kv.times as f64 / times as f64);
                kv.times = times;
            }
            _ => {}
        }
    }

    fn time(&self, time: &mut Duration) {
        *time = time.mul_f64(self.pace);
    }

    fn wrap(&self, nodes: &mut Vec<usize>) {
        nodes.iter_mut().for_each(|node| *node %= self.nodes);
        nodes.sort_unstable();
        nodes.dedup();
    }

    fn who(&self, who: &mut Who) {
        match &mut who.pick {
            Pick::Nodes(nodes) => self.wrap(nodes),
            Pick::Count(count) => *count = fewer(*count, self.share),
            Pick::Fraction(_) => {}
        }
    }

    fn actor(&self, from: &mut From) {
        match from {
            From::Node(node) => *node %= self.nodes,
            From::OneOf(nodes) => self.wrap(nodes),
            From::Random | From::All => {}
        }
    }

    /// A node may be in one group only: the first one keeps it.
    fn groups(&self, groups: &mut Groups) {
        let Groups::Nodes(groups) = groups else { return };
        let mut seen = vec![false; self.nodes];
        for group in groups {
            self.wrap(group);
            group.retain(|node| !std::mem::replace(&mut seen[*node], true));
        }
    }
}

fn fewer(count: usize, share: f64) -> usize {
    ((count as f64 * share).round() as usize).max(1)
}
