//! Generates a cluster in which one member has a low-bandwidth (*thin*) link, loaded at half to twice its rate. Bounds
//! the bytes offered to that link, and the time until it is idle again.

use super::Bound;
use super::conditions::Conditions;
use super::draw::{Dice, millis};
use crate::engine::RECOVERY_TIMEOUT;
use crate::engine::thin::{BUSY, BYTES};
use crate::random::{Random, Stream};
use crate::report::{SeedReport, Value};
use crate::scenario::Spec;
use crate::scenario::spec::{Action, Kind, Thin};

/// One seed in this many draws a thin link: the one with this remainder.
const ONE_SEED_IN: u64 = 17;
const REMAINDER: u64 = 11;
/// The second at which the load begins, and the seconds for which its payload would fill the link.
const LOAD_BEGINS: u64 = 20;
const LOAD_SECONDS: f64 = 8.0;
/// The second at which the member on the low-bandwidth link restarts, if it was down during the load.
const RETURN: u64 = LOAD_BEGINS + 20;

/// Maximum bytes offered to the link, as a multiple of the payload.
const COPIES: f64 = 1.6;
/// Maximum busy time of the link, as a multiple of the payload's transmission time.
const SLOWDOWN: f64 = 2.0;
/// Messages and single writes up to this length are pushed. If the load exceeds the link's rate, the member also
/// requests those that are merely queued, and may relay them. They therefore count `PUSH_FACTOR` times in both bounds.
const LONGEST_PUSHED: usize = 14_600;
const PUSH_FACTOR: f64 = 5.0;
/// Seconds after the payload's time in which the link has to become idle.
const CALM_SECONDS: f64 = 5.0;
/// Bytes that each message or write adds to the payload: its names and headers, and its ack.
const ITEM_BYTES: usize = 150;

/// The kinds of random runs.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Mode {
    Nodes,
    LastingNodes,
    Members,
    LastingMembers,
}

/// Draws a run with a thin link, if it is this seed's turn. The link belongs to n3, which has no seat.
pub(super) fn draw(seed: u64, mode: Mode) -> Option<Conditions> {
    if seed % ONE_SEED_IN != REMAINDER {
        return None;
    }
    let mut dice = Dice(Random::new(seed, Stream::Weather));
    let latency = format!("{{ fixed = {} }}", millis(dice.scale(2.0, 25.0)));
    let mut drawn = Conditions::new(seed, dice.one_of(&[5, 6, 8]), "lan", latency);
    let kbits = dice.scale(256.0, 2500.0).round();
    let buffer = millis(dice.scale(50.0, 2000.0));
    drawn.network.push(("thin", format!("{{ node = 'n3', rate = '{kbits}kbit/s', buffer = {buffer} }}")));
    drawn.network.push(("stream", "true".to_owned()));
    drawn.is_sealed = dice.chance(0.3);
    drawn.seconds = RETURN + 100;

    if matches!(mode, Mode::Members | Mode::LastingMembers) {
        drawn.member.push(("disk", millis(dice.scale(0.5, 5.0))));
        drawn.seconds += 2 * RECOVERY_TIMEOUT.as_secs();
    }
    if matches!(mode, Mode::LastingNodes | Mode::LastingMembers) {
        drawn.is_lasting = true;
        drawn.add(LOAD_BEGINS + dice.below(5), "crash = { nodes = ['n4'] }".to_owned());
    }
    dice.thin_load(&mut drawn, mode, kbits * 125.0);
    drawn.events.sort_by_key(|event| event.at);
    Some(drawn)
}

impl Dice {
    fn thin_load(&mut self, drawn: &mut Conditions, mode: Mode, bytes_per_second: f64) {
        let (kind, shortest, longest) = match mode {
            Mode::Nodes => self.one_of(&[("broadcast", 300.0, 200_000.0), ("kv", 2000.0, 300_000.0)]),
            Mode::LastingNodes => self.one_of(&[("message", 300.0, 30_000.0), ("send", 5000.0, 60_000.0)]),
            Mode::Members => ("agreed", 2000.0, 8000.0),
            Mode::LastingMembers => ("task", 20_000.0, 200_000.0),
        };
        let bytes = self.scale(shortest, longest).round();
        let times = (bytes_per_second * LOAD_SECONDS / bytes).ceil();
        let every = millis(1000.0 * LOAD_SECONDS / times / self.scale(0.5, 2.0));
        let rest = match kind {
            "broadcast" => format!("from = 'n0', bytes = {bytes}"),
            "kv" => format!("on = 'n0', op = 'set', keys = {}, values = 500", (bytes / 500.0).round()),
            "send" => format!("on = 'n3', bytes = {bytes}"),
            "agreed" => format!("on = 'n0', bytes = {bytes}, names = 1000"),
            _ => format!("on = 'n0', bytes = {bytes}"),
        };
        drawn.add(LOAD_BEGINS, format!("{kind} = {{ times = {times}, every = {every}, {rest} }}"));

        let misses_load = self.chance(0.4);
        if kind == "kv" && misses_load {
            drawn.add(10, format!("restart = {{ nodes = ['n3'], down = '{}s', state = 'lost' }}", RETURN - 10));
        }
        if kind == "agreed" {
            drawn.add(3, "committee = { on = 'n0', seats = ['n0', 'n1', 'n2'] }".to_owned());
            // A member follows the committee from its first call on.
            let at = if misses_load { RETURN } else { LOAD_BEGINS - 2 };
            drawn.add(at, "agreed = { on = 'n3', times = 5, every = '2s' }".to_owned());
        }
    }
}

/// Bounds the use of a thin link by the payload of all loads.
pub(super) fn judge(spec: &Spec, thin: &Thin, report: &SeedReport) -> [Bound; 2] {
    let is_missed = spec.events.iter().any(|event| matches!(event.action, Action::Restart(_)));
    let mut payload = 0.0;
    let mut load_seconds = 0.0_f64;
    for event in &spec.events {
        let (times, every, bytes) = match &event.action {
            Action::Broadcast(load) => (load.times, load.every, load.bytes + ITEM_BYTES),
            Action::Kv(load) => (load.times, load.every, load.keys * (load.values + ITEM_BYTES)),
            Action::Work(work) => (work.times, work.every, work.bytes + ITEM_BYTES),
            _ => continue,
        };
        let is_broadcast = !matches!(&event.action, Action::Work(work) if work.kind != Kind::Message);
        let is_pushed = is_broadcast && !is_missed && bytes <= LONGEST_PUSHED + ITEM_BYTES;
        payload += times as f64 * bytes as f64 * if is_pushed { PUSH_FACTOR } else { 1.0 };
        load_seconds = load_seconds.max(times as f64 * every.as_secs_f64());
    }

    let busy_seconds = load_seconds.max(SLOWDOWN * payload * 8.0 / thin.rate as f64) + CALM_SECONDS;
    [(BYTES, COPIES * payload), (BUSY, busy_seconds)].map(|(metric, limit)| {
        let measured = report.metrics.get(metric).copied().flatten().map(Value::as_f64);
        Bound { metric, measured, limit }
    })
}
