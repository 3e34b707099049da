//! Delayed acks, which wait briefly so that they can be piggybacked on a message in the same direction (RFC 9293
//! §3.8.6.3).

use alloc::vec::Vec;
use core::time::Duration;

use gossip_collections::SmallVec;

use crate::config::Config;
use crate::protocol::Target;
use crate::time::Instant;
use crate::wire::direct::Answer;
use crate::wire::{Item as _, NoSpace, Writer, tag};

/// Maximum number of senders with delayed acks.
const MAX_SENDERS: usize = 16;
/// Maximum number of acks in one packet.
pub(super) const MAX_WAITING: usize = 8;

/// Returns the maximum ack delay, which is an eighth of the minimum retransmission timeout.
pub(super) fn delay(config: &Config) -> Duration {
    config.membership.probe_timeout / 16
}

/// Acks to one sender that share a packet.
#[derive(Clone, Debug)]
pub(crate) struct AckBatch {
    /// The short name (a 4-byte hash of id and generation) of the member whose messages are being acked.
    pub(super) to: u32,
    pub(super) answers: SmallVec<Answer, MAX_WAITING>,
}

impl AckBatch {
    pub(super) fn new(to: u32, answer: Answer) -> Self {
        Self { to, answers: SmallVec::from_iter([answer]) }
    }

    pub(super) fn write(&self, packet: &mut Writer<'_>) -> Result<(), NoSpace> {
        packet.section(tag::DIRECT_ACK, |w| {
            w.u32(self.to)?;
            self.answers.iter().try_for_each(|answer| answer.write(w))
        })
    }
}

#[derive(Debug)]
pub(super) struct DelayedAcks<P> {
    /// The port that uses delayed acks.
    pub(super) port: Option<u8>,
    /// The pending batches, ordered by deadline. A batch that has not been piggybacked by its deadline is sent in a
    /// packet of its own.
    waiting: Vec<(Instant, Target<P>, AckBatch)>,
}

impl<P: PartialEq> DelayedAcks<P> {
    pub(super) fn new() -> Self {
        Self { port: None, waiting: Vec::new() }
    }

    /// Adds an ack. Returns a batch if it must be sent immediately.
    pub(super) fn add(
        &mut self,
        now: Instant,
        config: &Config,
        target: Target<P>,
        new: AckBatch,
    ) -> Option<(Target<P>, AckBatch)> {
        let known = self.waiting.iter().position(|(_, other, batch)| other.addr == target.addr && batch.to == new.to);
        let index = known.unwrap_or(self.waiting.len());
        match self.waiting.get_mut(index) {
            Some((_, _, batch)) => new.answers.iter().for_each(|answer| batch.answers.push(*answer)),
            None => self.waiting.push((now + delay(config), target, new)),
        }

        // A message counts against its sender's `direct.max_pending_per_peer` until it is acked, so cap the number of
        // delayed acks at an eighth of that limit.
        let max_answers = MAX_WAITING.min(config.direct.max_pending_per_peer / 8);
        (index == MAX_SENDERS || self.waiting[index].2.answers.len() >= max_answers).then(|| self.remove(index))
    }

    /// Writes the delayed acks for an address, if they fit.
    pub(super) fn write(&mut self, addr: &P, packet: &mut Writer<'_>) {
        self.waiting.retain(|(_, target, batch)| target.addr != *addr || batch.write(packet).is_err());
    }

    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        self.waiting.first().map(|(at, ..)| *at)
    }

    pub(super) fn pop_due(&mut self, now: Instant) -> Option<(Target<P>, AckBatch)> {
        (self.poll_timeout()? <= now).then(|| self.remove(0))
    }

    fn remove(&mut self, index: usize) -> (Target<P>, AckBatch) {
        let (_, target, batch) = self.waiting.remove(index);
        (target, batch)
    }
}
