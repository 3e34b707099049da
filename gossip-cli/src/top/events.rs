//! Recent events for `gossip top`. Writes and messages have a separate list, so they never evict a member failure.

use std::collections::VecDeque;
use std::time::Instant;

use gossip_api::current::{EventKind, millis};

use crate::client::span;

/// Number of events that each list keeps.
const MAX_EVENTS: usize = 100;

pub(super) struct Entry {
    pub(super) kind: EventKind,
    pub(super) arrived: Instant,
    /// Escaped for the terminal.
    pub(super) text: String,
}

/// Two lists, each with the newest event first.
#[derive(Default)]
pub(super) struct Events {
    /// Changes of the members, the committee and this agent.
    cluster: VecDeque<Entry>,
    /// Writes and messages.
    data: VecDeque<Entry>,
}

impl Events {
    pub(super) const HEADING: &str = "        AGE  EVENT (members first, then writes and messages)";

    pub(super) fn add(&mut self, entry: Entry) {
        let list = match entry.kind {
            EventKind::Key | EventKind::Message | EventKind::Gap | EventKind::Unacknowledged => &mut self.data,
            _ => &mut self.cluster,
        };
        // A flood of writes repeats this warning.
        if entry.kind == EventKind::Lagged {
            list.retain(|older| older.kind != EventKind::Lagged);
        }
        list.push_front(entry);
        list.truncate(MAX_EVENTS);
    }

    /// A line for each event, with its age. Writes and messages come last.
    pub(super) fn lines(&self, now: Instant) -> impl Iterator<Item = String> {
        self.cluster.iter().chain(&self.data).map(move |entry| {
            let age = span(millis(now.saturating_duration_since(entry.arrived)));
            format!("{age:>11}  {}", entry.text)
        })
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn a_flood_of_writes_leaves_a_crash_in_sight() {
        let arrived = Instant::now();
        let mut events = Events::default();
        events.add(Entry { kind: EventKind::Member, arrived, text: "member down".into() });
        for number in 0..=200 {
            for kind in [EventKind::Lagged, EventKind::Message, EventKind::Key] {
                events.add(Entry { kind, arrived, text: format!("{kind} {number}") });
            }
        }

        let lines: Vec<String> = events.lines(arrived + Duration::from_secs(7)).collect();
        let first: Vec<&str> = lines.iter().take(3).map(|line| line.trim()).collect();
        assert_eq!(first, ["7 s  lagged 200", "7 s  member down", "7 s  key 200"]);
        assert_eq!(lines.len(), 2 + MAX_EVENTS);
    }
}
