//! Buffers events that the agent does not store, until the model fetches them with a tool call.

use std::collections::VecDeque;

use gossip_api::current::{Event, Json as _};
use serde_json::Value;
use tokio::sync::watch;

use super::answer::List;
use super::store::Store;

/// Maximum number of events, and their maximum length together. Further ones are dropped and counted.
const MAX_EVENTS: usize = 1000;
const MAX_BYTES: usize = 64 << 20;
/// The kinds of events that the next session needs, too.
const LASTING: [&str; 2] = ["direct", "result"];

/// A queue of events. Its clones share it.
#[derive(Clone, Default)]
pub(super) struct Backlog(watch::Sender<Queue>);

#[derive(Default)]
struct Queue {
    entries: VecDeque<Entry>,
    bytes: usize,
    last_number: u64,
    store: Store,
}

struct Entry {
    number: u64,
    bytes: usize,
    event: Value,
}

/// The events that an answer shows. They stay in the backlog until [`Shown::remove`].
pub(super) struct Shown {
    backlog: Backlog,
    last_number: u64,
}

impl Backlog {
    /// Begins with the events that an earlier session has left in the store.
    pub(super) fn open(store: Store) -> Self {
        let mut queue = Queue { store, ..Queue::default() };
        for (number, event) in queue.store.load() {
            queue.insert(number, event);
        }
        Self(watch::Sender::new(queue))
    }

    /// Waits until a further event fits. Cancel safe.
    pub(super) async fn room(&self) {
        _ = self.0.subscribe().wait_for(Queue::has_room).await;
    }

    /// Adds an event that must not be dropped. The caller first waits for [`Self::room`].
    pub(super) fn keep(&self, event: Value) {
        self.0.send_modify(|queue| queue.push(event));
    }

    /// Adds an event. Without room, the oldest ones are dropped.
    pub(super) fn displace_oldest(&self, event: Value) {
        self.0.send_modify(|queue| {
            while !queue.has_room()
                && let Some(oldest) = queue.entries.front().map(|entry| entry.number)
            {
                queue.remove(|entry| entry.number == oldest);
            }
            queue.push(event);
        });
    }

    /// Filters and maps the events, and removes none.
    pub(super) fn select<T>(&self, pick: impl Fn(&Value) -> Option<T>) -> Vec<T> {
        self.0.borrow().entries.iter().filter_map(|entry| pick(&entry.event)).collect()
    }

    pub(super) fn add(&self, event: Value) {
        self.add_parts(vec![event]);
    }

    /// Adds all parts of an event, or none. Without room, a last line `lagged` counts the event.
    pub(super) fn add_parts(&self, parts: Vec<Value>) {
        self.0.send_modify(|queue| {
            if queue.has_room() {
                parts.into_iter().for_each(|part| queue.push(part));
            } else {
                queue.count_missed(parts.first().and_then(missed).unwrap_or(1));
            }
        });
    }

    /// Removes the events that the model no longer needs.
    pub(super) fn withdraw(&self, is_obsolete: impl Fn(&Value) -> bool) {
        self.0.send_modify(|queue| queue.remove(|entry| is_obsolete(&entry.event)));
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.borrow().entries.is_empty()
    }

    /// Waits until there is an event. Cancel safe.
    pub(super) async fn arrival(&self) {
        // The sender is `self`, so the channel is open.
        _ = self.0.subscribe().wait_for(|queue| !queue.entries.is_empty()).await;
    }

    pub(super) fn contains(&self, is_wanted: impl Fn(&Value) -> bool) -> bool {
        self.0.borrow().entries.iter().any(|entry| is_wanted(&entry.event))
    }

    /// Waits until there is a matching event. Cancel safe.
    pub(super) async fn arrival_of(&self, is_wanted: impl Fn(&Value) -> bool) {
        _ = self.0.subscribe().wait_for(|queue| queue.entries.iter().any(|entry| is_wanted(&entry.event))).await;
    }

    /// Adds the oldest events to a list, as far as they fit.
    pub(super) fn show(&self, list: &mut List) -> Shown {
        let queue = self.0.borrow();
        let last = queue.entries.iter().take_while(|entry| list.add(&entry.event)).last();
        Shown { backlog: self.clone(), last_number: last.map_or(0, |entry| entry.number) }
    }
}

impl Shown {
    pub(super) fn remove(self) {
        self.backlog.0.send_modify(|queue| queue.remove(|entry| entry.number <= self.last_number));
    }
}

impl Queue {
    fn has_room(&self) -> bool {
        self.entries.len() < MAX_EVENTS && self.bytes < MAX_BYTES
    }

    fn push(&mut self, event: Value) {
        let number = self.last_number + 1;
        if LASTING.iter().any(|kind| event["event"] == *kind) {
            self.store.put(number, &event);
        }
        self.insert(number, event);
    }

    fn insert(&mut self, number: u64, event: Value) {
        let bytes = event.to_string().len();
        self.bytes += bytes;
        self.last_number = number;
        self.entries.push_back(Entry { number, bytes, event });
    }

    fn remove(&mut self, is_gone: impl Fn(&Entry) -> bool) {
        self.entries.iter().filter(|entry| is_gone(entry)).for_each(|entry| self.store.remove(entry.number));
        self.entries.retain(|entry| !is_gone(entry));
        self.bytes = self.entries.iter().map(|entry| entry.bytes).sum();
    }

    fn count_missed(&mut self, count: u64) {
        let before = self.entries.back().and_then(|last| missed(&last.event));
        if before.is_some() {
            self.bytes -= self.entries.pop_back().map_or(0, |last| last.bytes);
        }
        self.push(Event::Lagged { missed: before.unwrap_or(0) + count }.to_json());
    }
}

/// The count of a line `lagged`.
fn missed(event: &Value) -> Option<u64> {
    event["missed"].as_u64().filter(|_| event["event"] == "lagged")
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn events(backlog: &Backlog) -> Vec<Value> {
        backlog.0.borrow().entries.iter().map(|entry| entry.event.clone()).collect()
    }

    #[test]
    fn only_shown_events_are_removed_though_others_come_and_go() {
        let backlog = Backlog::default();
        (1..=3).for_each(|number| backlog.add(json!(number)));
        let shown = backlog.show(&mut List::new(2));
        backlog.withdraw(|event| *event == 1);
        backlog.add(json!(4));
        shown.remove();
        assert_eq!(events(&backlog), [3, 4]);
    }

    #[test]
    fn events_above_the_limit_are_counted_in_one_line() {
        let backlog = Backlog::default();
        (0..MAX_EVENTS + 3).for_each(|number| backlog.add(json!(number)));
        assert_eq!(events(&backlog)[MAX_EVENTS..], [json!({ "event": "lagged", "missed": 3 })]);
    }
}
