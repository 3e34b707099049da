//! Rates of the agent, from the differences of its counters.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use gossip_api::current::Info;

/// Number of rates that are kept for the curves.
const KEPT: usize = 240;

/// Names of the rates, as in the JSON output.
pub(super) const NAMES: [&str; 5] =
    ["bytes_sent", "bytes_received", "packets_sent", "packets_received", "changed_keys"];

/// The last rates, each by the second.
#[derive(Clone, Default)]
pub(super) struct Rates {
    last: Option<(Instant, String, [u64; NAMES.len()])>,
    pub(super) past: VecDeque<[f64; NAMES.len()]>,
}

impl Rates {
    /// Adds the counters of an answer of `/v1/info`.
    pub(super) fn add(&mut self, now: Instant, info: &Info) {
        let stat = |name: &str| info.stats.get(name).copied().unwrap_or_default();
        // The number of the last change follows the name of the run.
        let (run, changes) = info.kv.revision.rsplit_once('-').unwrap_or_default();
        let counters = [
            stat("bytes_sent"),
            stat("bytes_received"),
            stat("packets_sent"),
            stat("packets_received"),
            changes.parse().unwrap_or_default(),
        ];
        if let Some((then, of, before)) = &self.last
            && of == run
        {
            let seconds = now.saturating_duration_since(*then).max(Duration::from_millis(1)).as_secs_f64();
            let rate = |at: usize| counters[at].saturating_sub(before[at]) as f64 / seconds;
            if self.past.len() == KEPT {
                self.past.pop_front();
            }
            self.past.push_back(std::array::from_fn(rate));
        }
        self.last = Some((now, run.to_string(), counters));
    }

    /// The current rates, or zeros before there are two looks.
    pub(super) fn now(&self) -> [f64; NAMES.len()] {
        self.past.back().copied().unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use gossip_api::current::Json as _;
    use serde_json::json;

    use super::*;
    use crate::output::short;

    #[test]
    fn a_rate_is_a_difference_over_time_and_a_restart_begins_anew() {
        let info = |run: &str, bytes: u64, changes: u64| {
            let info = json!({ "stats": { "bytes_sent": bytes }, "kv": { "revision": format!("{run}-{changes}") } });
            Info::from_json(&info).unwrap()
        };
        let (mut rates, start) = (Rates::default(), Instant::now());
        rates.add(start, &info("a-1", 1000, 5));
        assert_eq!(rates.now(), [0.0; 5]);
        rates.add(start + Duration::from_secs(2), &info("a-1", 4000, 6));
        assert_eq!(rates.now(), [1500.0, 0.0, 0.0, 0.0, 0.5]);
        rates.add(start + Duration::from_secs(3), &info("a-2", 10, 0));
        assert_eq!(rates.past.len(), 1);
    }

    #[test]
    fn numbers_are_short() {
        for (value, text) in
            [(0.0, "0"), (0.25, "0.2"), (12.34, "12.3"), (999.0, "999"), (12_345.0, "12.3k"), (2e9, "2.0G")]
        {
            assert_eq!(short(value), text);
        }
    }
}
