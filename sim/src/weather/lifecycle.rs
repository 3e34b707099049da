//! Generates random routine operations: cluster setup, late starts, graceful shutdowns, short-lived members (scripts)
//! and rollouts.

use super::conditions::Conditions;
use super::draw::{Dice, millis};
use super::members::{FOUNDING, list};
use crate::engine::RECOVERY_TIMEOUT;

/// Maximum number of members at the beginning. Operations add more.
const MAX_NODES: usize = 6;

/// The parts of a generated setup that restrict operations, so that runs follow the documented operating procedures.
struct Limits {
    has_committee: bool,
    /// Whether the committee would end if all members stopped or were killed.
    is_volatile: bool,
    /// Whether no contact and no seat is bound to the name of a member.
    has_free_names: bool,
    /// The number of first members that have not stopped for good.
    remaining: usize,
}

impl Dice {
    pub(super) fn lifecycle(&mut self, drawn: &mut Conditions) {
        drawn.nodes = drawn.nodes.min(MAX_NODES);
        let mut limits = self.setup(drawn);
        let mut at = FOUNDING + 3 + self.slow_start(drawn) + self.below(4);
        let mut end = at;
        for _ in 0..self.one_of(&[1, 2, 2, 3]) {
            let lasts = self.operation(drawn, at, &mut limits);
            end = end.max(at + lasts);
            if !limits.is_volatile && self.chance(0.15) {
                let begin = at - 2 + self.below(lasts);
                end = end.max(begin + self.fault(drawn, begin, None));
            }
            at += if !limits.is_volatile && self.chance(0.3) { self.below(lasts) } else { lasts + self.below(4) };
        }
        if !drawn.is_sealed && self.chance(0.3) {
            // The last calls before a stop are like this one. Others have to fetch such messages from their sender.
            drawn.add(FOUNDING + 1, "message = { bytes = 20000 }".to_owned());
        }
        self.workloads(drawn, end, limits.has_committee);
        drawn.events.sort_by_key(|event| event.at);
        drawn.seconds = end + 5 * RECOVERY_TIMEOUT.as_secs();
    }

    fn setup(&mut self, drawn: &mut Conditions) -> Limits {
        let nodes = drawn.nodes;
        let has_service = self.chance(0.55);
        drawn.member.push(("contacts", format!("{:?}", if has_service { "service" } else { "same" })));
        if !has_service && self.chance(0.4) {
            drawn.join.push(("via", self.some_nodes(nodes, 2, 3)));
        }
        for (key, likely) in [("hosts", 0.6), ("zones", 0.3)] {
            if self.chance(likely) {
                drawn.member.push((key, self.one_of(&[1, 2, 3, nodes]).to_string()));
            }
        }
        let diskless = self.one_of(&[0, 0, 0, 1, nodes - 1, nodes, nodes]);
        if diskless > 0 {
            drawn.member.push(("diskless", self.some_nodes(nodes, diskless, diskless)));
        }

        let has_committee = self.chance(0.7);
        let has_named_seats = has_committee && self.chance(0.3);
        if has_committee {
            let size = if nodes >= 5 && self.chance(0.3) { 5 } else { 3 };
            let seats = if has_named_seats { self.some_nodes(nodes, size, size) } else { size.to_string() };
            drawn.member.push(("committee", seats));
            // A first host without a disk cannot know that its command has run before.
            if !has_named_seats && (has_service || diskless == 0) && self.chance(0.6) {
                drawn.member.push(("founding", "\"command\"".to_owned()));
            }
        }
        Limits {
            has_committee,
            is_volatile: has_committee && diskless > 0,
            has_free_names: has_service && !has_named_seats,
            remaining: nodes,
        }
    }

    /// Draws slow look-ups, and pauses between the first starts. Returns the seconds that they take.
    fn slow_start(&mut self, drawn: &mut Conditions) -> u64 {
        let lookup = self.one_of(&[1, 1, 50, 1000, 3000]);
        let every = self.one_of(&[0, 0, 10, 300, 1000]);
        drawn.member.push(("lookup", format!("\"{lookup}ms\"")));
        drawn.join.push(("every", format!("\"{every}ms\"")));
        (lookup + every * drawn.nodes as u64) / 1000
    }

    /// Draws an operation, and returns the seconds that it usually lasts.
    fn operation(&mut self, drawn: &mut Conditions, at: u64, limits: &mut Limits) -> u64 {
        let nodes = drawn.nodes;
        let calls = self.one_of(&[1, 3, 10]);
        let (what, lasts) = match self.below(10) {
            0 => (format!("start = {{ count = {}, disk = {} }}", 1 + self.below(2), self.chance(0.5)), 2),
            1 | 2 => {
                let count = self.one_of(&[1, 2, 4]);
                let lasts = self.one_of(&["0s", "300ms", "2s"]);
                (format!("script = {{ count = {count}, calls = {calls}, lasts = \"{lasts}\" }}"), 4)
            }
            3 if limits.has_free_names && nodes > 3 && !drawn.events.iter().any(|it| it.what.starts_with("stop")) => {
                let count = 1 + self.0.below(nodes - 3);
                limits.remaining -= count;
                (format!("stop = {{ count = {count}, calls = {calls} }}"), 4)
            }
            3..=6 => {
                let most = if limits.is_volatile { limits.remaining - 1 } else { nodes };
                let who = match self.below(4) {
                    0 if !limits.is_volatile => "fraction = 1.0".to_owned(),
                    1 => format!("count = {}", most.min(2 + self.0.below(nodes - 2))),
                    2 if !limits.has_free_names => format!("nodes = {}", list(&[0])),
                    _ => "count = 1".to_owned(),
                };
                let spread = self.one_of(&["0s", "50ms", "1s"]);
                let down = self.scale(50.0, 10_000.0);
                let times = format!("spread = \"{spread}\", down = {}", millis(down));
                (format!("stop = {{ {who}, calls = {calls}, {times} }}"), 5 + down as u64 / 1000)
            }
            _ if limits.has_free_names && self.chance(0.7) => {
                ("rollout = { renews = \"name\" }".to_owned(), 2 * nodes as u64)
            }
            _ => {
                let renews = self.one_of(&["nothing", "address"]);
                let down = millis(self.scale(10.0, 2000.0));
                (format!("rollout = {{ renews = \"{renews}\", down = {down} }}"), 2 * nodes as u64)
            }
        };
        drawn.add(at, what);
        lasts
    }
}
