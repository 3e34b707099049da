//! Samples each node's estimates of the round-trip times between other nodes.

use super::World;
use crate::trace::Observation;

/// Maximum number of questions to all nodes together.
const QUESTIONS: usize = 1_000_000;

impl World<'_> {
    /// At the end of a run, asks each live node for the round trip of as many pairs as there are live nodes, or of
    /// fewer to stay within [`QUESTIONS`]. Does nothing if the network has no latency for each pair.
    pub(super) fn estimate(&mut self) {
        let live = self.live();
        for (shift, observer) in live.iter().enumerate() {
            for (at, a) in live.iter().enumerate().take(QUESTIONS / live.len()) {
                let b = &live[(at + shift + 1) % live.len()];
                let Some(latency) = self.stage.network.between(*a, *b) else { return };
                if a != b && a != observer && b != observer {
                    let estimate = self.hosts[*observer].rtt(self.stage.id(*a), self.stage.id(*b));
                    self.stage.observe(&Observation::Estimated { estimate, actual: latency * 2 });
                }
            }
        }
    }
}
