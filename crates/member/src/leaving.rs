//! The hand-over of tasks before a member leaves.

use std::time::Duration;

use gossip_core::{Instant, Node, Peer};
use gossip_tasks::Tasks;

use crate::output::Output;

/// Maximum time to tell other members about the tasks that did not end.
const REPORT_TIME: Duration = Duration::from_secs(1);

/// The step of the hand-over, and its deadline.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) enum Leaving {
    #[default]
    No,
    Draining(Instant),
    Reporting(Instant),
    /// All was handed over. Other members may still send more.
    Settled,
    /// The member waits no longer.
    TimedOut,
    /// The member takes no more messages, and has not handed over this many tasks.
    Closed(usize),
}

impl Leaving {
    pub(crate) fn begin<P: Peer>(tasks: &mut Tasks, node: &mut Node<P>, now: Instant, drain_time: Duration) -> Self {
        tasks.leave(node, now);
        Self::Draining(now + drain_time)
    }

    pub(crate) fn poll_timeout(self) -> Option<Instant> {
        match self {
            Self::No | Self::Settled | Self::TimedOut | Self::Closed(_) => None,
            Self::Draining(end) | Self::Reporting(end) => Some(end),
        }
    }

    /// Whether the member should wait for its tasks.
    pub(crate) fn is_busy(self, tasks: &Tasks) -> bool {
        self.poll_timeout().is_some() || matches!(self, Self::Settled) && !tasks.is_settled()
    }

    /// Whether the step can end before its deadline.
    pub(crate) fn is_done(self, tasks: &Tasks) -> bool {
        self.poll_timeout().is_some() && tasks.is_settled()
    }

    /// Takes the next step, if this one is done or its time is over.
    pub(crate) fn poll<P: Peer>(&mut self, tasks: &mut Tasks, node: &mut Node<P>, now: Instant) -> Option<Output<P>> {
        if self.poll_timeout()? > now && !self.is_done(tasks) {
            return None;
        }
        if let Self::Reporting(_) = self {
            *self = if tasks.is_settled() { Self::Settled } else { Self::TimedOut };
            return None;
        }
        // An advert that cannot be withdrawn goes when the node leaves.
        _ = tasks.stop_all_work(node, now);
        *self = Self::Reporting(now + REPORT_TIME);
        Some(Output::WorkStopped)
    }
}
