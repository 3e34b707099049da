//! Integrates the task queue with the member's lifecycle, its disk and the committee's start permits.

use std::time::Duration;

#[cfg(feature = "access")]
use gossip_core::internal::NodeAccessExt as _;
use gossip_core::internal::NodeDirectExt as _;
use gossip_core::reserved::port;
use gossip_core::{Instant, Node, Peer, Status};
use gossip_tasks::{Extras, News, TaskId, Tasks};

use super::Services;
use crate::health::{self, Problem};
use crate::lifecycle::{Awaited, Component, UnfinishedWork};
use crate::output::Output;
#[cfg(feature = "committee")]
use crate::permits::Cx;
use crate::placement::Placement;
use crate::task_handoff::TaskHandoff;

/// Time after startup within which other members return this member's tasks to it.
const TASK_RECOVERY_TIME: Duration = Duration::from_secs(6);

impl<P: Peer> Services<P> {
    /// Returns whether a task can be submitted now without risking a duplicate.
    ///
    /// A member that has just started may not have recovered its earlier tasks yet. A task with an idempotency key
    /// therefore waits until the member knows a task with that key, or has run for six seconds. It does not wait on a
    /// standalone member that knows no others and cannot be discovered.
    pub fn may_submit(&self, now: Instant, extras: &Extras) -> bool {
        now >= self.started + TASK_RECOVERY_TIME
            || self.is_unknown
                && self.contacts.names().next().is_none()
                && self.knows_cluster()
                && self.tasks.is_alone()
            || self.tasks.duplicate_of(extras).is_some()
            || extras.without_idempotency_key() == *extras
    }

    /// Cancels a task, wherever it is. [`Output::Cancelled`] follows, once for all concurrent calls.
    pub fn cancel_task(&mut self, node: &mut Node<P>, now: Instant, id: TaskId) {
        self.cancellations.begin(&mut self.tasks, node, now, id);
    }

    /// Cancels the tasks of members that were expelled, except those submitted after a readmission.
    #[cfg(feature = "access")]
    pub(super) fn cancel_tasks_of_expelled(&mut self, node: &mut Node<P>, now: Instant) {
        let newly_expelled = node.take_newly_expelled();
        let is_expelled = |id: &TaskId| {
            newly_expelled.contains(&id.origin.id)
                || node.expelled().iter().any(|it| it.id == id.origin.id && id.origin <= *it)
        };
        let open = self.tasks.iter().filter(|(_, record)| !record.has_ended()).map(|(id, _)| id);
        let ids: Vec<TaskId> = open.filter(is_expelled).collect();
        self.cancellations.enforce(&mut self.tasks, node, now, &ids);
    }

    /// Notifies the task layer of whether the member knows its cluster.
    pub(super) fn advance_tasks(&mut self, node: &mut Node<P>, now: Instant) {
        match (self.knows_cluster(), self.tasks.is_joining()) {
            (false, false) => self.tasks.begin_joining(now),
            (true, true) => self.tasks.end_joining(node, now),
            _ => {}
        }
    }

    /// Ends the handoff. From now on, the members that took over the tasks are responsible for them.
    pub(super) fn close_tasks(&mut self, node: &mut Node<P>) {
        node.close_port(port::TASKS);
        self.task_handoff = TaskHandoff::Closed(self.count_owed_tasks(node));
    }

    fn count_owed_tasks(&self, node: &Node<P>) -> usize {
        let mut owed = self.tasks.owed();
        // A single-member cluster is not expected to hand anything off, but without a disk it still loses its
        // unfinished tasks.
        if node.members().since_start().len() == 1 && self.knows_cluster() {
            owed.retain(|id| self.disk.is_none() && self.tasks.get(*id).is_some_and(|record| !record.has_ended()));
        } else if self.knows_cluster() && is_diskless_cluster_stopping(node, &self.tasks) {
            // No member will be left to serve a result, or to run its task again from a stale replica.
            let has_ended = |id| self.tasks.is_archived(id) || self.tasks.get(id).is_some_and(|it| it.has_ended());
            owed.retain(|id| !has_ended(*id));
        }
        owed.len()
    }

    pub(super) fn drain_tasks(&mut self, node: &mut Node<P>, now: Instant) {
        self.reputation.write(&mut self.tasks, node, now);
        self.task_handoff = TaskHandoff::begin(&mut self.tasks, node, now, self.drain_time);
    }

    pub(super) fn poll_task_handoff(&mut self, node: &mut Node<P>, now: Instant) -> Option<Output<P>> {
        self.task_handoff.poll(&mut self.tasks, node, now)
    }

    pub(super) fn has_task_handoff_output(&self) -> bool {
        self.task_handoff.is_done(&self.tasks)
    }

    /// Returns whether no task change is being written to disk.
    pub(super) fn are_tasks_saved(&self) -> bool {
        self.disk.as_ref().is_none_or(|disk| !disk.tasks.is_writing())
    }

    /// Releases the claims that have waited for the disk.
    pub(super) fn report_saved_tasks(&mut self, node: &mut Node<P>, now: Instant) {
        if let Some(disk) = self.disk.as_ref().filter(|disk| !disk.tasks.is_writing()) {
            self.tasks.handle_saved(node, now, disk.tasks.failure().is_none());
        }
    }

    /// Handles one task event, whose changes must already be persisted. Returns whether there was one.
    pub(super) fn take_task_news(&mut self, node: &mut Node<P>, now: Instant) -> bool {
        if let Some(news) = self.tasks.poll_news() {
            self.handle_task_news(node, now, news);
            return true;
        }
        let failure = self.disk.as_ref().and_then(|disk| disk.tasks.failure());
        let Some((id, result)) = self.cancellations.poll(failure.map(|failure| failure.reason.as_str())) else {
            return false;
        };
        self.outputs.push_back(Output::Cancelled { id, result });
        true
    }

    #[cfg_attr(not(feature = "committee"), allow(unused_variables))]
    pub(super) fn handle_task_news(&mut self, node: &mut Node<P>, now: Instant, news: News) {
        if let News::Ended(id) | News::Fetched(id) = news {
            self.cancellations.check(&self.tasks, id);
        }
        match (news, self.disk.as_ref().and_then(|disk| disk.tasks.failure())) {
            #[cfg(feature = "committee")]
            (News::MayStart { id, start }, _) => {
                let cx = &mut Cx { node, now, tasks: &mut self.tasks, committee: &mut self.committee };
                self.permits.acquire(cx, id, start);
            }
            // The run was stopped while this event waited for the disk.
            (News::Run { id, .. }, _) if !self.tasks.is_running(id) => {}
            (News::Kept(id), Some(failure)) => {
                self.outputs.push_back(Output::TaskNotSaved { id, reason: failure.reason.clone() });
            }
            (news, _) => self.outputs.push_back(Output::Task(news)),
        }
    }
}

/// Whether all other members have left or are leaving, and none of them has a data directory.
fn is_diskless_cluster_stopping<P: Peer>(node: &Node<P>, tasks: &Tasks) -> bool {
    let me = node.identity().id;
    node.members().iter().filter(|member| member.id != me).all(|member| {
        let placement = Placement::of(&member);
        let is_leaving = member.status == Status::Left || placement.is_draining || tasks.is_draining(member.id);
        placement.has_disk == Some(false) && is_leaving
    })
}

pub(super) struct TaskComponent<'a, P: Peer>(pub(super) &'a Services<P>);

impl<P: Peer> Component<P> for TaskComponent<'_, P> {
    fn awaited(&self, _: &Node<P>) -> Option<Awaited> {
        None
    }

    fn is_busy(&self, _: &Node<P>) -> bool {
        self.0.task_handoff.is_busy(&self.0.tasks)
    }

    fn owed(&self, node: &Node<P>) -> Vec<UnfinishedWork> {
        let tasks =
            if let TaskHandoff::Closed(tasks) = self.0.task_handoff { tasks } else { self.0.count_owed_tasks(node) };
        if tasks == 0 { Vec::new() } else { vec![UnfinishedWork::Tasks(tasks)] }
    }

    fn problems(&self, node: &Node<P>, now: Instant) -> Vec<Problem> {
        let tasks = &self.0.tasks;
        let describe = |trouble| health::tasks(node, &trouble);
        let troubles = tasks.troubles(node, now).into_iter().chain(tasks.lack_of_workers(now));
        let held = tasks.held_tasks(now).map(|trouble| health::held_tasks(node, &trouble, &tasks.awaited_approvers()));
        let workers = health::workers::problems(node, tasks, now).chain(health::outdated(node, tasks));
        troubles.map(describe).chain(workers).chain(held).chain(tasks.dropped_results(now).map(describe)).collect()
    }
}
