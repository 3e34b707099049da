//! The state of each line of a batch, and the order of its output. No I/O.

use std::collections::BTreeMap;

use gossip_api::current::Task;

use crate::client::reply::Reply;

/// Maximum number of lines that are submitted and awaited at a time.
const MAX_OPEN: usize = 256;
/// Maximum memory for output that waits for an earlier line, in bytes. At the limit no further line is read.
const MAX_HELD: usize = 64 << 20;

/// The lines that were read, and whose output is not printed yet. All are known by their numbers.
#[derive(Default)]
pub(super) struct Ledger {
    is_ordered: bool,
    /// Lines on their way to the agent, and the ids of the tasks that are awaited.
    open: BTreeMap<u64, Option<String>>,
    /// Tasks that can be printed.
    ready: BTreeMap<u64, Reply<Task>>,
    held: usize,
    /// Lines that were not submitted.
    unsent: Vec<u64>,
    /// The last line that is or may be a task.
    last_sent: u64,
}

impl Ledger {
    /// With `is_ordered` the output keeps the order of the lines.
    pub(super) fn new(is_ordered: bool) -> Self {
        Self { is_ordered, ..Self::default() }
    }

    pub(super) fn has_room(&self) -> bool {
        self.open.len() < MAX_OPEN && self.held < MAX_HELD
    }

    pub(super) fn read(&mut self, line: u64) {
        self.open.insert(line, None);
    }

    /// The line has become a task.
    pub(super) fn submitted(&mut self, line: u64, id: String) {
        self.open.insert(line, Some(id));
        self.last_sent = self.last_sent.max(line);
    }

    /// The line has not become a task.
    pub(super) fn refused(&mut self, line: u64) {
        self.open.remove(&line);
        self.unsent.push(line);
    }

    /// The user was told that the line has no output.
    pub(super) fn abandoned(&mut self, line: u64) {
        self.open.remove(&line);
        self.last_sent = self.last_sent.max(line);
    }

    /// The line's task can be printed.
    pub(super) fn finished(&mut self, line: u64, task: Reply<Task>) {
        self.open.remove(&line);
        self.held += size(&task);
        self.ready.insert(line, task);
    }

    /// Takes the next task to print, with its line.
    pub(super) fn next_output(&mut self) -> Option<(u64, Reply<Task>)> {
        let first_open = self.open.keys().next().filter(|_| self.is_ordered);
        let (line, task) =
            self.ready.first_entry().filter(|first| first_open.is_none_or(|open| first.key() < open))?.remove_entry();
        self.held -= size(&task);
        Some((line, task))
    }

    /// The open lines, with the ids of those that are tasks.
    pub(super) fn open(&self) -> Vec<(u64, Option<String>)> {
        self.open.clone().into_iter().collect()
    }

    /// Says which lines of a batch that ended early are no tasks. `is_read` means that the input has no further lines.
    pub(super) fn unsent(&self, is_read: bool) -> Option<String> {
        let mut holes: Vec<u64> = self.unsent.iter().copied().filter(|line| *line < self.last_sent).collect();
        holes.sort_unstable();
        let has_rest = !is_read || holes.len() < self.unsent.len();
        let rest = has_rest.then(|| format!("all lines after line {}", self.last_sent));
        let runs = holes.chunk_by(|line, next| line + 1 == *next).map(|run| match run {
            [first, .., last] => format!("lines {first} to {last}"),
            _ => format!("line {}", run[0]),
        });
        let parts: Vec<String> = runs.chain(rest).collect();
        match self.last_sent {
            0 => Some("nothing was submitted".into()),
            _ => (!parts.is_empty()).then(|| format!("not submitted: {}", parts.join(", "))),
        }
    }
}

/// Estimates the memory of a task. Its JSON has the result a second time.
fn size(task: &Task) -> usize {
    3072 + 2 * task.result.iter().chain(&task.result_hex).map(String::len).sum::<usize>()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn printed(ledger: &mut Ledger) -> Vec<u64> {
        std::iter::from_fn(|| ledger.next_output()).map(|(line, _)| line).collect()
    }

    #[test]
    fn ordered_output_passes_lines_without_a_task_and_names_them() {
        let mut ledger = Ledger::new(true);
        [1, 2, 3, 4, 5, 7].into_iter().for_each(|line| ledger.read(line));
        for line in [5, 2] {
            ledger.submitted(line, String::new());
            ledger.finished(line, Reply::default());
        }
        assert!(printed(&mut ledger).is_empty());
        ledger.refused(1);
        assert_eq!(printed(&mut ledger), [2]);
        [7, 4, 3].into_iter().for_each(|line| ledger.refused(line));
        assert_eq!(printed(&mut ledger), [5]);
        assert_eq!(ledger.unsent(true).unwrap(), "not submitted: line 1, lines 3 to 4, all lines after line 5");
    }

    #[test]
    fn results_behind_a_slow_line_stop_the_reading_at_the_limit() {
        let (mut ledger, mut line) = (Ledger::new(true), 1);
        ledger.read(line);
        while ledger.has_room() {
            line += 1;
            ledger.read(line);
            ledger.finished(line, Reply::read(json!({ "result": "x".repeat(60_000) })).unwrap());
        }
        assert!((500..600).contains(&line), "{line}");
        ledger.finished(1, Reply::default());
        assert_eq!(printed(&mut ledger), Vec::from_iter(1..=line));
        assert!(ledger.has_room());
    }
}
