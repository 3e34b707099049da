//! Generates a random scenario from a seed: cluster size, network behaviour, load and faults.

use super::conditions::{Conditions, Event};
use crate::random::{Random, Stream};
use crate::weather::thin::{self, Mode};

/// Maximum number of deliveries that the load of a run may cause, so that a thousand runs end in minutes.
const DELIVERIES: f64 = 10_000.0;

/// Values at the ends of documented ranges, for settings that affect speed.
const SPEEDS: [(&str, &[&str]); 14] = [
    ("membership.gossip_interval", &["\"20ms\"", "\"1s\""]),
    ("membership.indirect_probes", &["0", "16"]),
    ("membership.fanout", &["1", "16"]),
    ("membership.sync_interval", &["\"50ms\"", "\"5s\""]),
    ("membership.reconnect_interval", &["\"100ms\"", "\"20s\""]),
    ("broadcast.near_neighbours", &["1", "4"]),
    ("broadcast.random_neighbours", &["1", "4"]),
    ("broadcast.max_neighbours", &["6", "12"]),
    ("broadcast.candidates", &["8", "1024"]),
    ("broadcast.announce_after", &["\"20ms\"", "\"5s\""]),
    ("kv.fanout", &["1", "16"]),
    ("kv.push_interval", &["\"1ms\"", "\"1s\""]),
    ("kv.sync_interval", &["\"20ms\"", "\"5s\""]),
    ("transport.datagram_mtu", &["508", "9000"]),
];
/// The same for settings that limit quantities.
pub(super) const LIMITS: [(&str, &[&str]); 8] = [
    ("max_events", &["16", "64"]),
    ("max_bytes_per_second", &["2000", "20000"]),
    ("membership.max_members", &["2", "16"]),
    ("broadcast.max_origins", &["16", "64"]),
    ("broadcast.history", &["\"1ms\"", "\"1s\""]),
    ("broadcast.history_bytes", &["65536"]),
    ("kv.max_writers", &["16", "64"]),
    ("kv.max_entries", &["16", "64"]),
];

/// Draws the conditions of a network from a seed.
pub fn draw(seed: u64) -> Conditions {
    if let Some(drawn) = thin::draw(seed, Mode::Nodes).or_else(|| super::senders::draw(seed)) {
        return drawn;
    }
    let mut dice = Dice(Random::new(seed, Stream::Weather));
    let nodes = dice.nodes();
    let (latency, far_ms) = dice.latency();
    let preset = dice.preset(far_ms);
    let mut drawn = Conditions::new(seed, nodes, preset, latency);
    let rate = dice.network(&mut drawn, far_ms);
    if nodes > 200 || dice.chance(0.2) {
        drawn.join.push(("warm", "true".to_owned()));
    }
    if dice.chance(0.1) {
        let (key, values) = if dice.chance(0.6) { dice.one_of(&SPEEDS) } else { dice.one_of(&LIMITS) };
        drawn.config.push((key, dice.one_of(values).to_owned()));
    }
    // Idle traffic is measured from 30 s after the last join on.
    let joined = 1 + nodes as u64 / 100;
    let at = joined + 45;
    let loaded = dice.load(&mut drawn, at, rate);
    let calm = dice.disturbances(&mut drawn, loaded, rate);
    dice.obstacles(&mut drawn, at - 10, loaded - 5);
    drawn.seconds = calm + if preset == "wan" { 90 } else { 60 };
    drawn
}

pub(super) struct Dice(pub(super) Random);

impl Dice {
    /// Draws a number from 0 to 1.
    fn share(&mut self) -> f64 {
        (self.0.number() >> 11) as f64 / (1_u64 << 53) as f64
    }

    pub(super) fn chance(&mut self, probability: f64) -> bool {
        self.share() < probability
    }

    pub(super) fn one_of<T: Copy>(&mut self, all: &[T]) -> T {
        all[self.0.below(all.len())]
    }

    /// Draws a number between two bounds, uniformly on a logarithmic scale.
    pub(super) fn scale(&mut self, from: f64, to: f64) -> f64 {
        from * (to / from).powf(self.share())
    }

    fn nodes(&mut self) -> usize {
        let (from, to) = match self.share() {
            share if share < 0.78 => (2.0, 48.0),
            share if share < 0.975 => (48.0, 200.0),
            _ => (200.0, 1000.0),
        };
        self.scale(from, to).round() as usize
    }

    /// Draws a latency model, and returns its longest latency in milliseconds, too.
    fn latency(&mut self) -> (String, f64) {
        let from = self.scale(0.05, 150.0);
        let to = (from * self.scale(1.0, 10.0)).min(350.0);
        let range = |from: f64, to: f64| format!("[{}, {}]", millis(from), millis(to));
        match self.0.below(6) {
            0 => (format!("{{ fixed = {} }}", millis(to)), to),
            1 => (format!("{{ uniform = {} }}", range(from, to)), to),
            2 => (format!("{{ per_pair = {} }}", range(from, to)), to),
            3 => (format!("{{ plane = {} }}", range(from, to)), to),
            // Data centres of one region.
            4 => {
                let (near, far) = (self.scale(0.05, 1.0), self.scale(2.0, 40.0));
                let sites = 2 + self.0.below(5);
                let between = format!("[{}, {}]", range(far / 2.0, far), range(near / 4.0, near));
                (format!("{{ sites = [{sites}], between = {between} }}"), far)
            }
            // Three continents with some data centres each.
            _ => {
                let (near, far, farthest) = (self.scale(0.1, 1.0), self.scale(5.0, 30.0), self.scale(60.0, 180.0));
                let sites = 1 + self.0.below(4);
                let between =
                    [range(farthest / 2.0, farthest), range(far / 4.0, far), range(near / 4.0, near)].join(", ");
                (format!("{{ sites = [3, {sites}], between = [{between}] }}"), farthest)
            }
        }
    }

    /// Chooses a preset, in most cases the one that is meant for such latencies.
    fn preset(&mut self, far_ms: f64) -> &'static str {
        if self.chance(0.25) {
            return self.one_of(&["local", "lan", "wan"]);
        }
        match far_ms {
            far if far < 0.5 => "local",
            far if far <= 50.0 => "lan",
            _ => "wan",
        }
    }

    /// Draws losses, delays and links. Returns the bytes per second of the narrowest link.
    fn network(&mut self, drawn: &mut Conditions, far_ms: f64) -> Option<f64> {
        let mut set = |key, value| drawn.network.push((key, value));
        if self.chance(0.3) {
            set("loss", format!("{:.3}", self.scale(0.001, 0.2)));
        }
        if self.chance(0.2) {
            let (loss, lasts, every) = (self.scale(0.3, 1.0), self.scale(20.0, 1500.0), self.scale(2.0, 60.0));
            let every = millis((every * 1000.0).max(lasts * 5.0));
            set("bursts", format!("{{ loss = {loss:.2}, lasts = {}, every = {every} }}", millis(lasts)));
        }
        if self.chance(0.15) {
            set("duplicate", format!("{:.3}", self.scale(0.001, 0.1)));
        }
        if self.chance(0.05) {
            set("corrupt", format!("{:.3}", self.scale(0.001, 0.02)));
        }
        if self.chance(0.5) {
            let key = if self.chance(0.5) { "reorder" } else { "jitter" };
            set(key, millis(self.scale(0.05, 1.0) * (far_ms + 50.0)));
        }
        let mut narrowest: Option<f64> = None;
        for (key, likely) in [("rate", 0.25), ("downlink", 0.1)] {
            if self.chance(likely) {
                let kbits = self.scale(200.0, 100_000.0).round();
                set(key, format!("\"{kbits}kbit/s\""));
                narrowest = Some(narrowest.unwrap_or(f64::MAX).min(kbits * 125.0));
            }
        }
        if drawn.latency.contains("sites") && self.chance(0.2) {
            let kbits = (self.scale(1_000.0, 100_000.0) * (1.0 + drawn.nodes as f64 / 20.0)).round();
            set("site_rate", format!("\"{kbits}kbit/s\""));
            narrowest = Some(narrowest.unwrap_or(f64::MAX).min(kbits * 125.0 * 3.0 / drawn.nodes as f64));
        }
        if self.chance(0.15) {
            drawn.driver.push(("processing", format!("\"{}us\"", self.scale(5.0, 500.0).round())));
        }
        if self.chance(0.1) {
            drawn.driver.push(("receive_buffer", "212992".to_owned()));
        }
        narrowest
    }

    /// Draws messages and writes that the network carries easily. Returns the time at which they are over.
    fn load(&mut self, drawn: &mut Conditions, at: u64, rate: Option<f64>) -> u64 {
        let seconds = 10.0 + self.share() * 10.0;
        let class = if self.chance(0.8) { "normal" } else { self.one_of(&["urgent", "bulk"]) };
        if self.chance(0.85) {
            let bytes = match self.share() {
                share if share < 0.6 => self.scale(16.0, 1000.0),
                share if share < 0.85 => self.scale(1000.0, 6000.0),
                _ => self.scale(6000.0, 200_000.0),
            };
            // The load takes at most a tenth of a link.
            let carried = rate.map_or(f64::MAX, |rate| rate / 10.0 / (bytes + 100.0) * seconds);
            let enough = DELIVERIES / drawn.nodes as f64 / (1.0 + bytes / 2000.0);
            let times = self.scale(5.0, 500.0).min(enough).min(carried).max(2.0).round();
            let every = millis(seconds * 1000.0 / times);
            drawn.events.push(Event {
                at,
                what: format!(
                    "broadcast = {{ from = \"random\", times = {times}, every = {every}, bytes = {}, class = \"{class}\" }}",
                    bytes.round()
                ),
            });
        }
        if self.chance(0.5) {
            self.writes(drawn, at, seconds, rate);
        }
        at + seconds.ceil() as u64 + 6
    }

    fn writes(&mut self, drawn: &mut Conditions, at: u64, seconds: f64, rate: Option<f64>) {
        let values = if self.chance(0.85) { self.scale(8.0, 900.0) } else { self.scale(900.0, 60_000.0) };
        let carried = rate.map_or(f64::MAX, |rate| rate / 10.0 / (values + 100.0) * seconds);
        let enough = DELIVERIES / drawn.nodes as f64 / (1.0 + values / 2000.0);
        let writes = self.scale(1.0, 2000.0).min(enough).min(carried).max(1.0);
        let times = self.scale(1.0, 20.0).min(writes).round();
        let keys = (writes / times).max(1.0).round();
        let every = millis(seconds * 1000.0 / times);
        let load = |op: &str, keys: f64, times: f64| {
            format!(
                "kv = {{ on = \"random\", op = \"{op}\", keys = {keys}, values = {}, times = {times}, every = {every} }}",
                values.round()
            )
        };
        drawn.events.push(Event { at, what: load("set", keys, times) });
        if self.chance(0.3) {
            drawn.events.push(Event { at: at + seconds.ceil() as u64, what: load("delete", (keys / 2.0).ceil(), 1.0) });
        }
    }

    /// Draws up to two disturbances, some with messages and writes meanwhile. Returns the time at which all are over.
    fn disturbances(&mut self, drawn: &mut Conditions, mut at: u64, rate: Option<f64>) -> u64 {
        let count = self.one_of(&[0, 1, 1, 1, 2]);
        for _ in 0..count {
            let lasts = 5 + self.0.below(20) as u64;
            let nodes = drawn.nodes;
            let some = |share: f64| ((nodes as f64 * share).round() as usize).clamp(1, nodes / 2);
            let share = self.share() * 0.3;
            let what = match self.0.below(8) {
                0 | 1 => format!("crash = {{ count = {} }}", if self.chance(0.7) { 1 } else { some(share) }),
                2 => {
                    drawn.events.push(Event { at, what: format!("loss = {:.2}", 0.3 + self.share() * 0.65) });
                    let loss = drawn.network.iter().find(|(key, _)| *key == "loss");
                    let loss = loss.map_or("0.0", |(_, loss)| loss);
                    format!("loss = {loss}")
                }
                3 => {
                    let side = 0.1 + self.share() * 0.4;
                    format!("partition = {{ groups = [{side:.2}], lasts = \"{lasts}s\" }}")
                }
                4 => format!("churn = {{ per_minute = {:.2}, lasts = \"{lasts}s\" }}", self.scale(0.05, 1.0)),
                5 => {
                    let state = self.one_of(&["lost", "kept"]);
                    let down = 1 + self.0.below(8);
                    let clock = drawn.restart_clock();
                    format!("restart = {{ count = {}, down = \"{down}s\", state = \"{state}\"{clock} }}", some(share))
                }
                _ => {
                    let bytes = self.scale(16.0, 900.0).round();
                    // The links must carry the burst within some seconds.
                    let carried = rate.map_or(f64::MAX, |rate| rate / (bytes + 100.0));
                    let enough = 4.0 * DELIVERIES / nodes as f64;
                    let times = self.scale(20.0, 10_000.0).min(enough).min(carried).max(5.0).round();
                    let from = if times * 3.0 > nodes as f64 && self.chance(0.3) { "n0" } else { "random" };
                    format!(
                        "broadcast = {{ from = \"{from}\", times = {times}, every = \"0s\", bytes = {bytes}, warmup = {times} }}"
                    )
                }
            };
            let is_over = what.starts_with("loss");
            drawn.events.push(Event { at: if is_over { at + lasts } else { at }, what });
            if self.chance(0.4) {
                drawn.events.push(Event {
                    at,
                    what: "broadcast = { from = \"random\", times = 10, every = \"500ms\", bytes = 200, warmup = 10 }"
                        .to_owned(),
                });
            }
            if self.chance(0.4) {
                self.writes(drawn, at, 5.0, rate);
            }
            at += lasts + 10;
        }
        at
    }
}

/// Formats milliseconds as a duration, rounded to the microsecond.
pub(super) fn millis(millis: f64) -> String {
    format!("\"{}us\"", (millis * 1000.0).round())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_seed_draws_a_scenario_that_can_run_and_the_same_each_time() {
        for seed in 0..crate::sized(200, 2000) {
            let drawn = draw(seed);
            let scenario = drawn.scenario().unwrap_or_else(|error| panic!("seed {seed}: {error}\n{drawn}"));
            assert!((2..=1000).contains(&scenario.nodes()));
            assert_eq!(drawn, draw(seed));
        }
    }

    #[test]
    fn each_condition_and_each_event_is_drawn_and_most_networks_are_small() {
        let all = (0..2000).map(draw).collect::<Vec<_>>();
        let text = all.iter().map(ToString::to_string).collect::<String>();
        for word in [
            "fixed",
            "uniform",
            "per_pair",
            "plane",
            "sites = [3",
            "bursts",
            "duplicate",
            "corrupt",
            "reorder",
            "jitter",
            "rate",
            "downlink",
            "site_rate",
            "processing",
            "receive_buffer",
            "crash",
            "loss",
            "partition",
            "churn",
            "cut =",
            "nat =",
            "move =",
            "tcp_only =",
            "restart",
            "reset_clock",
            "every = \"0s\"",
            "kv =",
            "delete",
            "\"wan\"",
            "\"local\"",
            "\"kv.max_writers\"",
        ] {
            assert!(text.contains(word), "{word}");
        }
        let small = all.iter().filter(|drawn| drawn.nodes < 64).count();
        assert!(small > 1200 && all.iter().any(|drawn| drawn.nodes > 800), "{small}");
    }
}
