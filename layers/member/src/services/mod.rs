//! [`Services`]: combines everything above the node (tasks, the committee, queries and persistence) into a single
//! layer.

#[cfg(feature = "committee")]
mod committee;
mod health;
mod inbox;
mod lifecycle;
#[cfg(feature = "committee")]
mod locks;
#[cfg(feature = "tasks")]
mod tasks;

use std::collections::VecDeque;
use std::time::Duration;

#[cfg(feature = "committee")]
use gossip_committee::registry::Client;
use gossip_core::lifecycle::{Contacts, Readiness};
use gossip_core::reserved::port;
use gossip_core::{Event, Instant, Layer, Node, Peer};
#[cfg(feature = "tasks")]
use gossip_tasks::Tasks;

#[cfg(feature = "tasks")]
use crate::cancellations::Cancellations;
#[cfg(feature = "committee")]
use crate::disk::Write;
use crate::disk::{Disk, DiskStats, File};
use crate::health::EventProblems;
use crate::inbox::Inbox;
use crate::lifecycle::UnsavedWrites;
use crate::output::Output;
#[cfg(all(feature = "tasks", feature = "committee"))]
use crate::permits::{Cx, Permits};
use crate::placement::Placement;
use crate::query::Queries;
use crate::reach::Reach;
#[cfg(feature = "tasks")]
use crate::reputation::Reputation;
#[cfg(feature = "committee")]
use crate::seats::Seats;
#[cfg(feature = "tasks")]
use crate::task_handoff::TaskHandoff;
use lifecycle::Step;
#[cfg(feature = "committee")]
pub use locks::TIME_TO_STOP;

/// A member's components above the node, and the logic that connects them.
///
/// [`Member::open`](crate::Member::open) creates it as a single [`Layer`]. Whenever it [has output](Layer::has_news),
/// call [`Services::poll`] until it returns `None`.
#[derive(Debug)]
pub struct Services<P: Peer> {
    started: Instant,
    step: Step,
    drain_time: Duration,
    /// Whether the member started without a cluster, at an address that no other member knows.
    #[cfg_attr(not(feature = "tasks"), allow(dead_code))]
    pub(crate) is_unknown: bool,
    /// When to poll the components again for a lifecycle transition.
    check_at: Option<Instant>,
    placement: Placement,
    readiness: Readiness<P>,
    contacts: Contacts<P>,
    inbox: Option<Inbox>,
    queries: Queries,
    reach: Reach,
    #[cfg(feature = "committee")]
    committee: Client,
    #[cfg(feature = "committee")]
    seats: Seats,
    #[cfg(feature = "tasks")]
    tasks: Tasks,
    #[cfg(all(feature = "tasks", feature = "committee"))]
    permits: Permits,
    #[cfg(feature = "tasks")]
    cancellations: Cancellations,
    #[cfg(feature = "tasks")]
    task_handoff: TaskHandoff,
    #[cfg(feature = "tasks")]
    reputation: Reputation,
    disk: Option<Disk>,
    /// The number of the committee's write in flight.
    #[cfg(feature = "committee")]
    pending_log_write: Option<u64>,
    event_problems: EventProblems<P>,
    unsaved: UnsavedWrites,
    outputs: VecDeque<Output<P>>,
}

impl<P: Peer> Services<P> {
    #[allow(clippy::too_many_arguments, reason = "one for each part")]
    pub(crate) fn new(
        now: Instant,
        placement: Placement,
        readiness: Readiness<P>,
        contacts: Contacts<P>,
        inbox: Option<Inbox>,
        #[cfg(feature = "committee")] committee: Client,
        #[cfg(feature = "committee")] seats: Seats,
        #[cfg(feature = "tasks")] tasks: Tasks,
        #[cfg(all(feature = "tasks", feature = "committee"))] permits: Permits,
        #[cfg(feature = "tasks")] reputation: Reputation,
        disk: Option<Disk>,
        seed: u64,
    ) -> Self {
        Self {
            started: now,
            step: Step::Joining,
            drain_time: lifecycle::DRAIN_TIME,
            is_unknown: false,
            check_at: None,
            placement,
            readiness,
            contacts,
            inbox,
            queries: Queries::new(seed),
            reach: Reach::new(seed),
            #[cfg(feature = "committee")]
            committee,
            #[cfg(feature = "committee")]
            seats,
            #[cfg(feature = "tasks")]
            tasks,
            #[cfg(all(feature = "tasks", feature = "committee"))]
            permits,
            #[cfg(feature = "tasks")]
            cancellations: Cancellations::default(),
            #[cfg(feature = "tasks")]
            task_handoff: TaskHandoff::default(),
            #[cfg(feature = "tasks")]
            reputation,
            disk,
            #[cfg(feature = "committee")]
            pending_log_write: None,
            event_problems: EventProblems::default(),
            unsaved: UnsavedWrites::default(),
            outputs: VecDeque::new(),
        }
    }

    /// Returns the query service. Its events are delivered by [`Self::poll`].
    pub fn queries(&mut self) -> &mut Queries {
        &mut self.queries
    }

    /// Returns the reachability test service. Its results are delivered by [`Self::poll`].
    pub fn reach(&mut self) -> &mut Reach {
        &mut self.reach
    }

    /// Returns the committee client. Its events and writes are delivered by [`Self::poll`].
    #[cfg(feature = "committee")]
    pub fn committee(&mut self) -> &mut Client {
        &mut self.committee
    }

    /// Returns the task service. Its events and writes are delivered by [`Self::poll`], and permits are obtained
    /// automatically.
    #[cfg(feature = "tasks")]
    pub fn tasks(&mut self) -> &mut Tasks {
        &mut self.tasks
    }

    /// Replaces the contacts.
    pub fn set_contacts(&mut self, now: Instant, names: Vec<String>) {
        self.contacts.set(now, names);
        self.check_at = Some(now);
    }

    /// Handles the outcome of an [`Output::Lookup`].
    pub fn handle_resolved(&mut self, node: &mut Node<P>, now: Instant, name: &str, found: Result<Vec<P>, String>) {
        self.contacts.handle_resolved(node, now, name, found);
        self.advance(node, now);
    }

    /// Returns why key writes cannot currently be persisted. The application must not write keys while this is `Some`.
    pub fn disk_refusal(&self) -> Option<&str> {
        Some(&self.disk.as_ref()?.key_failure()?.reason)
    }

    /// Reports whether the disk has free space. A driver that can check this should call it before
    /// [`Self::disk_refusal`], so that a write is rejected as a whole before the disk is actually full.
    pub fn handle_room(&mut self, now: Instant, room: Result<(), String>) {
        if let Some(disk) = &mut self.disk {
            disk.handle_free_space(now, room);
        }
    }

    /// Requests that all key writes so far be persisted immediately, rather than within a second. Returns the ticket
    /// that [`Output::Saved`] refers to, or `None` if the member has no disk.
    pub fn save(&mut self) -> Option<u64> {
        Some(self.disk.as_mut()?.keys.save())
    }

    /// Returns the disk statistics, if the member has a disk.
    pub fn disk_stats(&self) -> Option<DiskStats> {
        Some(self.disk.as_ref()?.keys.stats())
    }

    /// Handles the result of an [`Output::Write`]. On success it holds the number of the last batch for a journal, the
    /// length for the node's snapshot, or 0 for any other file.
    pub fn handle_written(&mut self, node: &mut Node<P>, now: Instant, file: File, result: Result<u64, String>) {
        let Some(disk) = &mut self.disk else { return };
        match file {
            File::Keys => {
                let through = disk.keys.handle_appended(now, &result);
                self.outputs.push_back(Output::Saved { through, result: result.map(drop) });
            }
            File::Node => disk.keys.handle_snapshot(now, &result),
            #[cfg(feature = "tasks")]
            File::Tasks => {
                let held = disk.tasks.handle_appended(now, &result);
                held.into_iter().for_each(|news| self.handle_task_news(node, now, news));
                self.report_saved_tasks(node, now);
            }
            #[cfg(feature = "tasks")]
            File::TaskSnapshot => disk.tasks.handle_snapshot(now, &result),
            #[cfg(feature = "committee")]
            File::Committee => match self.pending_log_write.take() {
                Some(number) if result.is_ok() => self.committee.written(node, now, number),
                Some(number) => self.committee.write_failed(now, number),
                None => {}
            },
            #[cfg(not(all(feature = "tasks", feature = "committee")))]
            _ => _ = node,
        }
    }

    /// Requests the final writes after the node has left. The member can exit once [`Self::poll`] returns `None` and no
    /// write is in flight.
    pub fn close(&mut self) {
        self.step = Step::Stopped;
        if let Some(disk) = &mut self.disk {
            disk.close();
            self.inbox.iter_mut().for_each(Inbox::freeze);
        }
    }

    /// Returns the next I/O request or event.
    #[cfg_attr(not(any(feature = "tasks", feature = "committee")), allow(clippy::never_loop))]
    pub fn poll(&mut self, node: &mut Node<P>, now: Instant) -> Option<Output<P>> {
        #[cfg(feature = "tasks")]
        self.reputation.plan(&self.tasks, node, now);
        loop {
            if let Some(output) = self.outputs.pop_front() {
                return Some(output);
            }
            #[cfg(feature = "committee")]
            if let Some(news) = self.committee.poll_news() {
                self.handle_committee_news(node, now, news);
                continue;
            } else if let Some(write) = self.committee.take_write() {
                if self.disk.is_some() {
                    self.pending_log_write = Some(write.number);
                    return Some(Output::Write(Write::Committee { bytes: write.bytes, replace: write.replace }));
                }
                self.committee.written(node, now, write.number);
                continue;
            }
            if let Some(write) = self.disk.as_mut().and_then(|disk| disk.keys.poll_write(node, now)) {
                return Some(Output::Write(write));
            }
            #[cfg(feature = "tasks")]
            if self.tasks.has_archive_job()
                && let Some(job) = self.tasks.poll_archive_job(now, node.wall_clock(now))
            {
                return Some(Output::Archive(job));
            }
            #[cfg(feature = "tasks")]
            if let Some(write) =
                self.disk.as_mut().and_then(|disk| disk.tasks.poll_write(&mut self.tasks, now, node.wall_clock(now)))
            {
                return Some(Output::Write(write));
            } else if self.are_tasks_saved() && self.take_task_news(node, now) {
                continue;
            }
            let output = (self.poll_inbox(node, now))
                .or_else(|| self.contacts.poll_lookup().map(Output::Lookup))
                .or_else(|| self.queries.poll_news().map(Output::Query))
                .or_else(|| self.reach.poll_connection_test().map(Output::TestConnection))
                .or_else(|| self.reach.poll_news().map(|(round, findings)| Output::Reach(round, findings)));
            #[cfg(feature = "tasks")]
            let output = output.or_else(|| self.poll_task_handoff(node, now));
            return output;
        }
    }

    /// Runs the disk's timers. A hung write is treated as failed, so that nothing waits for it.
    fn handle_disk_timeout(&mut self, node: &mut Node<P>, now: Instant) {
        let Some(disk) = &mut self.disk else { return };
        disk.handle_timeout(node, now);
        if let Some((through, reason)) = disk.keys.fail_timed_out_tickets() {
            self.outputs.push_back(Output::Saved { through, result: Err(reason) });
        }
        #[cfg(feature = "tasks")]
        for news in disk.tasks.release_if_hung() {
            self.handle_task_news(node, now, news);
        }
        #[cfg(feature = "tasks")]
        self.report_saved_tasks(node, now);
    }

    fn layers(&mut self) -> impl Iterator<Item = &mut dyn Layer<P>> {
        let layers = [
            #[cfg(feature = "committee")]
            (&mut self.committee as &mut dyn Layer<P>),
            #[cfg(feature = "tasks")]
            (&mut self.tasks as &mut dyn Layer<P>),
            &mut self.queries as &mut dyn Layer<P>,
            &mut self.reach,
        ];
        layers.into_iter()
    }
}

impl<P: Peer> Layer<P> for Services<P> {
    fn port(&self) -> u8 {
        port::QUERIES
    }

    fn uses_port(&self, port: u8) -> bool {
        [
            port::QUERIES,
            port::REACHABILITY,
            #[cfg(feature = "tasks")]
            port::TASKS,
            #[cfg(feature = "committee")]
            port::COMMITTEE,
        ]
        .contains(&port)
    }

    fn handle_event(&mut self, node: &mut Node<P>, now: Instant, event: &Event<P>) -> bool {
        if self.inbox.as_mut().is_some_and(|inbox| inbox.handle_event(node.identity().id, event)) {
            return true;
        }
        self.contacts.handle_event(node, now, event);
        self.readiness.handle_event(node, now, event);
        if matches!(event, Event::Join { .. }) && self.readiness.is_ready() {
            // The caller of a join must not find the keys complete if this member was standalone until now.
            self.advance(node, now);
        }
        self.unsaved.handle_event(node, event);
        self.event_problems.handle_event(node, now, event);
        #[cfg(feature = "tasks")]
        if self.reputation.handle_event(&mut self.tasks, node, now, event) {
            return true;
        }
        #[cfg(feature = "access")]
        if let Event::Access | Event::Lagged(_) = event {
            self.follow_suspension(node, now);
            #[cfg(feature = "tasks")]
            self.cancel_tasks_of_expelled(node, now);
        }
        let is_taken = self.layers().any(|layer| layer.handle_event(node, now, event));
        #[cfg(all(feature = "tasks", feature = "committee"))]
        self.committee.committee().proofs().iter().for_each(|proof| self.tasks.trust_mut().convict(now, proof.by));
        #[cfg(feature = "committee")]
        if let Event::Members(_) = event {
            self.advance_seats(node, now);
        }
        if let Event::Left = event {
            self.step = Step::Stopped;
        }
        is_taken
    }

    fn handle_timeout(&mut self, node: &mut Node<P>, now: Instant) {
        let due = self.layers().filter(|layer| layer.poll_timeout().is_some_and(|at| at <= now));
        due.for_each(|layer| layer.handle_timeout(node, now));
        if self.contacts.poll_timeout().is_some_and(|at| at <= now) {
            self.contacts.handle_timeout(node, now);
        }
        #[cfg(feature = "committee")]
        if self.seats.poll_timeout().is_some_and(|at| at <= now) {
            self.advance_seats(node, now);
        }
        #[cfg(all(feature = "tasks", feature = "committee"))]
        self.permits.handle_timeout(&mut Cx { node, now, tasks: &mut self.tasks, committee: &mut self.committee });
        #[cfg(feature = "tasks")]
        self.cancellations.handle_timeout(&mut self.tasks, node, now);
        #[cfg(feature = "tasks")]
        if let Some(output) = self.poll_task_handoff(node, now) {
            self.outputs.push_back(output);
        }
        #[cfg(feature = "tasks")]
        self.reputation.handle_timeout(&mut self.tasks, node, now);
        self.handle_disk_timeout(node, now);
        if self.lifecycle_timeout().is_some_and(|at| at <= now) {
            self.advance(node, now);
        }
    }

    fn poll_timeout(&self) -> Option<Instant> {
        let deadlines = [
            #[cfg(feature = "committee")]
            Layer::<P>::poll_timeout(&self.committee),
            #[cfg(feature = "tasks")]
            Layer::<P>::poll_timeout(&self.tasks),
            Layer::<P>::poll_timeout(&self.queries),
            Layer::<P>::poll_timeout(&self.reach),
            self.contacts.poll_timeout(),
            #[cfg(feature = "committee")]
            self.seats.poll_timeout(),
            self.lifecycle_timeout(),
            #[cfg(all(feature = "tasks", feature = "committee"))]
            self.permits.poll_timeout(),
            #[cfg(feature = "tasks")]
            self.cancellations.poll_timeout(),
            #[cfg(feature = "tasks")]
            self.task_handoff.poll_timeout(),
            #[cfg(feature = "tasks")]
            self.reputation.poll_timeout(),
            self.disk.as_ref().and_then(Disk::poll_timeout),
        ];
        deadlines.into_iter().flatten().min()
    }

    fn has_news(&self) -> bool {
        #[cfg(feature = "committee")]
        if Layer::<P>::has_news(&self.committee) {
            return true;
        }
        #[cfg(feature = "tasks")]
        if (self.are_tasks_saved() && (Layer::<P>::has_news(&self.tasks) || self.cancellations.has_outcome()))
            || self.tasks.has_archive_job()
            || self.has_task_handoff_output()
            || self.reputation.is_behind(&self.tasks)
        {
            return true;
        }
        !self.outputs.is_empty()
            || self.disk.as_ref().is_some_and(Disk::has_write)
            || Layer::<P>::has_news(&self.queries)
            || Layer::<P>::has_news(&self.reach)
            || self.contacts.has_lookups()
            || self.has_inbox_news()
    }
}
