//! Flushes the task layer's queued messages to the node, and handles their delivery results.
//!
//! See [`crate::task`] for owners, keepers, copies and reports, and [`super::transfer`] for transfers.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec;
use alloc::vec::Vec;
use core::time::Duration;

use gossip_core::direct::{DirectId, Undelivered};
use gossip_core::internal::NodeDirectExt as _;
use gossip_core::{CommandError, Node, NodeId, Peer};

use crate::links::handshake::VERSION;
use crate::links::outbox::{DueReport, MAX_IN_FLIGHT_PARTIAL, ReportKey, SEND_RETRY_DELAY, Sent, large_bytes};
use crate::owner::starts::AssignFailure;
use crate::replica::copies::CopyResponse;
use crate::task::{Outcome, Record, Skill, State, TaskId};
use crate::tasks::{PORT, Tasks};
use crate::wire::Offer;
use crate::wire::{COPIES, Message, REPORTS, Report, ReportKind, Writer};

/// How long a report waits before it is sent again, after any failure other than a timeout.
const REPORT_RETRY_DELAY: Duration = Duration::from_millis(200);
/// How long copies may wait for `max_bytes_per_second`.
const COPY_QUEUE_TIME: Duration = Duration::from_millis(25);

/// Why a message did not arrive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Failure {
    /// It was never sent, usually because the receiver is no longer a member.
    Unsent,
    /// The receiver failed or left after it was sent, and may have received it.
    Gone,
    /// The receiver's inbox was full.
    Refused,
    /// No ack came in time. The receiver may have received it.
    TimedOut,
    /// The receiver had no memory for the transfer until it timed out.
    NoMemory,
    /// The receiver can never accept it: its memory limit is too low, or it does not support fragments.
    TooLarge,
}

impl From<Undelivered> for Failure {
    fn from(reason: Undelivered) -> Self {
        match reason {
            Undelivered::NoAnswer => Self::TimedOut,
            Undelivered::InboxFull => Self::Refused,
            _ => Self::Gone,
        }
    }
}

impl Tasks {
    /// Encodes a message and queues it for the next flush. `sent` determines how its ack or loss is handled.
    pub(crate) fn queue_message(&mut self, to: NodeId, message: &Message, sent: Sent) {
        self.outbox.queued_messages.push_back((to, message.encode(self.now), sent));
    }

    /// Matches waiting tasks with free slots, and sends all queued messages.
    #[inline(never)]
    pub(crate) fn flush<P: Peer>(&mut self, node: &mut Node<P>) {
        self.outbox.retry = self.outbox.retry.filter(|at| *at > self.now);
        if self.cluster.has_changed {
            self.rebalance(&BTreeSet::new());
        }

        self.announce_memory();

        // Each step can cause more work for an earlier one, so repeat until nothing is left.
        loop {
            self.request_tasks();
            self.make_offers();
            self.request_tasks();
            self.query_keepers();
            self.queue_reports();
            self.close_queues_if_drained();
            let has_freed_slots = self.advance_starts();
            self.drop_previews();
            self.send_parts();
            self.send_copies(node);
            self.send_transfers(node);
            self.choose_lanes(node);
            let failed = self.send_queued(node);
            let has_more = has_freed_slots || !failed.is_empty() || self.owner.has_planned_offers();
            if !has_more && !core::mem::take(&mut self.transfers.has_new) {
                break;
            }
            for (to, sent, failure) in failed {
                self.on_undelivered(to, sent, failure);
            }
        }

        self.free_memory();
        self.deadline = self.next_deadline();
        self.flush_at = None;
    }

    /// Hands the encoded messages to the node, until it has too many in flight. Returns those that cannot be sent.
    fn send_queued<P: Peer>(&mut self, node: &mut Node<P>) -> Vec<(NodeId, Sent, Failure)> {
        let mut failed = Vec::new();
        while let Some((to, bytes, sent)) = self.outbox.queued_messages.pop_front() {
            match node.send_to(self.now, to, PORT, &bytes) {
                Ok(id) => _ = self.outbox.sent.insert(id, sent),
                Err(CommandError::TooManyPending { .. }) => {
                    self.outbox.queued_messages.push_front((to, bytes, sent));
                    self.outbox.retry = Some(self.now + SEND_RETRY_DELAY);
                    break;
                }
                Err(CommandError::TooLarge { .. }) => failed.extend(self.start_transfer(to, &bytes, sent)),
                Err(_) => failed.push((to, sent, Failure::Unsent)),
            }
        }
        failed
    }

    /// Sends a message in fragments, after the node has refused it as too long. Returns the failure if that is not
    /// possible either.
    fn start_transfer(&mut self, to: NodeId, bytes: &[u8], sent: Sent) -> Option<(NodeId, Sent, Failure)> {
        let mut message = Message::decode(self.now, bytes);
        if message.as_mut().is_none_or(|message| message.body().is_none()) {
            return Some((to, sent, Failure::TooLarge));
        }
        self.transfers.send(to, message?, sent);
        None
    }

    /// Encodes the reports that are due. Reports for the same receiver share their messages.
    fn queue_reports(&mut self) {
        let mut by_receiver: BTreeMap<NodeId, Vec<(ReportKey, u64)>> = BTreeMap::new();
        for DueReport { key, number, is_indirect } in self.outbox.take_due(self.now) {
            let (id, _) = key;
            let owner = self.cluster.replica_set(id.origin.id).first().map_or(self.me.id, |owner| owner.id);
            if owner == self.me.id {
                let report = self.outbox.get_report(key).cloned();
                self.outbox.on_report_acked(key, number);
                if let Some(mut report) = report {
                    // The real owner may be on the other side of a partition, in which case the report waits until it
                    // heals.
                    let has_arrived = !self.owner.authority.is_in_doubt() || report.kind == ReportKind::Cancel;
                    report.hops = report.hops.saturating_add(has_arrived.into());
                    self.route_report(report);
                }
                continue;
            }

            // Wait for the handshake. A peer without the task protocol would acknowledge the report, and drop it.
            if !self.send_handshake(owner) {
                self.outbox.retry_report(self.now + SEND_RETRY_DELAY, key, number, false);
                continue;
            }

            // An owner that this member cannot reach may be reachable through another member.
            let to = if is_indirect { self.random_member_except(owner).unwrap_or(owner) } else { owner };
            match self.outbox.get_report(key).filter(|report| large_bytes(report) > 0).cloned() {
                Some(report) => {
                    self.transfers.send(to, Message::Reports(vec![report]), Sent::Reports(vec![(key, number)]));
                }
                None => by_receiver.entry(to).or_default().push((key, number)),
            }
        }

        for (to, reports) in by_receiver {
            self.pack_reports(to, reports);
        }
    }

    /// Packs reports into messages for the peer `to`, and queues those. Each report is given by its key and its
    /// sequence number in the outbox.
    fn pack_reports(&mut self, to: NodeId, reports: Vec<(ReportKey, u64)>) {
        let mut writer = Writer::new(self.now);
        writer.bytes.push(REPORTS);
        let mut packed = Vec::new();
        for (key, number) in reports {
            let Some(report) = self.outbox.get_report(key).cloned() else { continue };
            let previous_len = writer.bytes.len();
            writer.report(&report);

            if writer.bytes.len() > self.lanes.max_len(to) && !packed.is_empty() {
                // The message is full. Queue it without this report, which begins the next message.
                self.want_frames(to);
                writer.bytes.truncate(previous_len);
                self.outbox.queued_messages.push_back((to, writer.bytes, Sent::Reports(core::mem::take(&mut packed))));
                writer = Writer::new(self.now);
                writer.bytes.push(REPORTS);
                writer.report(&report);
            }
            packed.push((key, number));
        }
        self.outbox.queued_messages.push_back((to, writer.bytes, Sent::Reports(packed)));
    }

    /// Chooses a live member at random that is neither this one nor `excluded`.
    fn random_member_except(&mut self, excluded: NodeId) -> Option<NodeId> {
        let local_id = self.me.id;
        let is_candidate = |id: &NodeId| *id != excluded && *id != local_id;
        let count = self.cluster.live().filter(is_candidate).count();
        if count == 0 {
            return None;
        }
        let index = self.random_below(count);
        self.cluster.live().filter(is_candidate).nth(index)
    }

    /// Queues each copy again whose ack is overdue, if the submitter of its task still waits for that ack.
    pub(crate) fn resend_copies(&mut self) {
        while let Some((to, ids)) = self.outbox.take_overdue(self.now) {
            let pending_ids = ids.into_iter().filter(|id| self.owner.is_pending(*id));
            self.outbox.queue_copies(to, pending_ids);
        }
    }

    /// Sends the queued copies, until the limit of messages in flight is reached for each peer.
    fn send_copies<P: Peer>(&mut self, node: &mut Node<P>) {
        while self.outbox.retry.is_none() {
            let peers = self.outbox.busy_peers();
            let receivers = self.outbox.receivers(|to| self.copy_window(node, to, peers));
            if receivers.is_empty() {
                break;
            }
            for to in receivers {
                self.send_handshake(to);
                self.send_copies_to(node, to, self.copy_window(node, to, peers));
            }
        }
    }

    /// Returns how many bytes of copies may be in flight to one of `peers` that share `max_bytes_per_second`.
    /// Assignments wait behind them, so they may fill the link, but no queue.
    fn copy_window<P: Peer>(&self, node: &Node<P>, to: NodeId, peers: usize) -> usize {
        let link = node.link(to);
        // The link's rate is only an estimate, so it always admits a few messages.
        let capacity = link.max_in_flight().max(MAX_IN_FLIGHT_PARTIAL * self.lanes.max_len(to));
        // That rate does not show the time that messages wait for `max_bytes_per_second`.
        let allowed = match node.config().max_bytes_per_second {
            0 => return capacity,
            limit => limit.saturating_mul((link.round_trip() + COPY_QUEUE_TIME).as_millis() as u64) / 1000,
        };
        capacity.min(usize::try_from(allowed).unwrap_or(usize::MAX) / peers).max(1)
    }

    /// Sends one message with as many of the copies for the peer `to` as fit into it and into `window`.
    fn send_copies_to<P: Peer>(&mut self, node: &mut Node<P>, to: NodeId, window: usize) {
        let max_len = self.lanes.max_len(to).min(window.max(self.lanes.datagram));
        let mut writer = Writer::new(self.now);
        writer.bytes.push(COPIES);
        let mut packed_ids = Vec::new();
        let mut last_id = None;
        while let Some(id) = self.outbox.next_copy(to, last_id) {
            last_id = Some(id);
            if self.store.get(id).is_some_and(Record::is_large) {
                self.transfers.copy(to, id);
                self.outbox.dequeue_copies(to, &[id]);
                continue;
            }
            let Some(record) = self.copy_for(to, id) else {
                self.outbox.dequeue_copies(to, &[id]);
                continue;
            };

            let previous_len = writer.bytes.len();
            writer.record(id, &record);
            if writer.bytes.len() > max_len && !packed_ids.is_empty() {
                writer.bytes.truncate(previous_len);
                self.want_frames(to);
                break;
            }
            packed_ids.push(id);
        }
        if packed_ids.is_empty() {
            return;
        }

        match node.send_to(self.now, to, PORT, &writer.bytes) {
            Ok(message) => {
                let len = writer.bytes.len();
                self.outbox.on_copies_sent(self.now, message, len, packed_ids, len > self.lanes.datagram);
            }
            Err(CommandError::TooManyPending { .. }) => self.outbox.retry = Some(self.now + SEND_RETRY_DELAY),
            // The message was sized for a stream frame. The next attempt sizes it for a datagram.
            Err(CommandError::TooLarge { .. }) if max_len > self.lanes.datagram => self.lanes.forget(to),
            Err(error) => {
                self.outbox.dequeue_copies(to, &packed_ids);
                if matches!(error, CommandError::TooLarge { .. }) {
                    for id in packed_ids {
                        self.transfers.copy(to, id);
                    }
                }
            }
        }
    }

    /// Returns a task's record for the peer `to`. `None` if the peer gets no copy, or gets it after the handshake.
    pub(crate) fn copy_for(&mut self, to: NodeId, id: TaskId) -> Option<Record> {
        if let Some(tombstone) = self.tombstone_of(id) {
            // The record was deleted before its copy was sent, so the peer gets the tombstone instead.
            self.send_tombstones(to, &[tombstone]);
        }

        if self.receipt(id).is_some() {
            let version = self.version(to);
            if version.is_none() {
                self.handshakes.hold_copy(to, id);
            }
            // An outdated member would take a receipt for an empty result.
            return self.receipt(id).filter(|_| version >= Some(VERSION)).cloned();
        }

        // Every protocol version can read a record without extras. A pending submission also needs the handshake, to
        // know whether the peer is low on memory.
        let record = self.store.get(id)?;
        let is_plain =
            record.extras.as_bytes().is_empty() && !record.has_extended_fields() && !self.owner.is_pending(id);
        let has_ended = record.has_ended();
        let version = if is_plain { Some(VERSION) } else { self.version(to) };

        if version.is_some() && !has_ended {
            self.add_holder(id, to);
        }
        let record = self.store.get_mut_unindexed(id)?;

        for missing in record.missing_copies.iter_mut().filter(|missing| missing.keeper == to) {
            missing.is_refused = false;
        }
        match version {
            None => self.handshakes.hold_copy(to, id),
            // An outdated member would pass claims on without updating them.
            Some(..VERSION) if !has_ended => self.on_copy_response(to, id, CopyResponse::Refused),
            Some(_) => return Some(record.clone()),
        }
        None
    }

    /// Handles the ack or the failure of a message. Returns false if the message belongs to another protocol.
    pub(crate) fn on_send_result(&mut self, id: DirectId, result: Result<(), Undelivered>) -> bool {
        let Some(sent) = self.outbox.sent.remove(&id) else { return false };
        if let Sent::Copies(_) = sent {
            self.outbox.on_copies_send_result(id);
        }
        match result {
            Ok(()) => self.owner.mark_reachable(id.to),
            Err(Undelivered::NoAnswer | Undelivered::InboxFull) if matches!(sent, Sent::Offer(_) | Sent::Give(..)) => {
                self.mark_unreachable(id.to);
            }
            Err(_) => (),
        }
        match result {
            Ok(()) => self.on_delivered(id.to, sent),
            Err(reason) => self.on_undelivered(id.to, sent, reason.into()),
        }
        true
    }

    /// Handles the ack of a message.
    pub(crate) fn on_delivered(&mut self, to: NodeId, sent: Sent) {
        match sent {
            Sent::Copies(ids) => {
                for id in ids {
                    self.on_copy_response(to, id, CopyResponse::Stored);
                }
            }
            Sent::Reports(reports) => {
                for (key, number) in reports {
                    self.outbox.on_report_acked(key, number);
                }
            }
            Sent::Give(_, tasks) => {
                // The `Stop` message for a cancelled task may have overtaken the task itself, so send it again.
                for (id, _) in tasks {
                    if self.store.get(id).is_some_and(|record| record.outcome() == Some(Outcome::Cancelled)) {
                        self.queue_message(to, &Message::Stop(id), Sent::FireAndForget);
                    }
                }
            }
            Sent::Hello => self.on_handshake_send_result(to, true),
            Sent::Probe => self.lanes.probe_arrived(to),
            Sent::Piece(piece) => self.on_piece_send_result(to, piece, None),
            Sent::Part(id) => self.worker.on_part_send_result(id, to, true),
            _ => (),
        }
    }

    /// Handles a message that could not be sent, or was not acknowledged.
    pub(crate) fn on_undelivered(&mut self, to: NodeId, sent: Sent, failure: Failure) {
        if matches!(failure, Failure::TimedOut | Failure::TooLarge) {
            self.lanes.forget(to);
        }

        // If a message with several items was too large, each item may still fit into a datagram of its own.
        let has_several_items = match &sent {
            Sent::Give(_, tasks) => tasks.len() > 1,
            Sent::Reports(reports) => reports.len() > 1,
            _ => false,
        };
        let failure = if failure == Failure::TooLarge && has_several_items { Failure::Unsent } else { failure };

        match sent {
            Sent::Offer(skill) if !matches!(failure, Failure::Unsent | Failure::Gone) => {
                self.owner.forget_offer(to, &skill);
            }
            Sent::Take => self.worker.forget_owner(to),
            Sent::Give(skill, tasks) => self.on_give_undelivered(to, &skill, tasks, failure),
            Sent::Copies(ids) => self.on_copies_undelivered(to, ids, failure),
            Sent::Piece(piece) => self.on_piece_send_result(to, piece, Some(failure)),
            // The owner is gone. The next owner gets the streamed output from its beginning.
            Sent::Part(_) if matches!(failure, Failure::Unsent | Failure::Gone) => (),
            Sent::Part(id) => self.worker.on_part_send_result(id, to, false),
            Sent::Reports(reports) => self.on_reports_undelivered(reports, failure),
            // A plain node without `Member` has no site and no inbox on this port, so it will never answer the
            // handshake.
            Sent::Hello => self.on_handshake_send_result(to, failure == Failure::Refused && !self.cluster.has_site(to)),
            Sent::HelloResponse if failure == Failure::TimedOut => self.send_handshake_response(to),
            Sent::HelloResponse => self.defer_handshake_response(to),
            Sent::Want(id) => self.on_fetch_response(to, id),
            Sent::Offer(_) | Sent::Probe | Sent::FireAndForget => (),
        }
    }

    /// Takes back the tasks, each with its start number, whose assignment did not reach the worker `to`.
    fn on_give_undelivered(&mut self, to: NodeId, skill: &Skill, tasks: Vec<(TaskId, u32)>, failure: Failure) {
        if matches!(failure, Failure::TooLarge | Failure::NoMemory | Failure::Unsent) {
            // The worker reserves its slots until it gets a response, so send an empty one.
            let empty_response = Message::Give { skill: skill.clone(), more: Offer::Withdrawn, tasks: Vec::new() };
            self.queue_message(to, &empty_response, Sent::FireAndForget);
        }
        self.owner.forget_offer(to, skill);

        for (id, start) in tasks {
            match failure {
                Failure::TooLarge => {
                    let kind =
                        ReportKind::Failed(b"its input is too large for the tasks.max_bytes of the worker"[..].into());
                    if let Some(worker) = self.store.get(id).and_then(Record::worker).filter(|worker| worker.id == to) {
                        self.route_report(Report { id, start, worker, hops: 0, kind });
                    }
                }
                Failure::Unsent | Failure::NoMemory => self.on_give_failed(to, id, start, AssignFailure::NotStarted),
                _ => self.on_give_failed(to, id, start, AssignFailure::MaybeStarted),
            }
        }
    }

    /// Queues lost copies again if the peer `to` still needs them, or gives up on those that it cannot store.
    fn on_copies_undelivered(&mut self, to: NodeId, ids: Vec<TaskId>, failure: Failure) {
        for id in ids {
            match failure {
                Failure::TimedOut | Failure::Refused => {
                    let is_keeper = self.cluster.replica_set(id.origin.id).iter().any(|keeper| keeper.id == to);
                    if is_keeper || self.replica.corrections.is_pending(id, to) {
                        self.outbox.queue_copies(to, [id]);
                    }
                    self.hand_off_archived(id);
                }
                Failure::TooLarge | Failure::NoMemory => self.on_copy_too_large(to, id),
                Failure::Unsent | Failure::Gone => (),
            }
        }
    }

    /// Schedules lost reports to be sent again. A result that is too large for its receiver becomes a failure.
    fn on_reports_undelivered(&mut self, reports: Vec<(ReportKey, u64)>, failure: Failure) {
        let has_timed_out = failure == Failure::TimedOut;
        let delay = if has_timed_out { Duration::ZERO } else { REPORT_RETRY_DELAY };
        for (key, number) in reports {
            let is_result =
                self.outbox.get_report(key).is_some_and(|report| matches!(report.kind, ReportKind::Done(_)));
            if failure == Failure::TooLarge && is_result {
                self.fail_oversized_result(key, number);
            } else {
                self.outbox.retry_report(self.now + delay, key, number, has_timed_out);
            }
        }
    }

    /// Gives up on a copy that the peer `to` cannot store. If the task is done, the peer gets a record without the
    /// result instead, because it would otherwise consider the task unfinished forever.
    fn on_copy_too_large(&mut self, to: NodeId, id: TaskId) {
        if let Some(record @ Record { state: State::Ended { outcome: Outcome::Done, by, .. }, .. }) =
            self.copy_for(to, id)
        {
            // `Lost` has the lowest rank among outcomes, so this record never replaces the real result.
            let result =
                b"it is done, but its result is too large for this member; fetch it from another member"[..].into();
            let state = State::Ended { outcome: Outcome::Lost, by, result };
            self.queue_message(to, &Message::Copies(vec![(id, Record { state, ..record })]), Sent::FireAndForget);
        }
        self.on_copy_response(to, id, CopyResponse::Refused);
    }

    /// Replaces a result that the task's owner cannot receive with a report of a failure.
    fn fail_oversized_result(&mut self, key: ReportKey, number: u64) {
        let report = self.outbox.get_report(key).cloned();
        self.outbox.on_report_acked(key, number);
        if let Some(mut report) = report {
            report.kind =
                ReportKind::Failed(b"its result is too large for the tasks.max_bytes of its owner"[..].into());
            self.route_report(report);
        }
    }
}
