//! Explains in the log why other members declared this one down: its own pauses, and the reports that it refuted.

use std::time::Duration;

use gossip_core::internal::NodeExt as _;
use gossip_core::{Instant, Node, Peer};

/// Minimum time between two lines of the same kind, so that a throttled process does not flood its log.
const LOG_INTERVAL: Duration = Duration::from_secs(30);
/// Minimum growth of the total that is logged. Shorter system suspends wait until they add up.
const MIN_PAUSE: Duration = Duration::from_secs(1);

/// A node's counters since its start.
#[derive(Clone, Copy, Default)]
pub(crate) struct Totals {
    paused: Duration,
    refutations: u64,
}

impl Totals {
    pub(crate) fn of<P: Peer>(node: &Node<P>) -> Self {
        Self { paused: node.paused().saturating_add(node.slept()), refutations: node.stats().refutations }
    }
}

/// Turns the growth of [`Totals`] into log lines. What happens while a line is rate-limited is included in the next.
#[derive(Default)]
pub(crate) struct PauseLog {
    logged: Totals,
    next_pause_line_at: Instant,
    next_refutation_line_at: Instant,
}

impl PauseLog {
    /// Returns the lines to log now.
    pub(crate) fn update(&mut self, now: Instant, totals: Totals) -> Vec<String> {
        let mut lines = Vec::new();

        let paused = totals.paused.saturating_sub(self.logged.paused);
        if paused >= MIN_PAUSE && now >= self.next_pause_line_at {
            self.logged.paused = totals.paused;
            self.next_pause_line_at = now + LOG_INTERVAL;
            lines.push(format!(
                "this process was paused for at least {:.1} s in total, during which it could not respond to other \
                 members; check for CPU throttling, swapping, or a suspended process or machine",
                paused.as_secs_f64()
            ));
        }

        let refutations = totals.refutations.saturating_sub(self.logged.refutations);
        if refutations > 0 && now >= self.next_refutation_line_at {
            self.logged.refutations = totals.refutations;
            self.next_refutation_line_at = now + LOG_INTERVAL;
            let times = if refutations > 1 { format!(" {refutations} times") } else { String::new() };
            lines.push(format!(
                "other members marked this member as down{times}, but it has rejoined (refuted the report); if it was not \
                 paused or restarted, check the network with `gossip reachability`"
            ));
        }
        lines
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64) -> Instant {
        Instant::from_micros(seconds * 1_000_000)
    }

    fn totals(paused_seconds: u64, refutations: u64) -> Totals {
        Totals { paused: Duration::from_secs(paused_seconds), refutations }
    }

    #[test]
    fn pause_does_not_delay_the_line_about_its_refutation() {
        let mut log = PauseLog::default();
        assert!(log.update(at(5), totals(0, 0)).is_empty());
        assert!(matches!(&log.update(at(15), totals(8, 0))[..], [line] if line.contains("paused for at least 8.0 s")));
        assert!(matches!(&log.update(at(20), totals(8, 1))[..], [line] if line.contains("refuted")));
        assert!(log.update(at(500), totals(8, 1)).is_empty());
    }

    #[test]
    fn throttled_process_logs_sums_at_a_limited_rate() {
        let mut log = PauseLog::default();
        let lines: Vec<String> = (1..=12).flat_map(|step| log.update(at(5 * step), totals(2 * step, step))).collect();
        assert_eq!(lines.len(), 4, "{lines:#?}");
        assert!(lines[2].contains("12.0 s") && lines[3].contains("6 times"), "{lines:#?}");

        let last = log.update(at(65), totals(24, 12));
        assert!(last[0].contains("10.0 s") && last[1].contains("5 times"), "{last:#?}");
    }
}
