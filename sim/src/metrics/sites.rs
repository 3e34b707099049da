//! `sites.*`: the traffic between sites, from the first message or write on.

use std::collections::BTreeSet;

use super::Results;
use crate::trace::Observation;

#[derive(Debug, Default)]
pub(super) struct Sites {
    reached: BTreeSet<u64>,
    /// Total size of all messages and writes.
    data_bytes: u64,
    crossed_bytes: u64,
}

impl Sites {
    pub(super) fn observe(&mut self, seen: &Observation<'_>) {
        match *seen {
            Observation::Broadcast { bytes, .. } | Observation::Weighed { bytes, .. } => {
                self.data_bytes += bytes as u64;
            }
            Observation::Crossed { into, bytes } if self.data_bytes > 0 => {
                self.reached.insert(into);
                self.crossed_bytes += bytes as u64;
            }
            _ => {}
        }
    }

    pub(super) fn finish(self, results: &mut Results) {
        if self.reached.len() < 2 {
            return;
        }
        let needed = self.data_bytes * (self.reached.len() as u64 - 1);
        results.integer("sites.bytes", Some(self.crossed_bytes));
        results.real("sites.copies", Some(self.crossed_bytes as f64 / needed as f64));
    }
}

#[cfg(test)]
mod tests {
    use crate::metrics::script::Script;
    use crate::report::Value::{Integer, Real};
    use crate::trace::Observation;

    #[test]
    fn one_copy_is_the_data_for_each_other_site() {
        let mut script = Script::new(3, 60);
        script.at(1.0, Observation::Crossed { into: 1, bytes: 9000 });
        script.at(2.0, Observation::Weighed { bytes: 100, is_first: true });
        for (into, bytes) in [(1, 140), (2, 140), (0, 20)] {
            script.at(3.0, Observation::Crossed { into, bytes });
        }
        let metrics = script.finish();
        assert_eq!((metrics["sites.bytes"], metrics["sites.copies"]), (Some(Integer(300)), Some(Real(1.5))));
    }
}
