//! Hands messages to the node, and acts on their fate.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::sync::Arc;
use alloc::vec;
use alloc::vec::Vec;
use core::time::Duration;

use gossip_core::direct::{DirectId, Undelivered};
use gossip_core::{CommandError, Node, NodeId, Peer};

use crate::extras::Extras;
use crate::links::outbox::{PAUSE, ReportKey, Sent, large_bytes};
use crate::owner::starts::NotGiven;
use crate::task::{Outcome, Record, State, TaskId};
use crate::tasks::{PORT, Tasks};
use crate::wire::{COPIES, Message, REPORTS, Report, What, Writer};

/// Why a message did not arrive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Failure {
    /// It was not sent at all, because the receiver is gone.
    Unsent,
    /// The receiver is gone. It may have seen it.
    Gone,
    /// The receiver had no room for it.
    Refused,
    /// The receiver does not answer. It may have seen it.
    Silent,
    /// The receiver has had no memory for it for some time.
    NoRoom,
    /// The receiver can never take it: it has too little memory, or knows no pieces.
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
    #[inline(never)]
    pub(crate) fn flush<P: Peer>(&mut self, node: &mut Node<P>) {
        self.outbox.retry = self.outbox.retry.filter(|at| *at > self.now);
        if self.cluster.has_changed {
            self.rebalance(&BTreeSet::new());
        }
        loop {
            self.ask();
            self.make_offers();
            self.ask();
            self.ask_keepers();
            self.queue_reports();
            self.drop_previews();
            self.send_parts();
            self.send_copies(node);
            self.send_long(node);
            self.choose_lanes(node);
            let failed = self.send_notes(node);
            if failed.is_empty() && !self.owner.has_offers() && !core::mem::take(&mut self.transfers.has_new) {
                break;
            }
            failed.into_iter().for_each(|(to, sent, failure)| self.undelivered(to, sent, failure));
        }
        self.trim();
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
                Err(CommandError::TooLarge { .. }) => failed.extend(self.split(to, &bytes, sent)),
                Err(_) => failed.push((to, sent, Failure::Unsent)),
            }
        }
        failed
    }

    /// Sends a message in pieces that the node has refused as too long. Returns it if that is not possible.
    fn split(&mut self, to: NodeId, bytes: &[u8], sent: Sent) -> Option<(NodeId, Sent, Failure)> {
        let mut message = Message::decode(self.now, bytes).filter(|_| !self.greetings.is_old(to));
        if message.as_mut().is_none_or(|message| message.body().is_none()) {
            return Some((to, sent, Failure::TooLarge));
        }
        self.transfers.send(to, message?, sent);
        None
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
            match self.outbox.get_report(key).filter(|report| large_bytes(report) > 0).cloned() {
                Some(report) => {
                    let to = if self.greetings.takes_pieces(to) { to } else { owner };
                    self.transfers.send(to, Message::Reports(vec![report]), Sent::Reports(vec![(key, number)]));
                }
                None => messages.entry(to).or_default().push((key, number)),
            }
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
            let promised = ids.into_iter().filter(|id| self.owner.is_pending(*id));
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
            let is_large = self.store.get(id).is_some_and(Record::is_large);
            if is_large {
                self.transfers.copy(to, id);
            }
            if is_large || self.copy_for(to, id).map(|record| writer.record(id, &record)).is_none() {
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
            Err(CommandError::TooLarge { .. }) if room > self.lanes.datagram => self.lanes.forget(to),
            Err(error) => {
                self.outbox.copied(to, &ids, false);
                if matches!(error, CommandError::TooLarge { .. }) {
                    ids.into_iter().for_each(|id| self.transfers.copy(to, id));
                }
            }
        }
    }

    /// A record as its receiver can read it. `None` if it gets none, or gets it later.
    pub(crate) fn copy_for(&mut self, to: NodeId, id: TaskId) -> Option<Record> {
        if let Some(mark) = self.mark_of(id) {
            // The end was forgotten before its copy left.
            self.send_marks(to, &[mark]);
        }
        let version = if self.store.get(id)?.extras.as_bytes().is_empty() { Some(1) } else { self.version(to) };
        let is_released = !self.cluster.has_site(to);
        let record = self.store.local_mut(id).filter(|it| !(it.is_old_copy && it.is_from_disk && is_released))?;
        record.missing.iter_mut().filter(|it| it.keeper == to).for_each(|missing| missing.is_refused = false);
        match version {
            None => self.greetings.hold_copy(to, id),
            Some(1) if record.extras.are_required() => self.acknowledge(to, id, false),
            Some(1) => return Some(Record { extras: Extras::default(), ..record.clone() }),
            Some(_) => return Some(record.clone()),
        }
        None
    }

    /// Handles the outcome of a message. Returns false if another protocol sent it.
    pub(crate) fn settle(&mut self, id: DirectId, result: Result<(), Undelivered>) -> bool {
        let Some(sent) = self.outbox.sent.remove(&id) else { return false };
        if let Sent::Copies(_) = sent {
            self.outbox.copies_settled(id.to);
        }
        match result {
            Ok(()) => self.owner.note_reachable(id.to),
            Err(Undelivered::NoAnswer | Undelivered::InboxFull) if matches!(sent, Sent::Offer(_) | Sent::Give(..)) => {
                self.note_unreachable(id.to);
            }
            Err(_) => (),
        }
        match result {
            Ok(()) => self.delivered(id.to, sent),
            Err(reason) => self.undelivered(id.to, sent, reason.into()),
        }
        true
    }

    pub(crate) fn delivered(&mut self, to: NodeId, sent: Sent) {
        match sent {
            Sent::Copies(ids) => ids.into_iter().for_each(|task| self.acknowledge(to, task, true)),
            Sent::Reports(reports) => reports.into_iter().for_each(|(key, number)| self.outbox.reported(key, number)),
            Sent::Give(_, tasks) => {
                // The order to stop may have overtaken the task.
                for (id, _) in tasks {
                    if self.store.get(id).is_some_and(|record| record.outcome() == Some(Outcome::Cancelled)) {
                        self.say(to, &Message::Stop(id), Sent::Note);
                    }
                }
            }
            Sent::Hello => self.greeted(to, true),
            Sent::Probe => self.lanes.probe_arrived(to),
            Sent::Piece(piece) => self.piece_settled(to, piece, None),
            Sent::Part(id) => self.worker.part_settled(id, to, true),
            _ => (),
        }
    }

    pub(crate) fn undelivered(&mut self, to: NodeId, sent: Sent, failure: Failure) {
        if matches!(failure, Failure::Silent | Failure::TooLarge) {
            self.lanes.forget(to);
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
                self.owner.forget_offer(to, &skill);
            }
            Sent::Take => self.worker.forget(to),
            Sent::Give(skill, tasks) => {
                if matches!(failure, Failure::TooLarge | Failure::NoRoom | Failure::Unsent) {
                    // The worker keeps its slots free until it has an answer.
                    self.say(to, &Message::Give { skill: skill.clone(), more: false, tasks: Vec::new() }, Sent::Note);
                }
                self.owner.forget_offer(to, &skill);
                for (id, start) in tasks {
                    match failure {
                        Failure::TooLarge => {
                            let what = What::Failed(self.too_large("input", "the worker", to));
                            let worker = self.store.get(id).and_then(Record::worker).filter(|worker| worker.id == to);
                            worker.into_iter().for_each(|worker| {
                                self.deliver(Report { id, start, worker, hops: 0, what: what.clone() });
                            });
                        }
                        Failure::Unsent | Failure::NoRoom => self.not_given(to, id, start, NotGiven::Unseen),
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
            Sent::Copies(ids) if matches!(failure, Failure::TooLarge | Failure::NoRoom) => {
                ids.into_iter().for_each(|id| self.leave_out(to, id));
            }
            Sent::Piece(piece) => self.piece_settled(to, piece, Some(failure)),
            // The next owner gets the parts from their start.
            Sent::Part(_) if matches!(failure, Failure::Unsent | Failure::Gone) => (),
            Sent::Part(id) => self.worker.part_settled(id, to, false),
            Sent::Reports(reports) => {
                for (key, number) in reports {
                    let is_done =
                        self.outbox.get_report(key).is_some_and(|report| matches!(report.what, What::Done(_)));
                    if failure == Failure::TooLarge && is_done {
                        self.replace_result(to, key, number);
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

    /// A member cannot get the copy of a task. It still has to learn of the end, or it would keep the task open.
    fn leave_out(&mut self, to: NodeId, id: TaskId) {
        if let Some(record @ Record { state: State::Ended { outcome: Outcome::Done, by, .. }, .. }) =
            self.copy_for(to, id)
        {
            // Any other end replaces this one.
            let result = b"it is done, but its result is too large for this member: ask another one"[..].into();
            let state = State::Ended { outcome: Outcome::Lost, by, result };
            self.say(to, &Message::Copies(vec![(id, Record { state, ..record })]), Sent::Note);
        }
        self.acknowledge(to, id, false);
    }

    /// The reason of a failure for data that a member can never take.
    fn too_large(&self, what: &str, role: &str, member: NodeId) -> Arc<[u8]> {
        let limit = if self.greetings.is_old(member) { "version or stream lane" } else { "tasks.max_bytes" };
        format!("its {what} is too large for the {limit} of {role}").into_bytes().into()
    }

    /// A result that its owner cannot receive is a failure.
    fn replace_result(&mut self, to: NodeId, key: ReportKey, number: u64) {
        let report = self.outbox.get_report(key).cloned();
        self.outbox.reported(key, number);
        if let Some(mut report) = report {
            report.what = What::Failed(self.too_large("result", "its owner", to));
            self.deliver(report);
        }
    }
}
