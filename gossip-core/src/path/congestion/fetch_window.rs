//! The congestion window of a partner: how many parts may be requested from it at a time. A queue of a few milliseconds
//! (LEDBAT, RFC 6817) does not hold up urgent packets. Loss counts only beside a queue, or if it is very high.

use core::time::Duration;

use crate::time::Instant;

/// Least target delay of a queue: 10 ms, in units of 64 microseconds. RFC 6817 §2.5 allows 100 ms, but several hops add
/// up. Where round trips vary more than that anyway, the target follows their variation.
const MIN_TARGET_DELAY: i32 = 10_000 / 64;
/// Largest target delay: 200 ms. Stamps wrap around after four seconds.
const MOST_TARGET: i32 = 20 * MIN_TARGET_DELAY;
/// Units in which windows are counted, per part.
const PIECES: u32 = 64;
const INITIAL_WINDOW: u32 = 4 * PIECES;
const MIN_WINDOW: u32 = PIECES;
const MAX_WINDOW: u32 = 128 * PIECES;
/// The shortest delay seen counts for one to two of these periods.
const BASE_DELAY_PERIOD: Duration = Duration::from_secs(10);
/// The shortest of at least this many delays is the queue. The rest is jitter (CURRENT_FILTER of RFC 6817 §2.5).
const FILTER: u8 = 16;
/// Number of parts after which losses are judged.
const LOSS_SAMPLE: u8 = 32;

#[derive(Debug)]
pub(crate) struct Window {
    size: u32,
    target: i32,
    /// How much the delays of two parts in a row differ (RFC 3550 §6.4.1). `last` is the last delay.
    jitter: i32,
    last: i32,
    /// Whether the window doubles each round trip, until a queue shows.
    slow_start: bool,
    /// Whether the last part showed a queue.
    has_queue: bool,
    /// The first delay, from which the others are counted, because clocks differ.
    reference: Option<u16>,
    /// The shortest delay of this period and of the one before.
    base: [i32; 2],
    base_since: Instant,
    /// The shortest of the last delays and of those before. `samples` is the number of the last ones.
    recent: [i32; 2],
    samples: u8,
    /// Number of parts that came since losses were last judged. `lost` counts the lost ones.
    came: u8,
    lost: u8,
    /// When the window was last made much smaller.
    cut: Instant,
}

/// Unit of stamps in microseconds.
pub(crate) const STAMP_MICROS: i64 = 64;

/// Returns the stamp that a part sent at this instant has.
pub(crate) fn stamp(now: Instant) -> u16 {
    (now.as_micros() / STAMP_MICROS as u64) as u16
}

impl Window {
    /// Creates the window of a path whose round trips vary by `variation` even without a queue.
    pub(crate) fn new(now: Instant, variation: Duration) -> Self {
        let variation = variation.as_micros().min(1_000_000) as i32 / STAMP_MICROS as i32;
        Self {
            size: INITIAL_WINDOW,
            target: (variation * 4).clamp(MIN_TARGET_DELAY, MOST_TARGET),
            jitter: variation * 4,
            last: 0,
            slow_start: true,
            has_queue: false,
            reference: None,
            base: [i32::MAX; 2],
            base_since: now,
            recent: [i32::MAX; 2],
            samples: 0,
            came: 0,
            lost: 0,
            cut: now,
        }
    }

    /// Returns the size of the window in parts.
    pub(crate) fn parts(&self) -> usize {
        (self.size / PIECES) as usize
    }

    /// Takes a part that came. `sent` is its stamp by the partner's clock, and `rtt` is the round trip.
    pub(crate) fn came(&mut self, now: Instant, sent: u16, rtt: Duration) {
        self.count(now, false);
        let delay = stamp(now).wrapping_sub(sent);
        let reference = *self.reference.get_or_insert(delay);
        let delay = i32::from(delay.wrapping_sub(reference) as i16);
        if now > self.base_since + BASE_DELAY_PERIOD {
            self.base = [i32::MAX, self.base[0]];
            self.base_since = now;
        }
        self.base[0] = self.base[0].min(delay);
        if self.samples == FILTER {
            (self.samples, self.recent) = (0, [i32::MAX, self.recent[0]]);
        }
        self.samples += 1;
        self.recent[0] = self.recent[0].min(delay);
        // A queue changes little from one part to the next. Larger differences are jitter.
        self.jitter += ((delay - self.last).abs() - self.jitter) / 16;
        self.last = delay;
        let late = if self.jitter > MIN_TARGET_DELAY / 2 { self.recent[0].min(self.recent[1]) } else { delay };
        let queue = late - self.base[0].min(self.base[1]);
        self.has_queue = queue >= self.target / 2;
        if self.slow_start && !self.has_queue {
            self.size = (self.size + PIECES).min(MAX_WINDOW);
            return;
        }
        self.slow_start = false;
        if queue > 2 * self.target && now > self.cut + rtt {
            self.cut = now;
            self.size = (self.size * 3 / 4).max(MIN_WINDOW);
            return;
        }
        // A whole window of parts makes it grow by one part at most.
        let off = ((self.target - queue) * PIECES as i32 / self.target).max(-(PIECES as i32));
        let step = off * PIECES as i32 / self.size.max(PIECES) as i32;
        self.size = self.size.saturating_add_signed(step).clamp(MIN_WINDOW, MAX_WINDOW);
    }

    pub(crate) fn lost(&mut self, now: Instant) {
        self.count(now, true);
    }

    fn count(&mut self, now: Instant, lost: bool) {
        self.came += u8::from(!lost);
        self.lost += u8::from(lost);
        if self.came + self.lost < LOSS_SAMPLE {
            return;
        }
        if self.lost > if self.has_queue { LOSS_SAMPLE / 4 } else { LOSS_SAMPLE / 2 } {
            // A queue overflows. It may be too short to show as delay.
            self.slow_start = false;
            self.cut = now;
            self.size = (self.size / 2).max(MIN_WINDOW);
        }
        (self.came, self.lost) = (0, 0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const RTT: Duration = Duration::from_millis(50);

    /// Simulates a path whose queue grows with the window and drains at `rate` parts per round trip. Returns the delay.
    fn settle(window: &mut Window, rate: usize, rounds: u64) -> i32 {
        let mut queue = 0;
        for round in 0..rounds {
            for _ in 0..window.parts() {
                let now = Instant::from_micros(100_000 * (round + 1));
                let late = 1000 + queue as u64 * 50_000 / rate as u64;
                window.came(now, stamp(Instant::from_micros(now.as_micros() - late)), RTT);
            }
            queue = (queue + window.parts()).saturating_sub(rate).min(window.parts());
        }
        (queue * 50_000 / rate / 1000) as i32
    }

    #[test]
    fn the_window_follows_what_the_way_carries_and_its_queue_stays_short() {
        for rate in [8, 40] {
            let mut window = Window::new(Instant::ZERO, Duration::ZERO);
            let queue = settle(&mut window, rate, 300);
            assert!((rate * 3 / 4..rate * 2).contains(&window.parts()), "{} of {rate}", window.parts());
            assert!(queue <= 45, "{queue} ms");
        }
    }

    #[test]
    fn jitter_is_no_queue() {
        // A node that has just started knows nothing of the jitter yet.
        for (known, most) in [(RTT / 3, 60_000), (Duration::ZERO, 30_000)] {
            let mut rng = crate::random::Rng::new([1; 32]);
            let mut window = Window::new(Instant::ZERO, known);
            for at in 0..3000 {
                let (sent, late) = (100_000 + 1000 * at, rng.below(most) as u64);
                window.came(Instant::from_micros(sent + late), stamp(Instant::from_micros(sent)), RTT);
            }
            assert!(window.parts() > 50, "{} after {known:?}", window.parts());
        }
    }

    #[test]
    fn loss_counts_if_it_is_high_beside_a_queue_or_very_high() {
        for (tenths, queue, shrinks) in [(1, 6000, false), (4, 0, false), (4, 6000, true), (6, 0, true)] {
            let mut window = Window::new(Instant::ZERO, Duration::ZERO);
            for at in 0..400 {
                let now = Instant::from_micros(1000 * at + if at < 100 { 100_000 } else { 100_000 + queue });
                if at >= 100 && at % 10 < tenths {
                    window.lost(now);
                } else {
                    window.came(now, stamp(Instant::from_micros(1000 * at)), RTT);
                }
            }
            assert_eq!(window.parts() < 16, shrinks, "{tenths} tenths, {queue} µs: {}", window.parts());
        }
    }
}
