//! The event log of one task, which is printed when a check fails.

use gossip_core::Instant;
use gossip_tasks::State;

use crate::engine::members::Troubles;

/// Number of lines that a report shows from the beginning of a history, and from its end.
const SHOWN: usize = 50;

/// The record of a task at one member, when the checker last read it.
#[derive(Clone, Debug)]
pub(super) struct View {
    pub(super) state: State,
    pub(super) starts: u32,
    /// The owner in that member's view. It is read only for an open task.
    pub(super) owner: Option<usize>,
    /// Whether the member owns the waiting task, and has claimed its only start.
    pub(super) has_claim: bool,
    pub(super) life: usize,
    /// The number of that reading. A gap means that the member has dropped the record meanwhile.
    pub(super) reading: u64,
    /// The time of the last change.
    pub(super) since: Instant,
}

#[derive(Debug, Default)]
pub(super) struct History(Vec<(Instant, String)>);

impl History {
    pub(super) fn note(&mut self, now: Instant, node: usize, text: &str) {
        self.0.push((now, format!("n{node} {text}")));
    }

    /// Returns a line for each step and for each fault of the run. Each line begins with a line break.
    pub(super) fn describe(&self, troubles: &Troubles) -> String {
        let faults = troubles.iter().map(|trouble| (trouble.from, format!("FAULT: {trouble}")));
        let mut steps: Vec<_> = faults.chain(self.0.iter().cloned()).collect();
        steps.sort_by_key(|(at, _)| *at);
        let line = |(at, text): &(Instant, String)| format!("\n{:12.3} {text}", at.since(Instant::ZERO).as_secs_f64());
        let mut lines: Vec<_> = steps.iter().map(line).collect();
        if lines.len() > 2 * SHOWN {
            let left_out = SHOWN..lines.len() - SHOWN;
            lines.splice(left_out.clone(), [format!("\n{:12} more lines", left_out.len())]);
        }
        lines.concat()
    }
}
