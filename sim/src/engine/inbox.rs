//! The receive buffer of a node. Packets wait here while the process is suspended, reads late or is busy.

use std::collections::VecDeque;
use std::time::Duration;

use gossip_core::{Instant, Lane};

/// Packets in order of arrival, each with the earliest instant at which it may be read.
#[derive(Debug, Default)]
pub(super) struct Inbox {
    waiting: VecDeque<Packet>,
    bytes: usize,
    /// Maximum number of queued bytes. Further datagrams are dropped.
    limit: usize,
    delay: Duration,
    /// Time that each packet keeps the process busy, and the end of the latest such time.
    processing: Duration,
    busy: Instant,
}

/// A packet that has arrived.
#[derive(Debug, PartialEq)]
pub(super) struct Packet {
    readable: Instant,
    pub(super) from: u64,
    pub(super) lane: Lane,
    pub(super) bytes: Vec<u8>,
}

impl Inbox {
    pub(super) fn new(limit: usize, processing: Duration) -> Self {
        Self { limit, processing, ..Self::default() }
    }

    /// Whether a packet that arrives now is read immediately.
    pub(super) fn is_prompt(&self, now: Instant) -> bool {
        self.waiting.is_empty() && self.delay.is_zero() && self.busy <= now
    }

    /// Marks the process as busy with a packet.
    pub(super) fn handle(&mut self, now: Instant) {
        self.busy = now + self.processing;
    }

    /// Time at which the next packet can be read, if packets keep the process busy.
    pub(super) fn next(&self) -> Option<Instant> {
        self.waiting.front().filter(|_| !self.processing.is_zero()).map(|packet| packet.readable.max(self.busy))
    }

    /// Queues a packet and returns when it may be read. Returns the packet itself if the buffer is full.
    pub(super) fn push(&mut self, now: Instant, from: u64, lane: Lane, bytes: Vec<u8>) -> Result<Instant, Vec<u8>> {
        if lane == Lane::Datagram && self.bytes + bytes.len() > self.limit {
            return Err(bytes);
        }
        // Sockets return packets in order of arrival.
        let readable = (now + self.delay).max(self.waiting.back().map_or(now, |last| last.readable));
        self.bytes += bytes.len();
        self.waiting.push_back(Packet { readable, from, lane, bytes });
        Ok(readable.max(self.busy))
    }

    /// Removes the next packet that may be read.
    pub(super) fn pop(&mut self, now: Instant) -> Option<Packet> {
        self.waiting.front().filter(|packet| packet.readable <= now && self.busy <= now)?;
        let packet = self.waiting.pop_front()?;
        self.bytes -= packet.bytes.len();
        Some(packet)
    }

    pub(super) fn clear(&mut self) {
        self.waiting.clear();
        self.bytes = 0;
    }

    /// Delays the reading of all further packets by this much more.
    pub(super) fn slow_down(&mut self, delay: Duration) {
        self.delay += delay;
    }

    /// Ends a delay. If no other one remains, all queued packets may be read immediately.
    pub(super) fn speed_up(&mut self, delay: Duration, now: Instant) {
        self.delay = self.delay.saturating_sub(delay);
        if self.delay.is_zero() {
            self.waiting.iter_mut().for_each(|packet| packet.readable = packet.readable.min(now));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn second(second: u64) -> Instant {
        Instant::from_micros(second * 1_000_000)
    }

    fn push(inbox: &mut Inbox, at: u64, from: u64, bytes: Vec<u8>) -> Result<Instant, Vec<u8>> {
        inbox.push(second(at), from, Lane::Datagram, bytes)
    }

    fn read(inbox: &mut Inbox, at: u64) -> Vec<u64> {
        std::iter::from_fn(|| inbox.pop(second(at))).map(|packet| packet.from).collect()
    }

    #[test]
    fn what_is_late_comes_in_order_and_not_before_its_time() {
        let mut inbox = Inbox::new(4_000_000, Duration::ZERO);
        inbox.slow_down(Duration::from_secs(5));
        assert_eq!(push(&mut inbox, 1, 7, vec![0]), Ok(second(6)));
        assert_eq!(push(&mut inbox, 2, 8, vec![0]), Ok(second(7)));
        assert_eq!((read(&mut inbox, 5), read(&mut inbox, 6), read(&mut inbox, 9)), (vec![], vec![7], vec![8]));
    }

    #[test]
    fn nothing_overtakes_what_waits() {
        let mut inbox = Inbox::new(4_000_000, Duration::ZERO);
        inbox.slow_down(Duration::from_secs(5));
        push(&mut inbox, 1, 7, vec![0]).unwrap();
        inbox.slow_down(Duration::from_secs(1));
        inbox.speed_up(Duration::from_secs(5), second(2));
        assert_eq!(push(&mut inbox, 2, 8, vec![0]), Ok(second(6)), "its own delay alone would end at 3 s");
        assert!(!inbox.is_prompt(second(2)));
    }

    #[test]
    fn who_is_late_no_more_reads_all_at_once() {
        let mut inbox = Inbox::new(4_000_000, Duration::ZERO);
        inbox.slow_down(Duration::from_secs(5));
        push(&mut inbox, 1, 7, vec![0]).unwrap();
        inbox.speed_up(Duration::from_secs(5), second(2));
        assert_eq!(read(&mut inbox, 2), [7]);
        assert!(inbox.is_prompt(second(2)));
    }

    #[test]
    fn a_full_socket_drops_what_comes_and_keeps_what_it_has() {
        let mut inbox = Inbox::new(4_000_000, Duration::ZERO);
        for _ in 0..4000 {
            assert!(push(&mut inbox, 1, 7, vec![0; 1000]).is_ok());
        }
        assert_eq!(push(&mut inbox, 1, 8, vec![1]), Err(vec![1]));
        assert_eq!(inbox.pop(second(1)).map(|packet| packet.from), Some(7));
        assert!(push(&mut inbox, 1, 8, vec![1]).is_ok());
    }

    #[test]
    fn a_busy_process_reads_one_packet_after_the_other() {
        let mut inbox = Inbox::new(4_000_000, Duration::from_secs(2));
        assert!(inbox.is_prompt(second(1)));
        inbox.handle(second(1));
        assert!(!inbox.is_prompt(second(2)));
        assert_eq!(push(&mut inbox, 2, 7, vec![0]), Ok(second(3)));
        push(&mut inbox, 2, 8, vec![0]).unwrap();
        assert_eq!(inbox.pop(second(2)), None);
        assert_eq!(inbox.pop(second(3)).map(|packet| packet.from), Some(7));
        inbox.handle(second(3));
        assert_eq!((inbox.pop(second(3)), inbox.next()), (None, Some(second(5))));
    }
}
