//! The window limits how many bytes are on their way to neighbours unacknowledged. It allows a small delay of this
//! node's uplink (as LEDBAT, RFC 6817 §2.4), so that adverts and probes never wait long behind messages. All other
//! messages wait in this node, where they can still be dropped.
//!
//! Neighbours share no downlink. So each also has a limit of its own, which shrinks if its queue overflows.

use core::time::Duration;

use crate::broadcast::message::MessagePlace;
use crate::broadcast::overlay::slots::{LinkSlot, MAX_LINKS, Slots};
use crate::path::congestion::limit::{Limit, QueueSensor};
use crate::time::Instant;

/// Delay of acknowledgements, compared to an idle path, that the window aims at.
const TARGET_DELAY: Duration = Duration::from_millis(25);
/// Initial, minimum and maximum size in bytes of messages.
const INITIAL_WINDOW: u32 = 128 << 10;
const MIN_WINDOW: u32 = 32 << 10;
const MAX_WINDOW: u32 = 16 << 20;
/// Interval between adjustments of the size.
const ADJUST_INTERVAL: Duration = Duration::from_millis(25);
/// Interval in which the shortest round trip is measured. It counts until the end of the next interval.
const BASE_RTT_INTERVAL: Duration = Duration::from_secs(10);

/// Measurements of the path to a neighbour.
#[derive(Clone, Copy, Debug)]
struct LinkPath {
    /// Number of unacknowledged bytes.
    on_way: u32,
    /// The message whose round trip is being measured, when it was written, and the bytes queued in this node then.
    timed: Option<(MessagePlace, Instant, u64)>,
    /// Shortest round trip in the current interval, and in the previous one.
    base: [Duration; 2],
    limit: Limit,
    sensor: QueueSensor,
}

const UNKNOWN: LinkPath =
    LinkPath { on_way: 0, timed: None, base: [Duration::MAX; 2], limit: Limit::NONE, sensor: QueueSensor::NEW };

/// A measured round trip.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Measured {
    pub(crate) took: Duration,
    /// How much longer it took than the shortest one.
    pub(crate) late: Duration,
    /// The number of bytes that left this node before the answer could come.
    pub(crate) queued: u64,
}

#[derive(Debug)]
pub(crate) struct Window {
    limit: u32,
    on_way: u32,
    ways: [LinkPath; MAX_LINKS],
    /// Neighbours that have to wait.
    waiting: Slots,
    /// Start of the current span, its shortest delay, its highest `on_way`, and whether anything had to wait.
    span: Instant,
    late: Option<Duration>,
    most: u32,
    was_full: bool,
    base_since: Instant,
    /// Whether the last span was late.
    is_congested: bool,
}

impl Window {
    pub(crate) fn new() -> Self {
        Self {
            limit: INITIAL_WINDOW,
            on_way: 0,
            ways: [UNKNOWN; MAX_LINKS],
            waiting: Slots::default(),
            span: Instant::ZERO,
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

    /// Whether another message may go to a neighbour. If not, the neighbour is noted as waiting.
    pub(crate) fn has_room(&mut self, slot: LinkSlot) -> bool {
        let way = &self.ways[usize::from(slot)];
        if way.on_way as usize >= way.limit.bytes() {
            self.waiting.insert(slot);
            return false;
        }
        // A neighbour that does not answer must not block the others.
        let room = self.on_way < self.limit && way.on_way < self.limit / 2;
        if !room {
            self.waiting.insert(slot);
            self.was_full = true;
        }
        room
    }

    /// Takes the neighbours that had to wait, once there is room.
    pub(crate) fn take_waiting(&mut self) -> Slots {
        if self.on_way < self.limit { core::mem::take(&mut self.waiting) } else { Slots::default() }
    }

    pub(crate) fn wrote(&mut self, slot: LinkSlot, bytes: u32) {
        self.on_way += bytes;
        self.most = self.most.max(self.on_way);
        self.ways[usize::from(slot)].on_way += bytes;
    }

    /// Times the round trip of a message, unless another one is timed. `queued` bytes have to leave, its own included.
    pub(crate) fn time(&mut self, now: Instant, place: MessagePlace, slot: LinkSlot, queued: u64) {
        self.ways[usize::from(slot)].timed.get_or_insert((place, now, queued));
    }

    fn left(&mut self, slot: LinkSlot, bytes: u32) {
        self.on_way -= bytes;
        self.ways[usize::from(slot)].on_way -= bytes;
    }

    /// Removes a message whose acknowledgement is no longer awaited.
    pub(crate) fn gave_up(&mut self, place: MessagePlace, slot: LinkSlot, bytes: u32) {
        self.left(slot, bytes);
        self.ways[usize::from(slot)].timed.take_if(|(timed, ..)| *timed == place);
    }

    /// Notes that the only copy of a message has reached a neighbour.
    pub(crate) fn on_arrival(&mut self, slot: LinkSlot, bytes: u32, took: Duration) {
        let way = &mut self.ways[usize::from(slot)];
        way.sensor.sample(took);
        way.limit.on_arrival(bytes as usize, way.on_way as usize, way.sensor.has_queue());
    }

    pub(crate) fn on_loss(&mut self, now: Instant, slot: LinkSlot, sent_at: Instant, bytes: u32) {
        let way = &mut self.ways[usize::from(slot)];
        way.limit.on_loss(now, sent_at, bytes as usize, way.on_way as usize, way.sensor.has_queue());
    }

    pub(crate) fn forget(&mut self, slot: LinkSlot) {
        self.ways[usize::from(slot)] = UNKNOWN;
        self.waiting.remove(slot);
    }

    /// Removes an acknowledged message. Returns its round trip, if measured. `shortest` is the path's shortest so far,
    /// and an answer that comes later by up to `usual` shows no queue.
    pub(crate) fn acknowledged(
        &mut self,
        now: Instant,
        place: MessagePlace,
        slot: LinkSlot,
        bytes: u32,
        (shortest, usual): (Duration, Duration),
    ) -> Option<Measured> {
        self.left(slot, bytes);
        let (_, at, queued) = self.ways[usize::from(slot)].timed.take_if(|(timed, ..)| *timed == place)?;
        let took = now.since(at);
        if now > self.base_since + BASE_RTT_INTERVAL {
            self.ways.iter_mut().for_each(|way| way.base = [Duration::MAX, way.base[0]]);
            self.base_since = now;
        }
        let base = &mut self.ways[usize::from(slot)].base;
        if *base == [Duration::MAX; 2] {
            base[0] = shortest;
        }
        base[0] = base[0].min(took);
        // A queue at this node delays all acknowledgements, a queue at a neighbour only its own.
        let late = took - base[0].min(base[1]);
        let queue = late.saturating_sub(usual);
        self.late = Some(self.late.map_or(queue, |before| before.min(queue)));
        if now >= self.span + ADJUST_INTERVAL {
            self.adjust(now);
        }
        Some(Measured { took, late, queued })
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
        (self.span, self.most, self.was_full) = (now, self.on_way, false);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const IDLE: Duration = Duration::from_millis(20);

    /// Sends messages of 300 bytes along each of `ways` in turn, over an uplink of `rate` bytes per millisecond.
    /// Returns how many milliseconds its final queue takes. A long way delays only its own acknowledgements.
    fn settle(window: &mut Window, rate: u64, ways: &[Duration]) -> u64 {
        let (mut free, mut acks) = (0, alloc::collections::BTreeSet::<(u64, MessagePlace, LinkSlot, Duration)>::new());
        let mut place = 0;
        for now in 0..20_000_u64 {
            while let Some((at, of, slot, way)) = acks.first().copied().filter(|(at, ..)| *at <= now * 1000) {
                acks.remove(&(at, of, slot, way));
                window.acknowledged(Instant::from_micros(at), of, slot, 300, (way, Duration::ZERO));
            }
            for slot in 0..ways.len() as LinkSlot {
                while window.has_room(slot) && place < (now + 1) * 20 {
                    place += 1;
                    window.wrote(slot, 300);
                    window.time(Instant::from_micros(now * 1000), place, slot, 0);
                    free = free.max(now * 1000) + 300_000 / rate;
                    let way = ways[usize::from(slot)];
                    acks.insert((free + way.as_micros() as u64, place, slot, IDLE));
                }
            }
        }
        free.saturating_sub(20_000_000) / 1000
    }

    #[test]
    fn the_queue_of_an_uplink_stays_short() {
        let mut window = Window::new();
        let queue = settle(&mut window, 1250, &[IDLE; 4]);
        assert!((5..60).contains(&queue), "{queue} ms");
    }

    #[test]
    fn an_uplink_that_bears_everything_is_not_held_up() {
        let mut window = Window::new();
        assert_eq!(settle(&mut window, 12_500, &[IDLE; 4]), 0);
        assert!(window.has_room(0));
    }

    #[test]
    fn a_neighbour_that_answers_late_alone_does_not_make_the_window_smaller() {
        let mut window = Window::new();
        settle(&mut window, 12_500, &[IDLE, IDLE, IDLE * 8]);
        assert!(window.limit >= INITIAL_WINDOW, "{}", window.limit);
    }

    #[test]
    fn jitter_does_not_make_the_window_smaller() {
        let late = Duration::from_millis(60);
        let limits = [Duration::ZERO, late].map(|usual| {
            let mut window = Window::new();
            for place in 1..100 {
                let sent = Instant::from_micros(place * 50_000);
                window.wrote(0, MIN_WINDOW);
                window.time(sent, place, 0, 0);
                let took = if place == 1 { IDLE } else { IDLE + late };
                window.acknowledged(sent + took, place, 0, MIN_WINDOW, (IDLE, usual));
            }
            window.limit
        });
        assert_eq!(limits, [MIN_WINDOW, INITIAL_WINDOW]);
    }

    #[test]
    fn a_neighbour_that_never_answers_keeps_nobody_waiting() {
        let mut window = Window::new();
        let now = Instant::from_micros(1);
        let mut places = 1..10_000;
        while window.has_room(7) {
            window.wrote(7, 300);
            window.time(now, places.next().expect("a limit"), 7, 0);
        }
        assert!(window.has_room(1));
        places.for_each(|place| {
            window.wrote(1, 300);
            window.time(now, place, 1, 0);
            window.acknowledged(now + IDLE, place, 1, 300, (IDLE, Duration::ZERO));
        });
        assert!(window.has_room(1));
    }
}
