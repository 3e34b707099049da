//! Generates random cut paths, NAT and members without UDP. In each such network, a path needs at most one relay.

use super::conditions::{Conditions, Event};
use super::draw::Dice;

impl Dice {
    /// Sometimes adds an obstacle. A cut lies within the seconds `from..to`. NAT and firewalls are there from the start.
    pub(super) fn obstacles(&mut self, drawn: &mut Conditions, from: u64, to: u64) {
        let has_no_helpers = drawn.config.contains(&("membership.indirect_probes", "0".to_owned()));
        if !(4..=200).contains(&drawn.nodes) || has_no_helpers || !self.chance(0.2) {
            return;
        }
        let at = from + self.0.below((to - from).div_ceil(2) as usize) as u64;
        let (lasts, hidden) = (format!("lasts = \"{}s\"", to - at), 1 + self.0.below(drawn.nodes / 2));
        let mut add = |at, what| drawn.events.push(Event { at, what });
        match self.0.below(6) {
            0 => add(at, format!("cut = {{ groups = [[\"n1\"], [\"n2\"]], one_way = {}, {lasts} }}", self.chance(0.3))),
            1 => add(
                at,
                format!(
                    "cut = {{ groups = {}, except = [\"n0\"], {lasts} }}",
                    self.one_of(&["[0.5, 0.5]", "\"each\""])
                ),
            ),
            2 => {
                add(0, format!("tcp_only = {{ count = {}, sends_udp = {} }}", hidden.min(3), self.chance(0.5)));
                drawn.network.push(("stream", "true".to_owned()));
            }
            _ => {
                let kind = self.one_of(&["keeps-ports", "one-to-one", "firewall", "strict", "strict"]);
                let (shared, expires) = (self.chance(0.2), self.one_of(&[20, 30, 120]));
                add(
                    0,
                    format!(
                        "nat = {{ count = {hidden}, kind = \"{kind}\", shared = {shared}, expires = \"{expires}s\" }}"
                    ),
                );
                if self.chance(0.4) {
                    add(at, "move = { count = 1 }".to_owned());
                }
            }
        }
        if drawn.events.iter().any(|event| event.at == 0) {
            // These members need a keyring, and they find their relays when they join.
            drawn.is_sealed = true;
            drawn.join.retain(|(key, _)| *key != "warm");
        }
    }
}
