//! Detects a saturated uplink from queueing delay, and limits the sending rate.
//!
//! If the RTT to every peer is above its idle value, the queue must be between this node and the network. The node then
//! sends below the uplink's capacity until the queue drains, so that probes and refutations of suspicion are not
//! delayed. Loss is ignored, because it says little about queueing (see LEDBAT, RFC 6817).

mod backlog;

use core::time::Duration;

use self::backlog::Backlog;
use crate::lane::Lane;
use crate::time::{Instant, micros};

/// Queueing delay up to this value is tolerated, as RFC 6817 §2.5 allows.
const TOLERATED_DELAY: Duration = Duration::from_millis(100);
/// Number of RTT samples per *evaluation*, a periodic check for a queue. The lowest delay among the samples is
/// attributed to queueing, and anything above it to jitter.
const SAMPLES_PER_EVALUATION: u8 = 8;
/// If the queueing delay is above this value, an evaluation needs only half of `SAMPLES_PER_EVALUATION` samples.
const LONG_DELAY: Duration = Duration::from_millis(300);
/// Minimum interval between evaluations.
const MIN_ADJUST_INTERVAL: Duration = Duration::from_millis(250);
/// A rate limit expires if there is no evaluation for this long, plus twice the queueing delay.
const LIMIT_LIFETIME: Duration = Duration::from_secs(2);
/// A peer's base RTT is the minimum over the current and previous periods of this length.
const BASE_RTT_PERIOD: Duration = Duration::from_secs(20);
/// The lowest limit, in bytes per second: an uplink of 32 kbit/s.
const MIN_RATE: u64 = 4096;
/// Number of peers whose base RTT is tracked.
const PEERS: usize = 16;
/// Number of checkpoints kept. Each records the total bytes sent so far, for measuring past sending rates.
const CHECKPOINTS: usize = 64;
/// Minimum interval between checkpoints.
const CHECKPOINT_INTERVAL: Duration = Duration::from_millis(250);
/// The suspicion timeout is extended to this multiple of the highest recent queueing delay, up to
/// [`MAX_EXTENDED_TIMEOUT`].
const DELAY_MULTIPLIER: u32 = 8;
/// Upper bound on the extended suspicion timeout. A member that keeps its queue short responds within this time, even
/// on the slowest uplink.
const MAX_EXTENDED_TIMEOUT: Duration = Duration::from_millis(2500);
/// How long a delay counts as recent.
const RECENT: Duration = Duration::from_secs(5);

/// A peer's minimum RTT in the current and previous periods.
#[derive(Clone, Copy, Debug)]
struct BaseRtt {
    peer: usize,
    heard: Instant,
    since: Instant,
    shortest: [Duration; 2],
    /// Whether any sample was taken while the uplink queue was empty.
    without_queue: bool,
}

impl BaseRtt {
    fn shortest(&self) -> Duration {
        self.shortest[0].min(self.shortest[1])
    }

    /// Adds an RTT sample, and returns how far it exceeds the base RTT.
    fn delay(&mut self, now: Instant, rtt: Duration) -> Duration {
        self.heard = now;
        if now >= self.since + BASE_RTT_PERIOD {
            (self.since, self.shortest) = (now, [rtt, self.shortest[0]]);
        }
        self.shortest[0] = self.shortest[0].min(rtt);
        rtt - self.shortest()
    }
}

/// A packet's send time and queueing delay.
#[derive(Clone, Copy, Debug)]
struct QueueSample {
    sent: Instant,
    delay: Duration,
}

/// A limit on the sending rate.
#[derive(Clone, Copy, Debug)]
struct UplinkLimit {
    bytes_per_second: u64,
    since: Instant,
    /// Smoothed uplink capacity in bytes per second.
    capacity: u64,
    /// The capacity that was measured when the limit was imposed.
    initial_capacity: u64,
    /// The first sample taken after this node slowed to below a third of `initial_capacity`. If the delay does not fall
    /// from there, the queue is not in this node's uplink.
    first: Option<QueueSample>,
}

/// The peer used for queue probes, and its estimated RTT without queueing.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ProbedPeer {
    pub(crate) peer: usize,
    path: Duration,
    since: Instant,
}

/// The state of the uplink that all packets of this node share.
#[derive(Debug)]
pub(crate) struct Uplink {
    peers: [Option<BaseRtt>; PEERS],
    /// Number of samples since the last evaluation.
    answers: u8,
    /// The total delay of the samples since the last evaluation.
    delays: Duration,
    /// The peers that have provided a sample since the last evaluation, as a bit mask of indices into `peers`.
    answered: u16,
    /// The sample with the lowest delay since the last evaluation.
    shortest: Option<QueueSample>,
    evaluated_at: Instant,
    /// The minimum delay that an evaluation typically finds even if this node's uplink has no queue, for example
    /// because of jitter.
    usual: Duration,
    /// The jitter: a moving average of how far the mean delay of an evaluation exceeds its minimum delay.
    pub(crate) jitter: Duration,
    /// The highest recent delay, and when it expires.
    longest: (Duration, Instant),
    /// The queueing delay found by the last evaluation, if any.
    queue: Option<QueueSample>,
    /// A ring buffer of checkpoints of the total bytes sent.
    sent: [(Instant, u64); CHECKPOINTS],
    /// The index of the latest checkpoint in `sent`.
    newest: usize,
    total: u64,
    limit: Option<UplinkLimit>,
    pub(crate) backlog: Backlog,
    pub(crate) probed_peer: Option<ProbedPeer>,
}

impl Uplink {
    /// Creates the state of an idle uplink. Other members declare this node down if it is silent for
    /// `suspicion_timeout`.
    pub(crate) fn new(now: Instant, suspicion_timeout: Duration) -> Self {
        Self {
            peers: [None; PEERS],
            answers: 0,
            delays: Duration::ZERO,
            answered: 0,
            shortest: None,
            evaluated_at: now,
            usual: Duration::ZERO,
            jitter: Duration::ZERO,
            longest: (Duration::ZERO, now),
            queue: None,
            sent: [(now, 0); CHECKPOINTS],
            newest: 0,
            total: 0,
            limit: None,
            backlog: Backlog::new(now, suspicion_timeout),
            probed_peer: None,
        }
    }

    /// Returns the rate limit in bytes per second while the uplink is saturated. The limit expires unless new samples
    /// confirm it.
    #[inline]
    pub(crate) fn limit(&mut self, now: Instant) -> Option<u64> {
        self.limit?;
        let queue = self.queue.map_or(Duration::ZERO, |queue| queue.delay);
        self.limit.take_if(|_| now > self.evaluated_at + LIMIT_LIFETIME + queue * 2);
        self.limit.map(|limit| limit.bytes_per_second)
    }

    /// Returns the minimum suspicion timeout that allows for recent queueing delay, with a margin because other members
    /// may have longer queues.
    pub(crate) fn min_suspicion_timeout(&self, now: Instant) -> Duration {
        let (delay, until) = self.longest;
        if now < until { delay.saturating_mul(DELAY_MULTIPLIER).min(MAX_EXTENDED_TIMEOUT) } else { Duration::ZERO }
    }

    /// Whether there was heavy queueing recently, in which case missing acks do not imply packet loss.
    #[cfg(feature = "broadcast")]
    pub(crate) fn shows_queues(&self, now: Instant) -> bool {
        self.limit.is_some() || now < self.longest.1 && self.longest.0 > LONG_DELAY
    }

    fn record_delay(&mut self, now: Instant, delay: Duration) {
        if delay >= self.longest.0 || now >= self.longest.1 {
            self.longest = (delay, now + RECENT);
        }
    }

    /// Counts a sent packet. Frames are excluded from the backlog, because they may be blocked by a receiver that is
    /// not reading.
    pub(crate) fn sent(&mut self, now: Instant, lane: Lane, bytes: usize) {
        if now >= self.sent[self.newest].0 + CHECKPOINT_INTERVAL {
            self.newest = (self.newest + 1) % CHECKPOINTS;
            self.sent[self.newest] = (now, self.total);
        }
        self.total += bytes as u64;
        if lane == Lane::Datagram {
            self.backlog.sent(now, bytes);
        }
    }

    /// Adds an RTT sample from a packet that the peer acked immediately. `alone` is true if this node has no other
    /// peer.
    pub(crate) fn answered(&mut self, now: Instant, peer: usize, rtt: Duration, alone: bool) {
        let without_queue = self.backlog.was_empty(now.saturating_sub(rtt));
        self.backlog.on_ack(now, now.saturating_sub(rtt));
        let Some(index) = self.peers.iter().position(|base| base.is_some_and(|base| base.peer == peer)) else {
            // This peer has no base RTT yet. Evict the least recently heard peer to track it.
            let oldest = self.peers.iter_mut().min_by_key(|base| base.map(|base| base.heard));
            oldest.into_iter().for_each(|base| {
                *base = Some(BaseRtt { peer, heard: now, since: now, shortest: [rtt; 2], without_queue });
            });
            return;
        };
        let Some(base) = &mut self.peers[index] else { return };
        let delay = base.delay(now, rtt);
        base.without_queue |= without_queue;
        self.record_delay(now, delay);
        if self.answers < u8::MAX {
            (self.answers, self.delays) = (self.answers + 1, self.delays + delay);
        }
        self.answered |= 1 << index;
        if self.shortest.is_none_or(|shortest| delay < shortest.delay) {
            let sent = Instant::from_micros(now.as_micros().saturating_sub(rtt.as_micros() as u64));
            self.shortest = Some(QueueSample { sent, delay });
        }
        // Require samples from several peers, because a single slow peer may be congested itself.
        let needed = if self.shortest.is_some_and(|queue| queue.delay > LONG_DELAY) {
            SAMPLES_PER_EVALUATION / 2
        } else {
            SAMPLES_PER_EVALUATION
        };
        let enough = self.answers >= needed && (alone || self.answered.count_ones() > 1);
        if enough && now >= self.evaluated_at + MIN_ADJUST_INTERVAL {
            let mean = core::mem::take(&mut self.delays) / u32::from(self.answers);
            (self.evaluated_at, self.answers, self.answered) = (now, 0, 0);
            if let Some(queue) = self.shortest.take() {
                self.jitter = (self.jitter * 7 + mean.saturating_sub(queue.delay)) / 8;
                self.evaluate(now, queue);
            }
        }
    }

    /// Handles an ack, and returns whether it belongs to a queue probe. `round_trip` is the peer's usual RTT, and
    /// `timeout` is the highest RTT expected without queueing.
    pub(crate) fn handle_probe_ack(
        &mut self,
        now: Instant,
        number: u32,
        peer: Option<usize>,
        (round_trip, timeout): (Duration, Duration),
    ) -> bool {
        let Some(probe) = self.backlog.take(number) else { return false };
        let base = self.peers.iter().flatten().find(|base| Some(base.peer) == peer);
        let same = self
            .probed_peer
            .filter(|probed_peer| Some(probed_peer.peer) == peer && now < probed_peer.since + BASE_RTT_PERIOD);
        let shortest = base.map_or(round_trip, |base| base.shortest().min(round_trip));
        let is_known = base.is_some_and(|base| base.without_queue);
        let (shortest, longest) = match same {
            Some(ProbedPeer { path, .. }) => (path.saturating_sub(self.jitter), path + self.jitter),
            None => (shortest, if is_known { shortest + self.jitter } else { shortest.max(timeout) }),
        };
        let rtt = now.since(probe.sent);
        let waited =
            self.backlog.record_queue_delay(now, probe, rtt.saturating_sub(longest), rtt.saturating_sub(shortest));
        self.record_delay(now, rtt.saturating_sub(longest));
        self.probed_peer = match same {
            Some(same) => Some(ProbedPeer { path: same.path.min(rtt), ..same }),
            None => peer.map(|peer| ProbedPeer { peer, path: rtt.saturating_sub(waited), since: now }),
        };
        true
    }

    fn evaluate(&mut self, now: Instant, queue: QueueSample) {
        if queue.delay <= TOLERATED_DELAY + self.usual * 2 + self.jitter {
            self.queue = None;
            return self.relax(now, queue.delay);
        }
        let before = *self.queue.get_or_insert(queue);
        let took = (queue.sent + queue.delay).since(before.sent + before.delay);
        if queue.sent <= before.sent || took < MIN_ADJUST_INTERVAL * 2 {
            // The samples are too close together, so jitter would dominate the measurement.
            return;
        }
        self.queue = Some(queue);
        // The queue never drained between the two packets, so this rate is the uplink's capacity.
        let measured = self.rate(before.sent, queue.sent, took);
        if self.limit.is_none() && measured < MIN_RATE / 2 {
            // No uplink is this slow, so the delay must be due to jitter or other traffic.
            self.queue = None;
            return self.relax(now, queue.delay);
        }
        let new = UplinkLimit {
            bytes_per_second: 0,
            since: now,
            capacity: measured,
            initial_capacity: measured,
            first: None,
        };
        let mut limit = self.limit.unwrap_or(new);
        limit.capacity = limit.capacity / 4 * 3 + measured / 4;
        // If the queue is in this uplink, it shrinks once the node sends less than a third of the rate that caused it.
        let sends_little =
            self.rate(before.sent, queue.sent, queue.sent.since(before.sent)) < limit.initial_capacity / 3;
        limit.first = limit.first.or(Some(before)).filter(|_| sends_little);
        if limit.first.is_some_and(|first| is_persistent(first, queue)) {
            // The delay persists although this node has slowed down, so the queue is elsewhere, for example at the
            // peers. Lift the limit.
            self.usual = queue.delay;
            self.limit = None;
            return;
        }
        let share = if queue.delay > LONG_DELAY { 2 } else { 3 };
        limit.bytes_per_second = (limit.capacity / 4 * share).max(MIN_RATE);
        self.limit = Some(limit);
    }

    /// Returns the bytes sent between `from` and `until`, divided by `time`, in bytes per second.
    fn rate(&self, from: Instant, until: Instant, time: Duration) -> u64 {
        let bytes = self.sent_until(until) - self.sent_until(from);
        bytes.saturating_mul(1_000_000) / (time.as_micros() as u64).max(1)
    }

    /// Handles an evaluation that found no queue: raises the limit, and removes it once it no longer constrains
    /// sending.
    fn relax(&mut self, now: Instant, delay: Duration) {
        let Some(limit) = &mut self.limit else {
            self.usual = (self.usual * 31 + delay) / 32;
            return;
        };
        let (since, allowed) = (limit.since, limit.bytes_per_second);
        let time = now.since(since);
        if time < MIN_ADJUST_INTERVAL {
            return;
        }
        // Increase slowly near the rate that last caused queueing, and quickly beyond it.
        let part = match allowed * 8 / limit.capacity.max(1) {
            ..7 => 16,
            7..9 => 64,
            _ => 8,
        };
        (limit.since, limit.bytes_per_second, limit.first) = (now, allowed + allowed / part, None);
        let sent = self.total - self.sent_until(since);
        if u128::from(sent) * 2_000_000 < u128::from(allowed) * time.as_micros() {
            self.limit = None;
        }
    }

    /// Returns the total bytes sent by `at`, interpolated between checkpoints and clamped to the oldest one.
    fn sent_until(&self, at: Instant) -> u64 {
        let mut later = (self.evaluated_at.max(at), self.total);
        for age in 0..CHECKPOINTS {
            let (moment, bytes) = self.sent[(self.newest + CHECKPOINTS - age) % CHECKPOINTS];
            if moment <= at {
                let whole = micros(later.0.since(moment)).max(1);
                let part = micros(at.since(moment)).min(whole);
                return bytes + (later.1 - bytes).saturating_mul(part) / whole;
            }
            later = (moment, bytes);
        }
        later.1
    }
}

/// Whether the queue is failing to drain: over a sufficiently long interval, the delay fell by less than an eighth of
/// that interval.
fn is_persistent(first: QueueSample, queue: QueueSample) -> bool {
    let time = queue.sent.since(first.sent);
    time > MIN_ADJUST_INTERVAL * 4 + queue.delay / 4 && queue.delay + time / 8 > first.delay
}

#[cfg(test)]
mod tests {
    use alloc::collections::BTreeSet;

    use super::*;
    use crate::random::Rng;

    const SUSPICION_TIMEOUT: Duration = Duration::from_millis(2500);

    /// A node that sends packets of 500 bytes to four peers over an uplink, for a minute.
    struct Trial {
        /// The offered load in bytes per second.
        load: u64,
        /// The uplink's capacity in bytes per second.
        rate: u64,
        /// Maximum jitter in milliseconds.
        jitter: usize,
        /// The delay in milliseconds that a remote queue adds to all responses after the first 20 seconds.
        elsewhere: u64,
    }

    /// Measurements from the second half of a trial.
    #[derive(Debug)]
    struct Outcome {
        /// The mean queueing delay in milliseconds.
        mean: u64,
        /// The highest queueing delay in milliseconds.
        longest: u64,
        /// Bytes sent per second.
        sent: u64,
        /// How long a rate limit was in effect, in milliseconds.
        limited: u64,
    }

    fn run(trial: &Trial, rng: &mut Rng) -> Outcome {
        let (mut uplink, mut answers) =
            (Uplink::new(Instant::ZERO, SUSPICION_TIMEOUT), BTreeSet::<(u64, u64, usize)>::new());
        let (mut free, mut tokens) = (0_u64, 0_u64);
        let mut outcome = Outcome { mean: 0, longest: 0, sent: 0, limited: 0 };
        for millis in 0..60_000_u64 {
            let (now, second_half) = (Instant::from_micros(millis * 1000), millis >= 30_000);
            while let Some((due, sent, peer)) = answers.first().copied().filter(|(due, ..)| *due <= millis * 1000) {
                answers.remove(&(due, sent, peer));
                uplink.answered(Instant::from_micros(due), peer, Duration::from_micros(due - sent), false);
            }
            tokens = (tokens + uplink.limit(now).unwrap_or(u64::MAX).min(trial.load)).min(2_000_000);
            while tokens >= 500_000 {
                tokens -= 500_000;
                free = free.max(millis * 1000) + 500_000_000 / trial.rate;
                uplink.sent(now, Lane::Datagram, 500);
                let peer = rng.below(4);
                let late = rng.below(trial.jitter * 1000 + 1) as u64
                    + if millis > 20_000 { trial.elsewhere * 1000 } else { 0 };
                answers.insert((free + 20_000 * (peer as u64 + 1) + late, millis * 1000, peer));
                outcome.sent += if second_half { 500 } else { 0 };
            }
            outcome.limited += u64::from(second_half && uplink.limit(now).is_some());
            let queue = if second_half { free.saturating_sub(millis * 1000) / 1000 } else { 0 };
            (outcome.mean, outcome.longest) = (outcome.mean + queue, outcome.longest.max(queue));
        }
        Outcome { mean: outcome.mean / 30_000, sent: outcome.sent / 30, ..outcome }
    }

    #[test]
    fn an_uplink_that_is_offered_too_much_keeps_a_short_queue_and_stays_busy() {
        let mut rng = Rng::new([14; 32]);
        for _ in 0..60 {
            let rate = 8000 << rng.below(8);
            let load = rate * (11 + rng.below(40) as u64) / 10;
            let trial = Trial { load, rate, jitter: rng.below(150), elsewhere: 0 };
            let outcome = run(&trial, &mut rng);
            let fits = outcome.mean < 400 && outcome.longest < 2500 && outcome.sent > rate * 6 / 10;
            assert!(fits, "{load} over {rate}, jitter {}: {outcome:?}", trial.jitter);
        }
    }

    #[test]
    fn uplink_with_spare_capacity_is_not_limited() {
        let mut rng = Rng::new([14; 32]);
        for _ in 0..60 {
            let load = 4000 << rng.below(8);
            let trial = Trial { load, rate: load * 10, jitter: rng.below(1000), elsewhere: 0 };
            let outcome = run(&trial, &mut rng);
            let fits = outcome.sent > load * 9 / 10 && outcome.limited < 3000;
            assert!(fits, "{load}, jitter {}: {outcome:?}", trial.jitter);
        }
    }

    #[test]
    fn late_answers_to_a_node_that_hardly_sends_set_no_limit() {
        let mut uplink = Uplink::new(Instant::ZERO, SUSPICION_TIMEOUT);
        for tenth in 0..600_u64 {
            let now = Instant::from_micros(tenth * 100_000);
            uplink.sent(now, Lane::Datagram, 100);
            uplink.answered(now, tenth as usize % 2, Duration::from_millis(if tenth < 100 { 50 } else { 450 }), false);
            assert_eq!(uplink.limit(now), None, "after {tenth} tenths of a second");
        }
    }

    #[test]
    fn a_limit_far_above_the_rate_that_caused_it_rises_fast() {
        let mut uplink = Uplink::new(Instant::ZERO, SUSPICION_TIMEOUT);
        let since = Instant::ZERO;
        uplink.limit =
            Some(UplinkLimit { bytes_per_second: 9000, since, capacity: 9000, initial_capacity: 9000, first: None });
        for span in 1..=40 {
            let now = since + MIN_ADJUST_INTERVAL * span;
            uplink.sent(now, Lane::Stream, 1 << 20);
            uplink.relax(now, Duration::ZERO);
        }
        assert!(uplink.limit.is_some_and(|limit| limit.bytes_per_second > 200_000), "{:?}", uplink.limit);
    }

    #[test]
    fn remote_queue_does_not_throttle_this_node_for_long() {
        let mut rng = Rng::new([14; 32]);
        for _ in 0..20 {
            let elsewhere = 200 + rng.below(2000) as u64;
            let trial = Trial { load: 50_000, rate: 1_000_000, jitter: 10, elsewhere };
            let outcome = run(&trial, &mut rng);
            assert!(outcome.sent > 45_000, "{elsewhere} ms: {outcome:?}");
        }
    }

    #[test]
    fn unconfirmed_limit_expires() {
        let evaluated_at = Instant::from_micros(1_000_000);
        let mut uplink = Uplink::new(evaluated_at, SUSPICION_TIMEOUT);
        uplink.limit = Some(UplinkLimit {
            bytes_per_second: 9000,
            since: evaluated_at,
            capacity: 12_000,
            initial_capacity: 12_000,
            first: None,
        });
        assert_eq!(uplink.limit(evaluated_at + LIMIT_LIFETIME), Some(9000));
        assert_eq!(uplink.limit(evaluated_at + LIMIT_LIFETIME * 2), None);
    }

    #[test]
    fn probes_measure_the_uplink_without_a_known_base_rtt() {
        let (mut uplink, mut rng, mut longest) = (Uplink::new(Instant::ZERO, SUSPICION_TIMEOUT), Rng::new([14; 32]), 0);
        let (mut free, mut answers) = (0_u64, BTreeSet::new());
        for millis in 0..10_000_u64 {
            let now = Instant::from_micros(millis * 1000);
            while let Some((_, number)) = answers.first().copied().filter(|(due, _)| *due <= millis) {
                answers.pop_first();
                uplink.handle_probe_ack(now, number, Some(0), (Duration::from_millis(30), Duration::from_millis(500)));
            }
            while uplink.backlog.has_capacity_at() <= now {
                uplink.sent(now, Lane::Datagram, 1000);
                free = free.max(millis) + 25;
                let number = uplink.backlog.ask(now, Duration::from_millis(500), &mut rng);
                answers.extend(number.map(|number| (free + 30, number)));
            }
            longest = if millis > 5000 { longest.max(free.saturating_sub(millis)) } else { 0 };
        }
        assert!((200..400).contains(&longest), "{longest} ms");
    }

    #[test]
    fn queueing_delay_temporarily_extends_the_suspicion_timeout() {
        let (mut uplink, at) =
            (Uplink::new(Instant::ZERO, SUSPICION_TIMEOUT), |second: u64| Instant::from_micros(second * 1_000_000));
        let timeout = [(1, 30), (2, 30), (3, 230), (4, 40), (5, 930), (10, 40)].map(|(second, millis)| {
            uplink.answered(at(second), 0, Duration::from_millis(millis), false);
            uplink.min_suspicion_timeout(at(second)).as_millis()
        });
        assert_eq!(timeout, [0, 0, 1600, 1600, 2500, 80]);
        assert_eq!(uplink.min_suspicion_timeout(at(15)), Duration::ZERO);
    }
}
