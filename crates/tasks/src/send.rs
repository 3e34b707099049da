//! Hands messages to the node, and acts on their fate.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::time::Duration;

use gossip_core::direct::{DirectId, Undelivered};
use gossip_core::{CommandError, Node, NodeId, Peer};

use crate::extras::Extras;
use crate::outbox::{PAUSE, ReportKey, Sent};
use crate::owner::NotGiven;
use crate::task::{Outcome, Record, TaskId};
use crate::tasks::{PORT, Tasks};
use crate::wire::{COPIES, Message, REPORTS, What, Writer};

/// Why a message did not arrive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Failure {
    /// It was not sent at all, because the receiver is gone.
    Unsent,
    /// The receiver is gone. It may have seen it.
    Gone,
    /// The receiver had no room for it.
    Refused,
    /// The receiver does not answer. It may have seen it.
    Silent,
    /// It needs a stream lane that the receiver does not have.
    TooLarge,
}

impl From<Undelivered> for Failure {
    fn from(reason: Undelivered) -> Self {
        match reason {
            Undelivered::NoAnswer => Self::Silent,
            Undelivered::InboxFull => Self::Refused,
            _ => Self::Gone,
        }
    }
}

impl Tasks {
    /// Queues a message.
    pub(crate) fn say(&mut self, to: NodeId, message: &Message, sent: Sent) {
        self.outbox.notes.push_back((to, message.encode(self.now), sent));
    }

    /// Matches tasks with free slots, and sends what there is to send.
    pub(crate) fn flush<P: Peer>(&mut self, node: &mut Node<P>) {
        self.outbox.retry = self.outbox.retry.filter(|at| *at > self.now);
        loop {
            self.ask();
            while let Some(skill) = self.dirty_queues.pop_first() {
                self.offer(&skill);
            }
            self.ask();
            self.ask_keepers();
            self.queue_reports();
            let failed = self.send_notes(node);
            if failed.is_empty() {
                break;
            }
            failed.into_iter().for_each(|(to, sent, failure)| self.undelivered(to, sent, failure));
        }
        self.send_copies(node);
        // Copies may have begun with greetings.
        self.send_notes(node).into_iter().for_each(|(to, sent, failure)| self.undelivered(to, sent, failure));
        (self.deadline, self.flush_at) = (self.next_deadline(), None);
    }

    fn send_notes<P: Peer>(&mut self, node: &mut Node<P>) -> Vec<(NodeId, Sent, Failure)> {
        let mut failed = Vec::new();
        while let Some((to, bytes, sent)) = self.outbox.notes.pop_front() {
            match node.send_to(self.now, to, PORT, &bytes) {
                Ok(id) => _ = self.outbox.sent.insert(id, sent),
                Err(CommandError::TooManyPending { .. }) => {
                    self.outbox.notes.push_front((to, bytes, sent));
                    self.outbox.retry = Some(self.now + PAUSE);
                    break;
                }
                Err(CommandError::TooLarge { .. }) => failed.push((to, sent, Failure::TooLarge)),
                Err(_) => failed.push((to, sent, Failure::Unsent)),
            }
        }
        failed
    }

    /// Puts reports that are due into messages, those for one owner together.
    fn queue_reports(&mut self) {
        let mut messages: BTreeMap<NodeId, Vec<(ReportKey, u64)>> = BTreeMap::new();
        for (key, number, is_detour) in self.outbox.take_due(self.now) {
            let owner = self.cluster.replica_set(key.0.origin.id).first().map_or(self.me.id, |owner| owner.id);
            if owner == self.me.id {
                let report = self.outbox.get_report(key).cloned();
                self.outbox.reported(key, number);
                if let Some(mut report) = report {
                    report.hops = report.hops.saturating_add(1);
                    self.deliver(report);
                }
                continue;
            }
            // A member that does not know this protocol would take the report, and drop it.
            if !self.greet(owner) {
                self.outbox.report_again(self.now + PAUSE, key, number, false);
                continue;
            }
            // An owner that does not answer this member may answer another one.
            let to = if is_detour { self.anybody_but(owner).unwrap_or(owner) } else { owner };
            messages.entry(to).or_default().push((key, number));
        }
        for (to, keys) in messages {
            let (mut writer, mut written) = (Writer::new(self.now), Vec::new());
            writer.bytes.push(REPORTS);
            for (key, number) in keys {
                let Some(report) = self.outbox.get_report(key).cloned() else { continue };
                let before = writer.bytes.len();
                writer.report(&report);
                if writer.bytes.len() > self.lanes.room(to) && !written.is_empty() {
                    self.want_frames(to);
                    writer.bytes.truncate(before);
                    self.outbox.notes.push_back((to, writer.bytes, Sent::Reports(written)));
                    (writer, written) = (Writer::new(self.now), Vec::new());
                    writer.bytes.push(REPORTS);
                    writer.report(&report);
                }
                written.push((key, number));
            }
            self.outbox.notes.push_back((to, writer.bytes, Sent::Reports(written)));
        }
    }

    fn anybody_but(&mut self, owner: NodeId) -> Option<NodeId> {
        let others = |id: &NodeId| *id != owner && *id != self.me.id;
        let count = self.cluster.live().filter(others).count();
        let at = if count > 0 { self.draw(count) } else { return None };
        let others = |id: &NodeId| *id != owner && *id != self.me.id;
        self.cluster.live().filter(others).nth(at)
    }

    /// Queues copies of new tasks again that somebody waits for.
    pub(crate) fn repeat_copies(&mut self) {
        while let Some((to, ids)) = self.outbox.take_overdue(self.now) {
            let promised = ids.into_iter().filter(|id| self.pending_submits.contains_key(id));
            self.outbox.copy(to, promised);
        }
    }

    /// Sends copies: a full message at once, less only if few are on the way to that member.
    fn send_copies<P: Peer>(&mut self, node: &mut Node<P>) {
        while self.outbox.retry.is_none() {
            let receivers = self.outbox.receivers();
            if receivers.is_empty() {
                break;
            }
            for to in receivers {
                self.greet(to);
                self.send_copies_to(node, to);
            }
        }
    }

    fn send_copies_to<P: Peer>(&mut self, node: &mut Node<P>, to: NodeId) {
        let (mut writer, mut ids, room) = (Writer::new(self.now), Vec::new(), self.lanes.room(to));
        writer.bytes.push(COPIES);
        let mut last = None;
        while let Some(id) = self.outbox.next_copy(to, last) {
            let before = writer.bytes.len();
            if !self.write_copy(&mut writer, to, id) {
                self.outbox.copied(to, &[id], false);
            } else if writer.bytes.len() > room && !ids.is_empty() {
                writer.bytes.truncate(before);
                self.want_frames(to);
                break;
            } else {
                ids.push(id);
            }
            last = Some(id);
        }
        if ids.is_empty() {
            return;
        }
        match node.send_to(self.now, to, PORT, &writer.bytes) {
            Ok(id) => {
                self.outbox.copied(to, &ids, true);
                self.outbox.sent_copies(self.now, id, ids);
            }
            Err(CommandError::TooManyPending { .. }) => self.outbox.retry = Some(self.now + PAUSE),
            Err(CommandError::TooLarge { .. }) if room > self.lanes.datagram => self.lanes.doubt(self.now, to),
            Err(error) => {
                self.outbox.copied(to, &ids, false);
                if matches!(error, CommandError::TooLarge { .. }) {
                    ids.into_iter().for_each(|id| self.acknowledge(to, id, false));
                }
            }
        }
    }

    /// Writes a record as its receiver can read it. Returns false if it gets none in this message.
    fn write_copy(&mut self, writer: &mut Writer, to: NodeId, id: TaskId) -> bool {
        let is_plain = self.store.get(id).is_none_or(|record| record.extras.as_bytes().is_empty());
        let version = if is_plain { Some(1) } else { self.version(to) };
        let Some(record) = self.store.local_mut(id) else { return false };
        record.missing.iter_mut().filter(|it| it.keeper == to).for_each(|missing| missing.is_refused = false);
        match version {
            None => {
                self.greetings.hold_copy(to, id);
                return false;
            }
            Some(1) if record.extras.are_required() => {
                self.acknowledge(to, id, false);
                return false;
            }
            Some(1) if !is_plain => writer.record(id, &Record { extras: Extras::default(), ..record.clone() }),
            Some(_) => writer.record(id, record),
        }
        true
    }

    /// Handles the outcome of a message. Returns false if another protocol sent it.
    pub(crate) fn settle(&mut self, id: DirectId, result: Result<(), Undelivered>) -> bool {
        let Some(sent) = self.outbox.sent.remove(&id) else { return false };
        if let Sent::Copies(_) = sent {
            self.outbox.copies_settled(id.to);
        }
        match result {
            Ok(()) => _ = self.unreachable.remove(&id.to),
            Err(Undelivered::NoAnswer | Undelivered::InboxFull) if matches!(sent, Sent::Offer(_) | Sent::Give(..)) => {
                self.note_unreachable(id.to);
            }
            Err(_) => (),
        }
        match (result, sent) {
            (Ok(()), Sent::Copies(ids)) => ids.into_iter().for_each(|task| self.acknowledge(id.to, task, true)),
            (Ok(()), Sent::Reports(reports)) => {
                reports.into_iter().for_each(|(key, number)| self.outbox.reported(key, number));
            }
            (Ok(()), Sent::Hello) => self.greeted(id.to, true),
            (Ok(()), Sent::Probe) => self.lanes.probe_arrived(id.to),
            (Ok(()), _) => (),
            (Err(reason), sent) => self.undelivered(id.to, sent, reason.into()),
        }
        true
    }

    fn undelivered(&mut self, to: NodeId, sent: Sent, failure: Failure) {
        if matches!(failure, Failure::Silent | Failure::TooLarge) {
            self.lanes.doubt(self.now, to);
        }
        // Several items have shared a frame, and each may fit into a datagram.
        let is_shared = match &sent {
            Sent::Give(_, tasks) => tasks.len() > 1,
            Sent::Reports(reports) => reports.len() > 1,
            _ => false,
        };
        let failure = if failure == Failure::TooLarge && is_shared { Failure::Unsent } else { failure };
        match sent {
            Sent::Offer(skill) if !matches!(failure, Failure::Unsent | Failure::Gone) => {
                self.queues.entry(skill).and_modify(|queue| queue.forget(to));
            }
            Sent::Take => self.local_workers.forget(to),
            Sent::Give(skill, tasks) => {
                self.queues.entry(skill).and_modify(|queue| queue.forget(to));
                for (id, start) in tasks {
                    match failure {
                        Failure::TooLarge => {
                            let reason = b"its input needs a stream lane, which the worker does not have"[..].into();
                            self.finish(id, Outcome::Failed, self.me.id, reason);
                        }
                        Failure::Unsent => self.not_given(to, id, start, NotGiven::Unseen),
                        _ => self.not_given(to, id, start, NotGiven::Unknown),
                    }
                }
            }
            Sent::Copies(ids) if matches!(failure, Failure::Silent | Failure::Refused) => {
                for id in ids {
                    if self.cluster.replica_set(id.origin.id).iter().any(|keeper| keeper.id == to) {
                        self.outbox.copy(to, [id]);
                    }
                }
            }
            Sent::Reports(reports) => {
                for (key, number) in reports {
                    let is_done =
                        self.outbox.get_report(key).is_some_and(|report| matches!(report.what, What::Done(_)));
                    if failure == Failure::TooLarge && is_done {
                        self.replace_result(key, number);
                        continue;
                    }
                    let pause = Duration::from_millis(if failure == Failure::Silent { 0 } else { 200 });
                    self.outbox.report_again(self.now + pause, key, number, failure == Failure::Silent);
                }
            }
            Sent::Hello => self.greeted(to, false),
            Sent::Answer if failure == Failure::Silent => self.greet_back(to),
            Sent::Answer => self.owe_greeting(to),
            Sent::Want(id) => self.fetched(to, id),
            Sent::Offer(_) | Sent::Copies(_) | Sent::Probe | Sent::Note => (),
        }
    }

    /// A result that its owner cannot receive is a failure.
    fn replace_result(&mut self, key: ReportKey, number: u64) {
        let report = self.outbox.get_report(key).cloned();
        self.outbox.reported(key, number);
        if let Some(mut report) = report {
            report.what = What::Failed(b"its result needs a stream lane, which its owner does not have"[..].into());
            self.deliver(report);
        }
    }
}
