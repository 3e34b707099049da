//! Drains and hands off a member's tasks during a graceful shutdown.

use std::time::Duration;

use gossip_core::{Instant, Node, Peer};
use gossip_tasks::Tasks;

use crate::output::Output;

/// Maximum time to report unfinished tasks to other members.
const REPORT_TIMEOUT: Duration = Duration::from_secs(1);

/// The current stage of the handoff, with its deadline.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) enum TaskHandoff {
    #[default]
    NotStarted,
    Draining(Instant),
    Reporting(Instant),
    /// Everything has been handed off, but other members may still send more.
    Settled,
    /// The member has stopped waiting.
    TimedOut,
    /// The member no longer accepts task messages. Holds the number of tasks that were not handed off.
    Closed(usize),
}

impl TaskHandoff {
    pub(crate) fn begin<P: Peer>(tasks: &mut Tasks, node: &mut Node<P>, now: Instant, drain_time: Duration) -> Self {
        tasks.leave(node, now);
        Self::Draining(now + drain_time)
    }

    pub(crate) fn poll_timeout(self) -> Option<Instant> {
        match self {
            Self::NotStarted | Self::Settled | Self::TimedOut | Self::Closed(_) => None,
            Self::Draining(end) | Self::Reporting(end) => Some(end),
        }
    }

    /// Returns whether shutdown should wait for the tasks.
    pub(crate) fn is_busy(self, tasks: &Tasks) -> bool {
        self.poll_timeout().is_some() || matches!(self, Self::Settled) && !tasks.is_settled()
    }

    /// Whether the current stage can end before its deadline.
    pub(crate) fn is_done(self, tasks: &Tasks) -> bool {
        self.poll_timeout().is_some() && tasks.is_settled()
    }

    /// Advances to the next stage if this one is complete or has timed out.
    pub(crate) fn poll<P: Peer>(&mut self, tasks: &mut Tasks, node: &mut Node<P>, now: Instant) -> Option<Output<P>> {
        if self.poll_timeout()? > now && !self.is_done(tasks) {
            return None;
        }
        if let Self::Reporting(_) = self {
            *self = if tasks.is_settled() { Self::Settled } else { Self::TimedOut };
            return None;
        }
        // If the advertisement cannot be withdrawn, it disappears when the node leaves.
        _ = tasks.stop_all_work(node, now);
        *self = Self::Reporting(now + REPORT_TIMEOUT);
        Some(Output::WorkStopped)
    }
}
