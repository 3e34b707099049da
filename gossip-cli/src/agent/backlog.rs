//! Sorts messages for a reader that wants the history. Just after this member has joined, the others' history arrives
//! in any order. Until it is complete, messages wait here. Then they are reported with the oldest first.

use std::time::Duration;

use tokio::time::Instant;

use super::line::Line;

/// The history counts as complete once no old message has come for this time.
const QUIET: Duration = Duration::from_secs(2);
/// Maximum time after joining for which messages are kept back.
const LONGEST: Duration = Duration::from_secs(10);

/// Waiting messages, each with the time at which it was sent.
#[derive(Debug, Default)]
pub(super) struct Backlog {
    waiting: Vec<(gossip_core::Instant, Line)>,
    due: Option<Instant>,
}

impl Backlog {
    /// Keeps a message while the history is incomplete, and returns whether it did. `since` is the time since joining.
    pub(super) fn take(&mut self, sent: gossip_core::Instant, line: &Line, since: Option<Duration>, old: bool) -> bool {
        let Some(since) = since.filter(|since| *since < LONGEST) else { return false };
        if self.due.is_none() && since >= QUIET && !old {
            return false;
        }
        let now = Instant::now();
        let end = now + (LONGEST - since);
        if old || self.due.is_none() {
            self.due = Some(end.min(now + QUIET));
        }
        self.waiting.push((sent, line.clone()));
        true
    }

    /// The time at which the waiting messages are to be reported.
    pub(super) fn due(&self) -> Option<Instant> {
        self.due
    }

    /// Removes and returns all waiting messages, the oldest first.
    pub(super) fn take_all(&mut self) -> Vec<Line> {
        self.due = None;
        self.waiting.sort_by_key(|(sent, _)| *sent);
        self.waiting.drain(..).map(|(_, line)| line).collect()
    }
}

#[cfg(test)]
mod tests {
    use gossip_api::EventKind;
    use serde_json::json;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn messages_wait_for_older_ones_after_joining_and_not_for_ever() {
        let mut backlog = Backlog::default();
        let line = |number: u64| Line { kind: EventKind::Message, body: json!(number) };
        let mut take = |number: u64, since: u64, old: bool| {
            let sent = gossip_core::Instant::from_micros(number);
            backlog.take(sent, &line(number), Some(Duration::from_secs(since)), old)
        };
        assert!(take(3, 0, false) && take(1, 1, true) && take(2, 1, true) && take(4, 3, false));
        assert!(!take(9, 10, true));
        assert_eq!(backlog.due(), Some(Instant::now() + QUIET));
        let told: Vec<_> = backlog.take_all().into_iter().map(|line| line.body).collect();
        assert_eq!(told, [json!(1), json!(2), json!(3), json!(4)]);
        assert!(!backlog.take(gossip_core::Instant::ZERO, &line(5), Some(QUIET), false));
        assert!(!backlog.take(gossip_core::Instant::ZERO, &line(5), None, true), "alone there is no history to come");
    }
}
