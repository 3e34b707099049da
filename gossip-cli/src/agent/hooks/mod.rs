//! Handlers: commands that the agent runs when something happens, with the event as JSON on standard input.
//!
//! The agent never waits for a handler. At most [`Limits::at_once`] run at a time, and further events wait in the
//! [`Queue`]. Beyond its limits, events are dropped, which the `lagged` handlers and `gossip status` report. A handler
//! that takes longer than [`Limits::time`] is stopped with all that it started.

mod counts;
mod job;
mod question;
mod queue;
mod rule;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use crate::{supervisor, task};
use gossip_api::current::EventKind;
use gossip_mesh::Mesh;
use gossip_mesh::internal::MeshExt as _;
use tokio::sync::watch;
use tokio::task::{Id, JoinError, JoinHandle, JoinSet};

pub(super) use counts::{Counts, Outcome};
pub(super) use job::{Context, Job};
pub(super) use question::QueryRule;
use queue::{Queue, Run, Turn};
pub(super) use rule::Rule;

use super::feed::{Item, Subscription};
use super::line::{Line, message_line};

/// Time that handlers have to end when the agent stops, including the handler of the event `left`.
pub(super) const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(5);
/// The part of that time which the backlog may use up if there are `left` or `lagged` handlers.
const BACKLOG_TIMEOUT: Duration = Duration::from_secs(3);

/// Limits of the handlers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Limits {
    /// Maximum number of handlers that run at once.
    pub(super) at_once: usize,
    /// Maximum number of events that wait for a handler.
    pub(super) waiting: usize,
    /// Maximum duration of one run.
    pub(super) time: Duration,
    /// Time from SIGTERM to SIGKILL.
    pub(super) grace: Duration,
}

impl Default for Limits {
    fn default() -> Self {
        Self { at_once: 4, waiting: 65_536, time: Duration::from_secs(30), grace: supervisor::GRACE }
    }
}

/// The handlers of events and queries, and their limits.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Hooks {
    pub(super) rules: Vec<Rule>,
    /// Handlers that answer queries, one for each name.
    pub(super) queries: Vec<QueryRule>,
    pub(super) limits: Limits,
}

impl Hooks {
    /// Whether any handler wants events that the agent receives only if it follows the committee.
    pub(super) fn need_committee(&self) -> bool {
        let kinds = EventKind::ALL.iter().filter(|kind| kind.is_of_committee());
        kinds.into_iter().any(|kind| self.want(*kind))
    }

    /// Whether a handler runs on this kind of event.
    pub(super) fn want(&self, kind: EventKind) -> bool {
        self.rules.iter().any(|rule| rule.wants(kind))
    }
}

/// Starts the task that runs handlers. It ends soon after the node.
pub(super) fn spawn(
    source: Subscription,
    hooks: watch::Receiver<Hooks>,
    context: Context,
    counts: Arc<Counts>,
    mesh: Mesh,
) -> JoinHandle<()> {
    let task = Task {
        source,
        hooks,
        context: Arc::new(context),
        counts,
        mesh,
        queue: Queue::default(),
        running: JoinSet::new(),
        turns: HashMap::new(),
        dropped: 0,
    };
    task::spawn(task.run())
}

struct Task {
    source: Subscription,
    hooks: watch::Receiver<Hooks>,
    context: Arc<Context>,
    counts: Arc<Counts>,
    mesh: Mesh,
    queue: Queue,
    running: JoinSet<Outcome>,
    /// The turn of each running handler, which must be returned even if its task panics.
    turns: HashMap<Id, Turn>,
    /// Number of events dropped since handlers last caught up.
    dropped: u64,
}

impl Task {
    async fn run(mut self) {
        loop {
            let hooks = self.hooks.borrow_and_update().clone();
            let is_wanted = |kind| hooks.want(kind) || kind == EventKind::Lagged && !hooks.rules.is_empty();
            tokio::select! {
                // The events after a reload must meet the new handlers.
                biased;
                // This fails when the agent stops. The loop then ends with the node.
                Ok(()) = self.hooks.changed() => {}
                Some(ended) = self.running.join_next_with_id() => self.ended(ended),
                item = self.source.next(is_wanted) => match item {
                    Some(Item::Line(line)) => self.take(&line, &hooks),
                    Some(Item::Messages { from, messages }) => {
                        messages.iter().for_each(|message| self.take(&message_line(from.clone(), message), &hooks));
                    }
                    None => break,
                },
            }
            self.start(&hooks);
            tokio::task::coop::consume_budget().await;
        }
        self.shut_down().await;
    }

    async fn shut_down(mut self) {
        let hooks = self.hooks.borrow().clone();
        let mut skipped = 0;
        if tokio::time::timeout(BACKLOG_TIMEOUT, self.drain(&hooks)).await.is_err()
            && (hooks.want(EventKind::Left) || hooks.want(EventKind::Lagged))
        {
            skipped = self.queue.drop_backlog();
            // The empty queue must not be logged as having caught up.
            self.dropped = 0;
        }
        _ = tokio::time::timeout(SHUTDOWN_TIMEOUT.saturating_sub(BACKLOG_TIMEOUT), self.drain(&hooks)).await;

        let unfinished = skipped + (self.queue.waiting() + self.running.len()) as u64;
        if unfinished > 0 {
            tracing::warn!("{unfinished} handlers were stopped or skipped because the agent is shutting down");
        }
    }

    /// Runs handlers until none is left. Cancel safe.
    async fn drain(&mut self, hooks: &Hooks) {
        self.start(hooks);
        while let Some(ended) = self.running.join_next_with_id().await {
            self.ended(ended);
            self.start(hooks);
        }
    }

    fn take(&mut self, line: &Line, hooks: &Hooks) {
        let dropped = if line.kind == EventKind::Lagged {
            let missed = line.body["missed"].as_u64().unwrap_or(1);
            self.queue.record_loss(missed);
            missed
        } else {
            self.queue.push(line, hooks);
            // Events that can run immediately must not count towards the limit.
            self.start(hooks);
            self.queue.trim(&hooks.limits)
        };
        if dropped > 0 {
            self.report_drops(dropped);
        }
    }

    fn report_drops(&mut self, count: u64) {
        if self.dropped == 0 {
            let waiting = self.queue.waiting();
            tracing::warn!("handlers are too slow: {waiting} events are queued, and the oldest are being dropped");
        }
        self.dropped += count;
        self.counts.add_dropped(count);
        self.mesh.report_dropped_events(count);
    }

    fn start(&mut self, hooks: &Hooks) {
        let Limits { time, grace, .. } = hooks.limits;
        while let Some(Run { command, kind, input, turn }) = self.queue.poll_run(hooks) {
            let job = Job { command, kind: kind.name(), input, context: Arc::clone(&self.context) };
            let handle = self.running.spawn(async move { job.run(time, grace, None).await.0 });
            self.turns.insert(handle.id(), turn);
        }
        if self.dropped > 0 && self.queue.waiting() == 0 {
            tracing::warn!("handlers have caught up; {} events were dropped", std::mem::take(&mut self.dropped));
        }
        self.counts.set_load(self.running.len(), self.queue.waiting());
    }

    fn ended(&mut self, ended: Result<(Id, Outcome), JoinError>) {
        let id = match ended {
            Ok((id, outcome)) => {
                self.counts.end(outcome);
                id
            }
            Err(error) => {
                tracing::error!("a handler task failed: {error}");
                error.id()
            }
        };
        if let Some(turn) = self.turns.remove(&id) {
            self.queue.finish(&turn);
        }
    }
}
