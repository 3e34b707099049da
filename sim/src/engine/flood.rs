//! Detects runaway packet storms, so that the run fails instead of hanging.

use gossip_core::Instant;

use crate::scenario::Spec;
use crate::scenario::spec::{Action, From};

/// Packets per second that each node may always send.
const STEADY: u64 = 500;
/// Packets that each node may send at once, in addition to the steady rate.
const BURST: u64 = 10_000;
/// Additional packets that each node may send for each message or written key of the scenario, and for each further
/// packet that its payload fills.
const FOR_EACH: u64 = 25;
/// Bytes of a message or value that fit into a packet.
const PACKET_BYTES: usize = 1000;

/// A leaky bucket: packets fill it, time drains it.
#[derive(Debug)]
pub(super) struct Flood {
    nodes: u64,
    limit: u64,
    level: u64,
    now: Instant,
    /// The current second, its packets, and those of the second before it.
    second: u64,
    packets: u64,
    before: u64,
}

impl Flood {
    pub(super) fn new(spec: &Spec) -> Self {
        let nodes = spec.slots() as u64;
        let planned = spec.events.iter().map(|event| planned_packets(&event.action, nodes));
        let planned = planned.fold(0, u64::saturating_add);
        let limit = nodes.saturating_mul(BURST.saturating_add(planned.saturating_mul(FOR_EACH)));
        Self { nodes, limit, level: 0, now: Instant::ZERO, second: 0, packets: 0, before: 0 }
    }

    /// Counts a packet. Fails if there are too many.
    pub(super) fn count(&mut self, now: Instant) -> Result<(), String> {
        let micros = u64::try_from(now.since(self.now).as_micros()).unwrap_or(u64::MAX);
        let leaked = micros.saturating_mul(STEADY * self.nodes) / 1_000_000;
        // Time worth less than one packet is kept for the next call.
        if leaked > 0 {
            self.level = self.level.saturating_sub(leaked);
            self.now = now;
        }
        let second = now.as_micros() / 1_000_000;
        if second != self.second {
            self.before = if second == self.second + 1 { self.packets } else { 0 };
            (self.second, self.packets) = (second, 0);
        }
        self.packets += 1;
        self.level += 1;
        if self.level <= self.limit {
            return Ok(());
        }
        let rate = self.packets.max(self.before) / self.nodes;
        Err(format!("packets grow without bound: each node sends {rate} a second, far more than the scenario requires"))
    }
}

/// Number of packets that the messages or writes of an event fill.
fn planned_packets(action: &Action, nodes: u64) -> u64 {
    let pieces = |bytes: usize| 1 + (bytes / PACKET_BYTES) as u64;
    let actors = |from: &From| if *from == From::All { nodes } else { 1 };
    match action {
        Action::Broadcast(load) => load.times as u64 * actors(&load.from) * pieces(load.bytes),
        // A race makes up to five writes.
        Action::Kv(load) => 5 * (load.times * load.keys) as u64 * actors(&load.on) * pieces(load.values),
        Action::Work(work) => work.times as u64 * actors(&work.on) * pieces(work.bytes),
        _ => 0,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Scenario;

    fn flood(event: &str) -> Flood {
        let text = format!(
            "name = \"t\"\nnodes = 2\nduration = \"60s\"\n[network]\nlatency = {{ fixed = \"10ms\" }}\n{event}"
        );
        Flood::new(&Scenario::parse(&text, "t.toml").unwrap().spec)
    }

    /// Returns when packets at this interval become too many, and the error.
    fn ends(flood: &mut Flood, micros: u64) -> Option<(u64, String)> {
        (0..60_000_000 / micros).find_map(|packet| {
            let at = packet * micros;
            flood.count(Instant::from_micros(at)).err().map(|what| (at, what))
        })
    }

    #[test]
    fn packets_that_do_not_end_end_the_run_and_those_of_every_day_do_not() {
        let (at, what) = ends(&mut flood(""), 100).unwrap();
        // Two nodes send 10 000 packets a second, 1 000 of which the steady rate allows.
        assert!((2_100_000..2_300_000).contains(&at), "{at}");
        assert!(what.contains("each node sends 5000 a second"), "{what}");
        assert_eq!(ends(&mut flood(""), 1_100), None);
    }

    #[test]
    fn a_scenario_that_says_more_may_send_more() {
        let load = "[[event]]\nat = \"1s\"\nbroadcast = { times = 1000, bytes = 1500 }";
        let (alone, loaded) = (flood("").limit, flood(load).limit);
        assert_eq!(loaded - alone, 2 * 1000 * 2 * FOR_EACH);
    }
}
