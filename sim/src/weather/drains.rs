//! Generates a cluster in which a client writes and publishes through a member's graceful shutdown, often while that
//! member or its peers stall. Each stall is shorter than the delivery timeout, so no accepted data may be lost.

use super::conditions::Conditions;
use super::draw::{Dice, millis};
use super::members::list;
use crate::engine::RECOVERY_TIMEOUT;
use crate::random::{Random, Stream};

/// Among the random runs of full members, one seed in this many draws a drain: the one with this remainder.
const ONE_SEED_IN: u64 = 23;
const REMAINDER: u64 = 8;
/// The second at which the load begins.
const LOAD_BEGINS: u64 = 8;
/// The second in which the member begins to stop.
const STOP: u64 = 12;
/// Maximum length of a stall, in seconds. The rest of the delivery timeout is for reconnecting and catching up.
const LONGEST_STALL: u64 = 6;

pub(super) fn is_due(seed: u64) -> bool {
    seed % ONE_SEED_IN == REMAINDER
}

/// Generates a run in which one of two to five full members stops while a client writes and publishes at it.
pub fn draw_drain(seed: u64) -> Conditions {
    let mut dice = Dice(Random::new(seed, Stream::Weather));
    let nodes = dice.one_of(&[2, 3, 3, 4, 5]);
    let far = dice.scale(0.5, 100.0);
    let latency = format!("{{ per_pair = [{}, {}] }}", millis(far / 4.0), millis(far));
    let mut drawn = Conditions::new(seed, nodes, "lan", latency);
    if dice.chance(0.25) {
        drawn.network.push(("loss", format!("{:.3}", dice.scale(0.002, 0.03))));
    }
    if dice.chance(0.5) {
        drawn.network.push(("stream", "true".to_owned()));
    }

    let stopping = dice.0.below(nodes);
    drawn.member.push(("contacts", "'service'".to_owned()));
    if dice.chance(0.7) {
        drawn.member.push(("diskless", list(&[stopping])));
    }
    dice.drain_load(&mut drawn, stopping);
    dice.stall(&mut drawn, stopping);

    let calls = dice.one_of(&[0, 0, 1, 5]);
    let client = millis(dice.scale(50.0, 400.0));
    let who = list(&[stopping]);
    drawn.add(STOP, format!("stop = {{ nodes = {who}, spread = '1s', calls = {calls}, client = {client} }}"));

    drawn.events.sort_by_key(|event| event.at);
    drawn.seconds = STOP + 3 * RECOVERY_TIMEOUT.as_secs();
    drawn
}

impl Dice {
    /// Draws the calls that the client repeats, and sometimes tasks, which prolong the time in which they are accepted.
    fn drain_load(&mut self, drawn: &mut Conditions, stopping: usize) {
        let write_bytes = self.one_of(&[32, 32, 3000]);
        let message_bytes = self.one_of(&[200, 200, 20_000]);
        drawn.add(LOAD_BEGINS, format!("write = {{ on = 'n{stopping}', names = 20, bytes = {write_bytes} }}"));
        drawn.add(LOAD_BEGINS, format!("message = {{ on = 'n{stopping}', bytes = {message_bytes} }}"));
        if self.chance(0.3) {
            drawn.add(STOP - 1, "task = { times = 6, every = '100ms', lasts = '4s' }".to_owned());
        }
    }

    /// Draws a stall that begins just before the stop, or during it.
    fn stall(&mut self, drawn: &mut Conditions, stopping: usize) {
        let me = list(&[stopping]);
        let peers = list(&(0..drawn.nodes).filter(|node| *node != stopping).collect::<Vec<_>>());
        let lasts = format!("lasts = '{}s'", 2 + self.below(LONGEST_STALL - 1));
        let what = match self.below(6) {
            0 => return,
            // The cycle is so long that the peers hardly ever run before the event ends.
            1 | 2 => format!("pause = {{ nodes = {peers}, stop = '1000s', run = '1ms', {lasts} }}"),
            3 => format!("pause = {{ nodes = {me}, stop = '1600ms', run = '50ms', {lasts} }}"),
            4 => format!("link = {{ nodes = {me}, egress_loss = 1.0, {lasts} }}"),
            _ => format!("partition = {{ groups = [{me}], {lasts} }}"),
        };
        let at = STOP - 1 + self.below(3);
        drawn.add(at, what);
    }
}
