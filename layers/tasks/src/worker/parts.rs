//! Streams a running task's partial output from the worker to the owner.
//!
//! This is an unreplicated preview: the run's final report contains the whole result again.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use gossip_core::{Identity, Instant, Node, NodeId, Peer};

use crate::links::outbox::Sent;
use crate::size::accounted_bytes;
use crate::task::TaskId;
use crate::tasks::Tasks;
use crate::wire::{Message, PART_HEADER};

#[derive(Debug, Default)]
pub(crate) struct Parts {
    /// The output so far of each local run.
    outputs: BTreeMap<TaskId, Output>,
}

#[derive(Debug, Default)]
struct Output {
    bytes: Vec<u8>,
    /// The owner that receives the output, and its start number for the run.
    reader: Option<(Identity, u32)>,
    /// Number of bytes that the owner has acknowledged.
    sent: usize,
    /// The end offset of the part in flight. Only one is in flight at a time, which keeps parts in order.
    in_flight: Option<usize>,
}

impl Parts {
    pub(crate) fn bytes(&self) -> usize {
        self.outputs.values().map(|output| accounted_bytes(output.bytes.len())).sum()
    }

    /// Removes and returns the streamed output of a run that has ended.
    pub(crate) fn take(&mut self, id: TaskId) -> Vec<u8> {
        self.outputs.remove(&id).map(|output| output.bytes).unwrap_or_default()
    }

    pub(crate) fn on_send_result(&mut self, id: TaskId, to: NodeId, has_arrived: bool) {
        let output = self.outputs.get_mut(&id).filter(|it| it.reader.is_some_and(|(owner, _)| owner.id == to));
        let Some(output) = output else { return };
        output.sent = output.in_flight.take().filter(|_| has_arrived).unwrap_or(output.sent);
    }
}

impl Tasks {
    /// Streams part of a run's result. The final result is all parts, followed by the output passed to [`Tasks::end`].
    ///
    /// Returns the length so far, or `None` if the task is not running on this member or the result is too long. The
    /// latter fails the run.
    pub fn part<P: Peer>(&mut self, node: &mut Node<P>, now: Instant, id: TaskId, part: &[u8]) -> Option<usize> {
        if !self.is_running(id) {
            return None;
        }
        let len = self.streamed(id) + part.len();
        if len > self.max_payload() {
            self.end(node, now, id, Ok(part));
            return None;
        }
        self.run_command(node, now, |tasks| {
            tasks.worker.parts.outputs.entry(id).or_default().bytes.extend_from_slice(part);
        });
        Some(len)
    }

    /// Returns the number of bytes that a local run has streamed.
    pub fn streamed(&self, id: TaskId) -> usize {
        self.worker.parts.outputs.get(&id).map_or(0, |output| output.bytes.len())
    }

    pub(crate) fn send_parts(&mut self) {
        for id in self.worker.parts.outputs.keys().copied().collect::<Vec<_>>() {
            let Some((owner, start)) = self.worker.slots.running.get(&id).map(|run| (run.owner, run.start)) else {
                continue;
            };
            let can_read = self.cluster.is_live_generation(owner);
            let Some(output) = self.worker.parts.outputs.get_mut(&id).filter(|_| can_read) else { continue };
            if output.reader.replace((owner, start)) != Some((owner, start)) {
                (output.sent, output.in_flight) = (0, None);
            }
            if output.in_flight.is_some() || output.sent == output.bytes.len() {
                continue;
            }
            let (offset, rest) = (output.sent, &output.bytes[output.sent..]);
            if owner == self.me {
                let data = rest.to_vec();
                output.sent += data.len();
                self.handle_part(id, start, offset, &data);
                continue;
            }
            let data = rest[..rest.len().min(self.lanes.max_len(owner.id).saturating_sub(PART_HEADER).max(1))].to_vec();
            output.in_flight = Some(offset + data.len());
            if data.len() < rest.len() {
                self.want_frames(owner.id);
            }
            self.queue_message(owner.id, &Message::Part { id, start, offset, data }, Sent::Part(id));
        }
    }
}
