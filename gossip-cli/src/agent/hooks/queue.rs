//! Decides which handler runs next. This is a state machine without I/O.
//!
//! Runs start in the order of their events, except that the runs of one [`Lane`] never overlap. A full queue drops its
//! oldest runs, and the `lagged` handlers then run alone. All remaining events are newer than the dropped ones, so a
//! handler that reads the current state on `lagged` ends up with the final value of everything.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

use gossip_api::current::{Event, EventKind};

use super::{Hooks, Limits};
use crate::agent::line::Line;

/// Maximum total size of the waiting runs. A single run may be larger.
const MAX_BYTES: usize = 64 << 20;

/// One run of a handler.
pub(super) struct Run {
    pub(super) command: String,
    pub(super) kind: EventKind,
    /// The event as a line of JSON.
    pub(super) input: Vec<u8>,
    pub(super) turn: Turn,
}

/// The runs with which a run must not overlap. Pass it to [`Queue::finish`] when the run has ended.
pub(super) enum Turn {
    Concurrent,
    Serial(Lane),
    Exclusive,
}

/// The runs of one command for one piece of state, such as a key. The last of them must see its final value.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Lane {
    command: String,
    subject: String,
}

#[derive(Default)]
pub(super) struct Queue {
    /// The waiting runs, numbered in the order of their events.
    waiting: BTreeMap<u64, Run>,
    waiting_bytes: usize,
    next_number: u64,
    /// The waiting runs that need only a free slot.
    ready: BTreeSet<u64>,
    /// Each lane that has a ready or running run, with the runs that wait behind that one.
    lanes: BTreeMap<Lane, VecDeque<u64>>,
    running: usize,
    /// Number of dropped runs that the `lagged` handlers do not know of yet.
    missed: u64,
    /// The next report waits until the runs with lower numbers are gone. Otherwise, a constant overload would leave
    /// time for nothing but reports.
    next_report: u64,
    /// The runs of the `lagged` handlers that are due.
    reports: VecDeque<Run>,
    is_reporting: bool,
}

impl Queue {
    /// Queues a run of each handler that wants this event. Call [`Self::trim`] after starting those that can run.
    pub(super) fn push(&mut self, line: &Line, hooks: &Hooks) {
        for run in runs_of(line, hooks) {
            self.insert(run);
        }
    }

    /// Drops the oldest runs until the queue is within its limits, and returns their number.
    pub(super) fn trim(&mut self, limits: &Limits) -> u64 {
        self.drop_while(|queue| {
            queue.waiting() > limits.waiting || queue.waiting() > 1 && queue.waiting_bytes > MAX_BYTES
        })
    }

    /// Drops the runs that keep those of the `left` event from starting, and returns their number.
    pub(super) fn drop_backlog(&mut self) -> u64 {
        self.next_report = self.next_number;
        self.drop_while(|_| true)
    }

    /// Records events that were dropped before they reached this queue.
    pub(super) fn record_loss(&mut self, missed: u64) {
        self.missed = self.missed.saturating_add(missed);
    }

    /// Returns a run that may start now. Call it until it returns `None`, after any other change.
    pub(super) fn poll_run(&mut self, hooks: &Hooks) -> Option<Run> {
        if self.is_report_due() && !hooks.want(EventKind::Lagged) {
            self.missed = 0;
        }
        let run = if self.is_reporting || self.is_report_due() || !self.reports.is_empty() {
            self.pop_report(hooks)?
        } else {
            self.pop_ready(&hooks.limits)?
        };
        self.running += 1;
        Some(run)
    }

    /// Records the end of a run.
    pub(super) fn finish(&mut self, turn: &Turn) {
        self.running -= 1;
        match turn {
            Turn::Concurrent => {}
            Turn::Serial(lane) => self.advance(lane),
            Turn::Exclusive => {
                self.is_reporting = false;
                self.next_report = self.next_number;
            }
        }
    }

    pub(super) fn waiting(&self) -> usize {
        self.waiting.len()
    }

    fn insert(&mut self, run: Run) {
        let number = self.next_number;
        self.next_number += 1;

        let lane = run.turn.lane().map(|lane| self.lanes.entry(lane.clone()));
        match lane {
            Some(Entry::Occupied(mut busy)) => busy.get_mut().push_back(number),
            Some(Entry::Vacant(idle)) => {
                idle.insert(VecDeque::new());
                self.ready.insert(number);
            }
            None => _ = self.ready.insert(number),
        }
        self.waiting_bytes += run.size();
        self.waiting.insert(number, run);
    }

    fn remove(&mut self, number: u64) -> Option<Run> {
        let run = self.waiting.remove(&number)?;
        self.waiting_bytes -= run.size();
        Some(run)
    }

    fn pop_ready(&mut self, limits: &Limits) -> Option<Run> {
        if self.running >= limits.at_once {
            return None;
        }
        let number = self.ready.pop_first()?;
        self.remove(number)
    }

    /// Makes the next run of a lane ready, because the one before it has ended or was dropped.
    fn advance(&mut self, lane: &Lane) {
        match self.lanes.get_mut(lane).and_then(VecDeque::pop_front) {
            Some(next) => _ = self.ready.insert(next),
            None => _ = self.lanes.remove(lane),
        }
    }

    fn drop_while(&mut self, condition: impl Fn(&Self) -> bool) -> u64 {
        let mut dropped = 0;
        while condition(self) && self.drop_oldest().is_some() {
            dropped += 1;
        }
        self.record_loss(dropped);
        dropped
    }

    /// The `left` event is the agent's last one, and is never dropped.
    fn drop_oldest(&mut self) -> Option<Run> {
        let (&number, _) = self.waiting.first_key_value().filter(|(_, run)| run.kind != EventKind::Left)?;
        let run = self.remove(number)?;
        let was_ready = self.ready.remove(&number);
        match run.turn.lane() {
            Some(lane) if was_ready => self.advance(lane),
            Some(lane) => _ = self.lanes.get_mut(lane).and_then(VecDeque::pop_front),
            None => {}
        }
        Some(run)
    }

    fn is_report_due(&self) -> bool {
        self.missed > 0 && self.waiting.keys().next().is_none_or(|oldest| *oldest >= self.next_report)
    }

    /// Returns the next run of a `lagged` handler, once no other handler is running.
    fn pop_report(&mut self, hooks: &Hooks) -> Option<Run> {
        if self.running > 0 {
            return None;
        }
        if self.reports.is_empty() {
            let missed = std::mem::take(&mut self.missed);
            self.reports = runs_of(&Event::Lagged { missed }.into(), hooks).into();
        }
        let run = self.reports.pop_front()?;
        self.is_reporting = true;
        Some(run)
    }
}

impl Run {
    fn size(&self) -> usize {
        self.command.len() + self.input.len()
    }
}

impl Turn {
    fn of(line: &Line, command: &str) -> Self {
        let subject = match line.kind {
            EventKind::Key => format!("key {}", line.body["key"]),
            EventKind::Member => format!("member {}", line.body["id"]),
            EventKind::Leader => format!("leader {}", line.body["role"]),
            EventKind::Decision => format!("decision {}", line.body["id"]),
            EventKind::Partition | EventKind::Healed => "partition".into(),
            EventKind::Diverged | EventKind::Converged => "convergence".into(),
            EventKind::Address | EventKind::Mode | EventKind::Reload => line.kind.name().into(),
            EventKind::Lagged => return Self::Exclusive,
            _ => return Self::Concurrent,
        };
        Self::Serial(Lane { command: command.into(), subject })
    }

    fn lane(&self) -> Option<&Lane> {
        if let Self::Serial(lane) = self { Some(lane) } else { None }
    }
}

fn runs_of(line: &Line, hooks: &Hooks) -> Vec<Run> {
    let input = format!("{}\n", line.body).into_bytes();
    let commands = hooks.rules.iter().filter(|rule| rule.wants(line.kind)).map(|rule| &rule.command);
    let run = |command: &String| Run {
        command: command.clone(),
        kind: line.kind,
        input: input.clone(),
        turn: Turn::of(line, command),
    };
    commands.map(run).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::super::Rule;
    use super::*;

    struct Fixture {
        queue: Queue,
        hooks: Hooks,
        running: VecDeque<Run>,
    }

    impl Fixture {
        fn new(rules: &[&str], at_once: usize, waiting: usize) -> Self {
            let rules = rules.iter().map(|text| Rule::parse(text, "--on-event").unwrap()).collect();
            let hooks = Hooks { rules, limits: Limits { at_once, waiting, ..Limits::default() }, ..Hooks::default() };
            Self { queue: Queue::default(), hooks, running: VecDeque::new() }
        }

        /// Passes a change of the key that is named by the value's first letter. Returns the number of drops.
        fn write(&mut self, value: &str) -> u64 {
            self.push(&Line { kind: EventKind::Key, body: json!({ "key": &value[..1], "value": value }) })
        }

        fn push(&mut self, line: &Line) -> u64 {
            self.queue.push(line, &self.hooks);
            self.start();
            self.queue.trim(&self.hooks.limits)
        }

        fn start(&mut self) {
            self.running.extend(std::iter::from_fn(|| self.queue.poll_run(&self.hooks)));
        }

        /// Ends the oldest run until none is left. Returns the runs that were active before each step.
        fn drain(&mut self) -> Vec<String> {
            let mut steps = Vec::new();
            while !self.running.is_empty() {
                steps.push(self.step());
            }
            assert!(self.queue.lanes.is_empty() && self.queue.waiting_bytes == 0);
            steps
        }

        fn step(&mut self) -> String {
            let label = |run: &Run| {
                let event: Value = serde_json::from_slice(&run.input).unwrap();
                let missed = event["missed"].as_u64().map(|missed| format!("missed:{missed}"));
                missed.unwrap_or_else(|| event["value"].as_str().unwrap_or(run.kind.name()).into())
            };
            let active = self.running.iter().map(label).collect::<Vec<_>>().join(" ");
            self.queue.finish(&self.running.pop_front().unwrap().turn);
            self.start();
            active
        }
    }

    #[test]
    fn runs_for_one_key_never_overlap_and_block_no_other_key() {
        let mut fixture = Fixture::new(&["key=x"], 4, 10);
        assert_eq!(["a1", "a2", "b1", "a3"].map(|value| fixture.write(value)), [0; 4]);
        assert_eq!(fixture.drain(), ["a1 b1", "b1 a2", "a2", "a3"]);
    }

    #[test]
    fn a_single_slot_keeps_the_order_of_all_events() {
        let mut fixture = Fixture::new(&["key=x"], 1, 10);
        let values = ["a1", "a2", "b1", "a3", "b2"];
        assert_eq!(values.map(|value| fixture.write(value)), [0; 5]);
        assert_eq!(fixture.drain(), values);
    }

    #[test]
    fn a_full_queue_keeps_the_last_value_and_uses_idle_slots() {
        let mut fixture = Fixture::new(&["key=x"], 2, 1);
        assert_eq!(["a1", "a2", "a3", "b1"].map(|value| fixture.write(value)), [0, 0, 1, 0]);
        assert_eq!(fixture.drain(), ["a1 b1", "b1 a3", "a3"]);
    }

    #[test]
    fn a_lagged_handler_runs_alone_between_older_and_newer_events() {
        let mut fixture = Fixture::new(&["key=x", "lagged=y"], 2, 1);
        assert_eq!(["a1", "b1", "c1", "c2", "d1"].map(|value| fixture.write(value)), [0, 0, 0, 1, 1]);
        assert_eq!(fixture.drain(), ["a1 b1", "b1", "missed:2", "d1"]);
    }

    #[test]
    fn constant_overload_is_reported_in_full_without_starving_other_handlers() {
        let mut fixture = Fixture::new(&["key=x", "lagged=y"], 1, 5);
        let mut dropped = 0;
        let mut steps = Vec::new();
        for _ in 0..50 {
            dropped += fixture.write("a") + fixture.write("a");
            steps.push(fixture.step());
        }
        let reports = steps.iter().filter(|step| step.starts_with("missed")).count();
        assert!((2..=25).contains(&reports), "{steps:?}");

        steps.extend(fixture.drain());
        let reported: u64 = steps.iter().filter_map(|step| step.strip_prefix("missed:")?.parse::<u64>().ok()).sum();
        assert_eq!(reported, dropped);
    }

    #[test]
    fn the_size_limit_applies_before_the_count() {
        let mut fixture = Fixture::new(&["key=x"], 1, 10);
        assert_eq!(["a1", "a2"].map(|value| fixture.write(value)), [0, 0]);
        fixture.queue.waiting_bytes = MAX_BYTES - 40;
        assert_eq!([fixture.write("a3"), fixture.write("a4")], [0, 1]);
    }

    #[test]
    fn the_left_event_survives_a_full_queue_and_a_dropped_backlog() {
        let mut fixture = Fixture::new(&["key,left,lagged=x"], 1, 2);
        assert_eq!(["a1", "a2", "b1"].map(|value| fixture.write(value)), [0; 3]);
        assert_eq!(fixture.push(&Event::Left.into()), 1);
        assert_eq!(fixture.queue.drop_backlog(), 1);
        assert_eq!(fixture.drain(), ["a1", "left", "missed:2"]);
    }
}
