//! Handlers: commands that the agent runs when something happens, with the event as JSON on standard input.
//!
//! The agent never waits for a handler. At most [`Limits::at_once`] run at a time, and at most [`Limits::waiting`]
//! events wait. Further events are dropped, counted and logged. A handler that takes longer than [`Limits::time`] is
//! stopped with all that it started.

mod counts;
mod job;
mod question;
mod rule;

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use crate::{supervisor, task};
use gossip_api::current::EventKind;
use tokio::sync::watch;
use tokio::task::{JoinHandle, JoinSet};

pub(super) use counts::{Counts, Outcome};
pub(super) use job::{Context, Job};
pub(super) use question::QueryRule;
pub(super) use rule::Rule;

use super::feed::{Item, Subscription};
use super::line::{Line, message_line};

/// Time that handlers have to end when the agent stops, including the handler of the event `left`.
pub(super) const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(5);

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
        Self { at_once: 4, waiting: 256, time: Duration::from_secs(30), grace: supervisor::GRACE }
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
) -> JoinHandle<()> {
    let context = Arc::new(context);
    let (waiting, running) = (VecDeque::new(), JoinSet::new());
    task::spawn(Task { source, hooks, context, counts, waiting, running, dropped: 0 }.run())
}

struct Task {
    source: Subscription,
    hooks: watch::Receiver<Hooks>,
    context: Arc<Context>,
    counts: Arc<Counts>,
    waiting: VecDeque<Job>,
    running: JoinSet<Outcome>,
    /// Number of events dropped since handlers last caught up.
    dropped: u64,
}

impl Task {
    async fn run(mut self) {
        loop {
            let hooks = self.hooks.borrow_and_update().clone();
            tokio::select! {
                // The events after a reload must meet the new handlers.
                biased;
                // This fails when the agent stops. The loop then ends with the node.
                Ok(()) = self.hooks.changed() => {}
                Some(ended) = self.running.join_next() => self.ended(ended),
                item = self.source.next(|kind| hooks.want(kind)) => match item {
                    Some(Item::Line(line)) => self.take(&line, &hooks),
                    Some(Item::Messages { from, messages }) => {
                        messages.iter().for_each(|message| self.take(&message_line(from.clone(), message), &hooks));
                    }
                    None => break,
                },
            }
            self.start(&hooks.limits);
            tokio::task::coop::consume_budget().await;
        }
        let hooks = self.hooks.borrow().clone();
        let drained = async {
            while let Some(ended) = self.running.join_next().await {
                self.ended(ended);
                self.start(&hooks.limits);
            }
        };
        if tokio::time::timeout(SHUTDOWN_TIMEOUT, drained).await.is_err() {
            let left = self.waiting.len() + self.running.len();
            tracing::warn!("{left} handlers were stopped or skipped because the agent is shutting down");
        }
    }

    fn take(&mut self, line: &Line, hooks: &Hooks) {
        for rule in hooks.rules.iter().filter(|rule| rule.wants(line.kind)) {
            if self.waiting.len() < hooks.limits.waiting {
                self.waiting.push_back(Job::new(rule, line, Arc::clone(&self.context)));
                continue;
            }
            self.counts.drop_one();
            if self.dropped == 0 {
                tracing::warn!(
                    "handlers are too slow: {} events are queued, and new events are being dropped",
                    self.waiting.len()
                );
            }
            self.dropped += 1;
        }
        // Start handlers after each event: in a large batch, events that can run at once must not fill the queue.
        self.start(&hooks.limits);
    }

    fn start(&mut self, limits: &Limits) {
        while self.running.len() < limits.at_once
            && let Some(job) = self.waiting.pop_front()
        {
            let run = job.run(limits.time, limits.grace, None);
            self.running.spawn(async { run.await.0 });
        }
        if self.dropped > 0 && self.waiting.is_empty() {
            tracing::warn!("handlers have caught up; {} events were dropped", std::mem::take(&mut self.dropped));
        }
        self.counts.set_load(self.running.len(), self.waiting.len());
    }

    fn ended(&self, ended: Result<Outcome, tokio::task::JoinError>) {
        match ended {
            Ok(outcome) => self.counts.end(outcome),
            Err(error) => tracing::error!("a handler task failed: {error}"),
        }
    }
}
