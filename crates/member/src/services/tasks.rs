//! The rules between the tasks, the disk and the committee.

use std::time::Duration;

use gossip_core::{Instant, Node, Peer};
use gossip_tasks::{Extras, News, TaskId};

use super::Services;
use crate::output::Output;
#[cfg(feature = "committee")]
use crate::permits::Cx;

/// Time after the start of a member in which other members give it its tasks back.
const RETURN_TIME: Duration = Duration::from_secs(6);

impl<P: Peer> Services<P> {
    /// Whether a task can be submitted now without the risk of a duplicate. A member that has just started may not have
    /// its earlier tasks back yet. So a task with an idempotency key waits until the member knows one with that key, or
    /// is six seconds old.
    pub fn may_submit(&self, now: Instant, extras: &Extras) -> bool {
        now >= self.started + RETURN_TIME
            || self.tasks.duplicate_of(extras).is_some()
            || extras.without_idempotency_key() == *extras
    }

    /// Cancels a task, wherever it is. [`Output::Cancelled`] follows, once for all calls that overlap.
    pub fn cancel_task(&mut self, node: &mut Node<P>, now: Instant, id: TaskId) {
        self.cancels.begin(&mut self.tasks, node, now, id);
    }

    /// Whether no change of the tasks is on its way to the disk.
    pub(super) fn are_tasks_saved(&self) -> bool {
        self.disk.as_ref().is_none_or(|disk| !disk.tasks.is_writing())
    }

    /// Handles one piece of news of the tasks, whose changes must be saved. Returns whether there was any.
    pub(super) fn take_task_news(&mut self, node: &mut Node<P>, now: Instant) -> bool {
        if let Some(news) = self.tasks.poll_news() {
            self.handle_task_news(node, now, news);
            return true;
        }
        let refusal = self.disk.as_ref().and_then(|disk| disk.tasks.refusal());
        let Some((id, result)) = self.cancels.poll(refusal.map(|refusal| refusal.reason.as_str())) else {
            return false;
        };
        self.outputs.push_back(Output::Cancelled { id, result });
        true
    }

    #[cfg_attr(not(feature = "committee"), allow(unused_variables))]
    pub(super) fn handle_task_news(&mut self, node: &mut Node<P>, now: Instant, news: News) {
        if let News::Ended(id) | News::Fetched(id) = news {
            self.cancels.check(&self.tasks, id);
        }
        match (news, self.disk.as_ref().and_then(|disk| disk.tasks.refusal())) {
            #[cfg(feature = "committee")]
            (News::MayStart { id, start }, _) => {
                let cx = &mut Cx { node, now, tasks: &mut self.tasks, committee: &mut self.committee };
                self.permits.obtain(cx, id, start);
            }
            (News::Kept(id), Some(refusal)) => {
                self.outputs.push_back(Output::TaskNotSaved { id, reason: refusal.reason.clone() });
            }
            (news, _) => self.outputs.push_back(Output::Task(news)),
        }
    }
}
