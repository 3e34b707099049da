//! Generates a scenario in which all members publish during a partition. It heals within `broadcast.history`, so no
//! message may be lost.

use super::conditions::Conditions;
use super::draw::{Dice, millis};
use crate::random::{Random, Stream};
use crate::scenario::Spec;
use crate::scenario::spec::{Action, From};

/// One seed in this many draws such a run: the one with this remainder.
const ONE_SEED_IN: u64 = 51;
const REMAINDER: u64 = 37;
/// The second at which the cut begins.
const CUT_BEGINS: u64 = 15;

/// Generates the run if this seed selects it. With a 25 % chance, it has more than 512 senders.
pub(super) fn draw(seed: u64) -> Option<Conditions> {
    if seed % ONE_SEED_IN != REMAINDER {
        return None;
    }
    let mut dice = Dice(Random::new(seed, Stream::Weather));
    let nodes = if dice.chance(0.25) { dice.scale(520.0, 700.0) } else { dice.scale(60.0, 400.0) };
    let far = dice.scale(0.5, 50.0);
    let latency = format!("{{ per_pair = [{}, {}] }}", millis(far / 5.0), millis(far));
    let mut drawn = Conditions::new(seed, nodes as usize, "lan", latency);
    drawn.join.push(("warm", "true".to_owned()));
    drawn.network.push(("stream", dice.chance(0.6).to_string()));
    if dice.chance(0.4) {
        drawn.network.push(("loss", format!("{:.3}", dice.scale(0.005, 0.1))));
    }

    let lasts = 8 + dice.below(90);
    let side = dice.scale(1.5, nodes / 10.0) / nodes;
    drawn.add(CUT_BEGINS, format!("partition = {{ groups = [{side:.4}], lasts = '{lasts}s' }}"));
    let bytes = dice.scale(16.0, 900.0).round();
    drawn.add(CUT_BEGINS + 1 + dice.below(5), format!("broadcast = {{ from = 'all', bytes = {bytes} }}"));
    drawn.seconds = CUT_BEGINS + lasts + 40;
    Some(drawn)
}

pub(super) fn do_all_publish(spec: &Spec) -> bool {
    spec.events.iter().any(|event| matches!(&event.action, Action::Broadcast(load) if matches!(load.from, From::All)))
}
