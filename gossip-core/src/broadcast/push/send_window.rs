//! A delay-based congestion window for messages pushed to neighbours. Like LEDBAT (RFC 6817 §2.4), it targets a small
//! queueing delay on this node's uplink, so that adverts and probes are never stuck behind messages. Messages beyond
//! the window wait inside the node, where they can still be dropped.
//!
//! Each neighbour has its own downlink, so the bytes in flight are also limited per neighbour. That limit shrinks if
//! the downlink's queue overflows.

use core::time::Duration;

use crate::broadcast::message::HistoryIndex;
use crate::broadcast::overlay::slots::{LinkSlot, MAX_LINKS, Slots};
use crate::path::congestion::limit::{Limit, QueueSensor};
use crate::time::Instant;

/// Target queueing delay, measured as the increase in RTT over an idle path.
const TARGET_DELAY: Duration = Duration::from_millis(25);
/// Initial window size, in bytes of messages.
const INITIAL_WINDOW: u32 = 128 << 10;
/// Minimum window size, in bytes.
const MIN_WINDOW: u32 = 32 << 10;
/// Maximum window size, in bytes.
const MAX_WINDOW: u32 = 16 << 20;
/// Interval between window adjustments.
const ADJUST_INTERVAL: Duration = Duration::from_millis(25);
/// The base RTT is the minimum over the current and previous intervals of this length.
const BASE_RTT_INTERVAL: Duration = Duration::from_secs(10);

/// Measurements of the path to a neighbour.
#[derive(Clone, Copy, Debug)]
struct LinkPath {
    /// Number of unacknowledged bytes.
    in_flight: u32,
    /// The message being timed, its send time, and the number of bytes queued on the uplink at that time.
    timed: Option<(HistoryIndex, Instant, u64)>,
    /// Minimum RTT in the current `BASE_RTT_INTERVAL`, and in the previous one.
    base: [Duration; 2],
    limit: Limit,
    sensor: QueueSensor,
}

const UNKNOWN: LinkPath =
    LinkPath { in_flight: 0, timed: None, base: [Duration::MAX; 2], limit: Limit::NONE, sensor: QueueSensor::NEW };

/// A measured round trip.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RttSample {
    pub(crate) rtt: Duration,
    /// How far the sample exceeds the base RTT.
    pub(crate) late: Duration,
    /// Number of bytes that the uplink had to send up to and including the message.
    pub(crate) queued: u64,
}

#[derive(Debug)]
pub(crate) struct SendWindow {
    limit: u32,
    in_flight: u32,
    paths: [LinkPath; MAX_LINKS],
    /// Neighbours that are blocked by the window.
    waiting: Slots,
    /// Start of the current adjustment interval.
    interval_start: Instant,
    /// Minimum queueing delay in the current interval.
    late: Option<Duration>,
    /// Peak number of bytes in flight in the current interval.
    most: u32,
    /// Whether the window has blocked a message in the current interval.
    was_full: bool,
    base_since: Instant,
    /// Whether the queueing delay exceeded the target in the last adjustment interval.
    is_congested: bool,
}

impl SendWindow {
    pub(crate) fn new() -> Self {
        Self {
            limit: INITIAL_WINDOW,
            in_flight: 0,
            paths: [UNKNOWN; MAX_LINKS],
            waiting: Slots::default(),
            interval_start: Instant::ZERO,
            late: None,
            most: 0,
            was_full: false,
            base_since: Instant::ZERO,
            is_congested: false,
        }
    }

    /// Whether the queueing delay exceeded the target in the last interval.
    pub(crate) fn is_congested(&self) -> bool {
        self.is_congested
    }

    /// Whether another message may be sent to a neighbour. If not, marks the neighbour as blocked.
    pub(crate) fn has_capacity(&mut self, slot: LinkSlot) -> bool {
        let path = &self.paths[usize::from(slot)];
        if path.in_flight as usize >= path.limit.bytes() {
            self.waiting.insert(slot);
            return false;
        }
        // A single neighbour may use at most half of the window, so that an unresponsive one cannot block the others.
        let room = self.in_flight < self.limit && path.in_flight < self.limit / 2;
        if !room {
            self.waiting.insert(slot);
            self.was_full = true;
        }
        room
    }

    /// Returns and clears the set of blocked neighbours. Returns an empty set if the window is still full.
    pub(crate) fn take_waiting(&mut self) -> Slots {
        if self.in_flight < self.limit { core::mem::take(&mut self.waiting) } else { Slots::default() }
    }

    pub(crate) fn wrote(&mut self, slot: LinkSlot, bytes: u32) {
        self.in_flight += bytes;
        self.most = self.most.max(self.in_flight);
        self.paths[usize::from(slot)].in_flight += bytes;
    }

    /// Starts timing a message, unless another is being timed on this link. `queued` is the uplink backlog in bytes,
    /// including the message.
    pub(crate) fn time(&mut self, now: Instant, index: HistoryIndex, slot: LinkSlot, queued: u64) {
        self.paths[usize::from(slot)].timed.get_or_insert((index, now, queued));
    }

    fn left(&mut self, slot: LinkSlot, bytes: u32) {
        self.in_flight -= bytes;
        self.paths[usize::from(slot)].in_flight -= bytes;
    }

    /// Removes a message from the window when this node stops waiting for its ack.
    pub(crate) fn abandon(&mut self, index: HistoryIndex, slot: LinkSlot, bytes: u32) {
        self.left(slot, bytes);
        self.paths[usize::from(slot)].timed.take_if(|(timed, ..)| *timed == index);
    }

    /// Records the delivery of a message that was sent only once.
    pub(crate) fn on_arrival(&mut self, slot: LinkSlot, bytes: u32, rtt: Duration) {
        let path = &mut self.paths[usize::from(slot)];
        path.sensor.sample(rtt);
        path.limit.on_arrival(bytes as usize, path.in_flight as usize, path.sensor.has_queue());
    }

    pub(crate) fn on_loss(&mut self, now: Instant, slot: LinkSlot, sent_at: Instant, bytes: u32) {
        let path = &mut self.paths[usize::from(slot)];
        path.limit.on_loss(now, sent_at, bytes as usize, path.in_flight as usize, path.sensor.has_queue());
    }

    pub(crate) fn forget(&mut self, slot: LinkSlot) {
        self.paths[usize::from(slot)] = UNKNOWN;
        self.waiting.remove(slot);
    }

    /// Removes an acked message, and returns its RTT sample if it was timed. `shortest` is the link's minimum RTT so
    /// far. Any extra delay up to the `usual` argument counts as jitter rather than queueing.
    pub(crate) fn acknowledged(
        &mut self,
        now: Instant,
        index: HistoryIndex,
        slot: LinkSlot,
        bytes: u32,
        (shortest, usual): (Duration, Duration),
    ) -> Option<RttSample> {
        self.left(slot, bytes);
        let (_, at, queued) = self.paths[usize::from(slot)].timed.take_if(|(timed, ..)| *timed == index)?;
        let rtt = now.since(at);
        if now > self.base_since + BASE_RTT_INTERVAL {
            self.paths.iter_mut().for_each(|path| path.base = [Duration::MAX, path.base[0]]);
            self.base_since = now;
        }
        let base = &mut self.paths[usize::from(slot)].base;
        if *base == [Duration::MAX; 2] {
            base[0] = shortest;
        }
        base[0] = base[0].min(rtt);
        // Use the minimum delay, because a queue at this node delays all acks, whereas a queue at a neighbour delays
        // only that neighbour's acks.
        let late = rtt - base[0].min(base[1]);
        let queue = late.saturating_sub(usual);
        self.late = Some(self.late.map_or(queue, |before| before.min(queue)));
        if now >= self.interval_start + ADJUST_INTERVAL {
            self.adjust(now);
        }
        Some(RttSample { rtt, late, queued })
    }

    fn adjust(&mut self, now: Instant) {
        let late = self.late.take().unwrap_or_default().min(TARGET_DELAY * 2);
        let (target, late) = (TARGET_DELAY.as_micros() as u64, late.as_micros() as u64);
        self.is_congested = late > target && self.most > MIN_WINDOW;
        if late > target {
            self.limit = ((u64::from(self.limit.min(self.most)) * target / late) as u32).max(MIN_WINDOW);
        } else if self.was_full {
            let more = u64::from(self.limit) * (target - late) / target;
            self.limit = self.limit.saturating_add(more as u32).min(MAX_WINDOW);
        }
        (self.interval_start, self.most, self.was_full) = (now, self.in_flight, false);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const IDLE: Duration = Duration::from_millis(20);

    /// Sends 300-byte messages over each of `paths` in turn, through an uplink of `rate` bytes per millisecond. Returns
    /// the final queueing delay in milliseconds. A slow path delays only its own acks.
    fn settle(window: &mut SendWindow, rate: u64, paths: &[Duration]) -> u64 {
        let (mut free, mut acks) = (0, alloc::collections::BTreeSet::<(u64, HistoryIndex, LinkSlot, Duration)>::new());
        let mut index = 0;
        for now in 0..20_000_u64 {
            while let Some((at, of, slot, path)) = acks.first().copied().filter(|(at, ..)| *at <= now * 1000) {
                acks.remove(&(at, of, slot, path));
                window.acknowledged(Instant::from_micros(at), of, slot, 300, (path, Duration::ZERO));
            }
            for slot in 0..paths.len() as LinkSlot {
                while window.has_capacity(slot) && index < (now + 1) * 20 {
                    index += 1;
                    window.wrote(slot, 300);
                    window.time(Instant::from_micros(now * 1000), index, slot, 0);
                    free = free.max(now * 1000) + 300_000 / rate;
                    let path = paths[usize::from(slot)];
                    acks.insert((free + path.as_micros() as u64, index, slot, IDLE));
                }
            }
        }
        free.saturating_sub(20_000_000) / 1000
    }

    #[test]
    fn the_queue_of_an_uplink_stays_short() {
        let mut window = SendWindow::new();
        let queue = settle(&mut window, 1250, &[IDLE; 4]);
        assert!((5..60).contains(&queue), "{queue} ms");
    }

    #[test]
    fn fast_uplink_is_not_throttled() {
        let mut window = SendWindow::new();
        assert_eq!(settle(&mut window, 12_500, &[IDLE; 4]), 0);
        assert!(window.has_capacity(0));
    }

    #[test]
    fn one_slow_neighbour_does_not_shrink_the_window() {
        let mut window = SendWindow::new();
        settle(&mut window, 12_500, &[IDLE, IDLE, IDLE * 8]);
        assert!(window.limit >= INITIAL_WINDOW, "{}", window.limit);
    }

    #[test]
    fn jitter_does_not_make_the_window_smaller() {
        let late = Duration::from_millis(60);
        let limits = [Duration::ZERO, late].map(|usual| {
            let mut window = SendWindow::new();
            for index in 1..100 {
                let sent = Instant::from_micros(index * 50_000);
                window.wrote(0, MIN_WINDOW);
                window.time(sent, index, 0, 0);
                let rtt = if index == 1 { IDLE } else { IDLE + late };
                window.acknowledged(sent + rtt, index, 0, MIN_WINDOW, (IDLE, usual));
            }
            window.limit
        });
        assert_eq!(limits, [MIN_WINDOW, INITIAL_WINDOW]);
    }

    #[test]
    fn unresponsive_neighbour_does_not_block_others() {
        let mut window = SendWindow::new();
        let now = Instant::from_micros(1);
        let mut indices = 1..10_000;
        while window.has_capacity(7) {
            window.wrote(7, 300);
            window.time(now, indices.next().expect("a limit"), 7, 0);
        }
        assert!(window.has_capacity(1));
        indices.for_each(|index| {
            window.wrote(1, 300);
            window.time(now, index, 1, 0);
            window.acknowledged(now + IDLE, index, 1, 300, (IDLE, Duration::ZERO));
        });
        assert!(window.has_capacity(1));
    }
}
