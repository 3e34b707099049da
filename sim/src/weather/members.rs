//! Generates a random scenario of full members from a seed, and bounds their recovery time after the last event.

use super::Bound;
use super::conditions::{Conditions, Event};
use super::drains::{self, draw_drain};
use super::draw::{Dice, millis};
use crate::engine::{PARTS, PAUSE, PROBE, REACHED, RECOVERY_TIMEOUT};
use crate::random::{Random, Stream};
use crate::report::{SeedReport, Value};
use crate::scenario::Spec;
use crate::scenario::spec::Kind;
use crate::weather::thin::{self, Mode};

/// The second at which the committee is founded. Workloads begin one second later.
pub(super) const FOUNDING: u64 = 3;

/// Generates a run of three to nine full members: network, disks, clocks, workloads and faults.
///
/// Two seeds in five generate the faults of a long-running cluster: absences, wrong wall clocks, slow disks and stale
/// backups. Of the others, even seeds generate late starts, graceful shutdowns, scripts and rollouts, with fewer
/// faults. A few seeds generate the run of [`draw_drain`] instead.
pub fn draw_members(seed: u64) -> Conditions {
    if let Some(drawn) = thin::draw(seed, Mode::Members) {
        return drawn;
    }
    if drains::is_due(seed) {
        return draw_drain(seed);
    }
    let mut dice = Dice(Random::new(seed, Stream::Weather));
    let nodes = dice.one_of(&[3, 3, 3, 4, 4, 5, 5, 5, 6, 7, 9]);
    let far = dice.scale(0.5, 40.0);
    let latency = format!("{{ {} = [{}, {}] }}", dice.one_of(&["uniform", "per_pair"]), millis(far / 8.0), millis(far));
    let mut drawn = Conditions::new(seed, nodes, "lan", latency);
    for (key, most) in [("loss", 0.05), ("duplicate", 0.1)] {
        if dice.chance(0.25) {
            drawn.network.push((key, format!("{:.3}", dice.scale(0.002, most))));
        }
    }
    let (key_pairs, disk) = (dice.chance(0.3), millis(dice.scale(0.5, 50.0)));
    let drift = dice.one_of(&["0.0", "0.0001", "0.009"]);
    drawn.member = vec![("key_pairs", key_pairs.to_string()), ("disk", disk), ("drift", drift.to_owned())];
    drawn.is_sealed = dice.chance(0.1);
    drawn.config.push(("broadcast.history", "\"80s\"".to_owned()));
    if dice.chance(0.5) {
        // Small bursts reach this limit.
        drawn.config.push(("broadcast.bulk_bytes", "262144".to_owned()));
    }
    if seed % 5 >= 3 {
        dice.service(&mut drawn, key_pairs);
        return drawn;
    }
    if seed.is_multiple_of(2) {
        dice.lifecycle(&mut drawn);
        return drawn;
    }
    drawn.join.push(("via", dice.some_nodes(nodes, 1, 2)));
    let committee = dice.chance(0.8).then(|| format!("byzantine = {}", key_pairs && dice.chance(0.5)));
    if let Some(kind) = &committee {
        dice.founding(&mut drawn, kind);
    }
    let mut at = FOUNDING + dice.one_of(&[0, 3, 5, 8]);
    let mut end = at;
    for _ in 0..dice.one_of(&[1, 2, 3, 3, 4, 5]) {
        let lasts = dice.fault(&mut drawn, at, committee.as_deref());
        end = end.max(at + lasts);
        // The next fault begins during this one, or soon after it.
        at += dice.below(lasts + 6);
    }
    end += dice.below(4);
    dice.workloads(&mut drawn, end, committee.is_some());
    dice.obstacles(&mut drawn, FOUNDING, end.max(FOUNDING + 1));
    drawn.events.sort_by_key(|event| event.at);
    drawn.seconds = end + 20 + 2 * RECOVERY_TIMEOUT.as_secs();
    drawn
}

impl Dice {
    pub(super) fn below(&mut self, bound: u64) -> u64 {
        self.0.below(bound as usize) as u64
    }

    /// Draws a list of `least` to `most` different nodes.
    pub(super) fn some_nodes(&mut self, nodes: usize, least: usize, most: usize) -> String {
        let count = least + self.0.below(most + 1 - least);
        list(&self.0.choose((0..nodes).collect(), count))
    }

    /// Bootstraps a committee, often on all members concurrently. A competing bootstrap shares a seat with it.
    fn founding(&mut self, drawn: &mut Conditions, kind: &str) {
        let count = self.one_of(&[1, 2, 3, 3, 3, 4, 5, 5, 7]);
        let mut seats = self.0.choose((0..drawn.nodes).collect(), count);
        for _ in 0..self.one_of(&[1, 1, 1, 2]) {
            let on = self.one_of(&["all", "random"]);
            drawn.add(FOUNDING, format!("committee = {{ on = \"{on}\", seats = {}, {kind} }}", list(&seats)));
            let shared = seats[0];
            seats = self.0.choose((0..drawn.nodes).filter(|node| *node != shared).collect(), count - 1);
            seats.push(shared);
        }
    }

    /// Draws a fault, and returns the seconds that it lasts.
    pub(super) fn fault(&mut self, drawn: &mut Conditions, at: u64, committee: Option<&str>) -> u64 {
        let (nodes, lasts) = (drawn.nodes, 2 + self.below(16));
        let what = match (self.below(20), committee) {
            (0..=2, _) => {
                // Members often restart after they have declared those on the other side down.
                let lasts = lasts + self.below(10);
                if self.chance(0.6) {
                    let (at, count) = (at + lasts / 2 + self.below(lasts / 2), self.one_of(&[1, nodes, nodes]));
                    self.restart(drawn, at, count, "kept", 500.0);
                }
                let side = self.some_nodes(nodes, 1, nodes / 2);
                drawn.add(at, format!("partition = {{ groups = [{side}], lasts = \"{lasts}s\" }}"));
                return lasts + 3;
            }
            (3, _) => {
                let stop = millis(self.scale(200.0, 15_000.0));
                format!("pause = {{ count = 1, stop = {stop}, run = \"2s\", lasts = \"{lasts}s\" }}")
            }
            (4, _) => {
                let (way, loss) = (self.one_of(&["egress", "ingress"]), self.one_of(&[0.3, 0.7, 1.0]));
                format!("link = {{ count = 1, {way}_loss = {loss:.1}, lasts = \"{lasts}s\" }}")
            }
            (5, _) => format!("full = {{ count = {}, lasts = \"{lasts}s\" }}", self.one_of(&[1, 1, nodes])),
            (6, _) => format!("clock = {{ count = 1, wall = \"{}\" }}", self.one_of(&["+10m", "-10m", "-3s"])),
            (7, _) if !drawn.is_sealed => {
                let (bytes, times) = (self.one_of(&[200, 2500, 2500, 20_000]), self.scale(50.0, 1500.0));
                let (on, times) = (self.one_of(&["n0", "random"]), times.min(1e6 / f64::from(bytes)).round());
                format!("message = {{ on = \"{on}\", times = {times}, every = \"100us\", bytes = {bytes} }}")
            }
            (13, _) if drawn.is_sealed => {
                drawn.add(at, "keyring = { lines = [1, 2], spread = \"2s\" }".to_owned());
                drawn.add(at + 3, "keyring = { lines = [2, 1], spread = \"2s\" }".to_owned());
                return 5;
            }
            (8 | 9, Some(kind)) if at > FOUNDING => {
                format!("committee = {{ seats = {}, {kind} }}", self.some_nodes(nodes, 1, nodes.min(7)))
            }
            (10 | 11, Some(_)) if at > FOUNDING => {
                let count = self.one_of(&[1, 1, nodes / 2 + 1, nodes]);
                return self.restart(drawn, at, count, "damaged", 5000.0);
            }
            (12, _) if at > FOUNDING => return self.restart(drawn, at, 1, "lost", 5000.0),
            (14..=16, _) => {
                // A series of quick restarts interrupts more decisions and writes.
                for at in (at..at + lasts).step_by(2) {
                    let count = 1 + self.0.below(nodes);
                    self.restart(drawn, at, count, "kept", 300.0);
                }
                return lasts + 2;
            }
            _ => {
                let count = self.one_of(&[1, 1, nodes / 2 + 1, nodes - 1, nodes]);
                return self.restart(drawn, at, count, "kept", 20_000.0);
            }
        };
        drawn.add(at, what);
        lasts
    }

    /// Draws a restart with at most this time down, in milliseconds. Returns the seconds that it lasts.
    fn restart(&mut self, drawn: &mut Conditions, at: u64, count: usize, state: &str, longest: f64) -> u64 {
        let shortest = self.one_of(&[1.0, longest / 4.0]);
        let (down, spread) = (self.scale(shortest, longest), self.scale(20.0, 2000.0));
        let times = format!("down = {}, spread = {}", millis(down), millis(spread));
        drawn.add(at, format!("restart = {{ count = {count}, {times}, state = \"{state}\" }}"));
        ((down + spread) / 1000.0).ceil() as u64
    }

    /// Picks a subset of the workloads, to run until second `end`. Small subsets reach states that the full set misses.
    pub(super) fn workloads(&mut self, drawn: &mut Conditions, end: u64, has_committee: bool) {
        // Sealing and signing take most of the time of their runs, so these get less load.
        let is_costly = drawn.is_sealed || drawn.events.iter().any(|event| event.what.contains("byzantine = true"));
        let shortest = if is_costly { 700.0 } else { 250.0 };
        let mut size = |small| if self.chance(0.25) && !drawn.is_sealed { 3000 } else { small };
        let [agreed, task, write, message] = [32, 100, 32, 200].map(&mut size);
        let writers = if write < 1000 && !drawn.is_sealed { self.one_of(&["random", "all"]) } else { "random" };
        let all = [
            ("lock", 0.7, true, format!("names = {}, lasts = \"{}s\"", 1 + self.below(3), self.one_of(&[1, 5, 20]))),
            ("agreed", 0.7, true, format!("names = {}, bytes = {agreed}", 1 + self.below(4))),
            ("proposal", 0.2, true, "lasts = \"15s\"".to_owned()),
            ("task", 0.6, false, format!("bytes = {task}, lasts = \"{}s\"", self.one_of(&[1, 4]))),
            ("task", 0.3, true, "once = true".to_owned()),
            ("write", 0.6, false, format!("on = \"{writers}\", names = {}, bytes = {write}", 1 + self.below(2))),
            ("message", 0.4, false, format!("bytes = {message}")),
        ];
        for (key, likely, needs_committee, rest) in all {
            if self.chance(likely) && (has_committee || !needs_committee) {
                let every = self.scale(shortest, 1500.0) * if key == "proposal" { 5.0 } else { 1.0 };
                let times = ((end.saturating_sub(FOUNDING + 1) * 1000) as f64 / every).floor().max(1.0);
                drawn.add(FOUNDING + 1, format!("{key} = {{ times = {times}, every = {}, {rest} }}", millis(every)));
            }
        }
        // A few tasks whose inputs and results go in pieces.
        if self.chance(0.2) {
            let every = millis((end.saturating_sub(FOUNDING + 1) * 1000 / 3).max(1) as f64);
            drawn.add(FOUNDING + 1, format!("task = {{ times = 3, every = {every}, bytes = 150000 }}"));
        }
    }
}

impl Conditions {
    pub(super) fn add(&mut self, at: u64, what: String) {
        self.events.push(Event { at, what });
    }
}

pub(super) fn list(nodes: &[usize]) -> String {
    format!("{:?}", nodes.iter().map(|node| format!("n{node}")).collect::<Vec<_>>())
}

/// The time in which one seat's uplink carries the agreed keys to all members without a seat. Each fetches them at its
/// first call.
fn state_transfer_seconds(spec: &Spec) -> f64 {
    let Some(rate) = spec.network.rate else { return 0.0 };
    let Some(seats) = spec.works().map(|work| work.seats.len()).find(|seats| *seats > 0) else { return 0.0 };
    let agreed = spec.works().filter(|work| work.kind == Kind::Agreed);
    let bytes: f64 = agreed.map(|work| work.names as f64 * work.bytes as f64).sum();
    spec.nodes.saturating_sub(seats) as f64 * bytes * 8.0 / rate as f64
}

/// Bounds the recovery time of each subsystem, given the seconds allowed for membership to converge.
pub(super) fn judge(spec: &Spec, report: &SeedReport, heal: f64) -> Vec<Bound> {
    // A lock of a killed member passes on after its lease, and the work in flight has to end.
    let work = spec.works().map(|work| work.lasts.as_secs_f64()).fold(0.0, f64::max);
    let limit = |metric| {
        if metric == PARTS[0] {
            heal
        } else if metric == PAUSE {
            2.0
        } else if metric == PROBE {
            15.0 + state_transfer_seconds(spec)
        } else {
            heal + 10.0 + work
        }
    };
    let bound = |(metric, value): (&&'static str, &Option<Value>)| Bound {
        metric,
        measured: value.map(Value::as_f64),
        limit: limit(*metric),
    };
    report
        .metrics
        .iter()
        .filter(|(metric, _)| !metric.starts_with(REACHED) && metric.ends_with("_s"))
        .map(bound)
        .collect()
}
