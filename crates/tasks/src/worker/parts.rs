//! Parts of a result, which a worker streams to the owner while it runs. They are a preview without copies: the report
//! of the run has the whole result again.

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
    /// The results so far of the runs here.
    outputs: BTreeMap<TaskId, Output>,
}

#[derive(Debug, Default)]
struct Output {
    bytes: Vec<u8>,
    /// The owner that gets the parts, and its number of the start.
    reader: Option<(Identity, u32)>,
    /// Number of bytes that it has.
    sent: usize,
    /// The end of the part in flight. There is only one, so parts keep their order.
    in_flight: Option<usize>,
}

impl Parts {
    pub(crate) fn bytes(&self) -> usize {
        self.outputs.values().map(|output| accounted_bytes(output.bytes.len())).sum()
    }

    /// Takes the result so far of a run that is over.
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
    /// Adds a part to the result of a run: the result is all parts, followed by the output of [`Tasks::end`]. Returns
    /// its length so far. `None` if the task does not run here, or if the result is too long, which fails the run.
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

    /// Length of the parts of a run here.
    pub fn streamed(&self, id: TaskId) -> usize {
        self.worker.parts.outputs.get(&id).map_or(0, |output| output.bytes.len())
    }

    pub(crate) fn send_parts(&mut self) {
        for id in self.worker.parts.outputs.keys().copied().collect::<Vec<_>>() {
            let Some((owner, start)) = self.worker.slots.running.get(&id).map(|run| (run.owner, run.start)) else {
                continue;
            };
            let can_read =
                self.cluster.is_live_generation(owner) && self.version(owner.id).is_some_and(|version| version > 1);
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
            let data = rest[..rest.len().min(self.lanes.room(owner.id).saturating_sub(PART_HEADER).max(1))].to_vec();
            output.in_flight = Some(offset + data.len());
            if data.len() < rest.len() {
                self.want_frames(owner.id);
            }
            self.queue_message(owner.id, &Message::Part { id, start, offset, data }, Sent::Part(id));
        }
    }
}
