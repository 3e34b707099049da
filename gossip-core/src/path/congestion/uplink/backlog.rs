//! Estimates when the uplink will have carried all that this node has sent, from how late answers come behind how many
//! bytes.

use core::time::Duration;

use gossip_collections::SmallVec;

use crate::random::Rng;
use crate::time::Instant;

/// Microseconds that the slowest uplink, of 200 kbit/s, takes for a byte. They are assumed until answers were measured.
const SLOWEST: u64 = 40;
/// The assumption counts as much as an answer behind so many bytes.
const ASSUMED: u64 = 100;
/// Number of bytes that count. So answers to small packets do not outweigh one that came behind many bytes.
const MEMORY: u64 = 64 << 10;
/// While the queue is longer than this, the node sends only what failure detection needs. Until answers tell how fast the
/// uplink is, the queue may be longer: 32 kB leave the slowest one by then.
const ROOM: Duration = Duration::from_millis(300);
const FIRST_ROOM: Duration = Duration::from_millis(1300);
/// Both limits are lower if members have little patience with a silent one, but not for less patience than this.
const LEAST_PATIENCE: Duration = Duration::from_secs(1);
/// The queue may be longer by this many times the jitter. Answers cannot tell a shorter one from none, so a fast uplink
/// would count as a slow one for ever.
const CLEAR: u32 = 8;
/// Answers behind fewer bytes do not tell how fast the uplink is, so the queue is not measured.
const MIN_SAMPLE_BYTES: u64 = 1000;
/// Time after which the speed of the uplink is not known any more, and after which a question counts as lost.
const SPEED_LIFETIME: Duration = Duration::from_secs(10);
/// One answer raises the estimated speed at most by this factor. Otherwise the next packets could fill a slow uplink
/// for seconds before their answers come.
const MAX_SPEEDUP: u32 = 4;
/// An uplink counts as this many times faster than a load that it has carried without a queue.
const LOAD_HEADROOM: u64 = 4;
/// Longest time over which such a load is measured.
const MAX_LOAD_TIME: Duration = Duration::from_secs(1);
/// Shorter times in the queue are not told from none.
const MIN_QUEUE_TIME: Duration = Duration::from_millis(5);
/// Number of bytes between two questions, while the queue is short and the estimate is steady.
const QUESTION_SPACING: u64 = 8000;
/// Maximum number of questions on their way.
const MAX_QUESTIONS: usize = 4;
/// Longest queue that is believed, in time and in bytes. Nothing may be measured for long while much is sent.
const MAX_QUEUE_TIME: Duration = Duration::from_secs(4);
const MAX_QUEUE_BYTES: u64 = 1 << 20;

#[derive(Debug)]
pub(crate) struct Backlog {
    /// When everything that was sent will have left.
    until: Instant,
    /// Since when the queue has not been empty.
    busy: Instant,
    /// When the last queue that was long enough to measure will have left.
    long_until: Instant,
    /// Variation of round trips without such a queue. A queue must not make room for itself.
    jitter: Duration,
    /// Microseconds by which answers were late, and the bytes that had to leave before them. Both fade.
    late: u64,
    carried: u64,
    /// Until when the speed of the uplink counts as known.
    known_until: Instant,
    /// Whether the last answer has found a queue, and has hardly raised the estimated speed.
    is_steady: bool,
    /// Total bytes sent.
    total: u64,
    /// When the last question that was answered had left, and the total until then.
    left: (Instant, u64),
    /// The questions that measure the queue, the oldest first.
    questions: SmallVec<[Question; MAX_QUESTIONS]>,
    /// Earliest time of the next question.
    ask_at: Instant,
    /// The silence after which others declare this node down.
    patience: Duration,
    /// The results of [`rooms`]. Each packet needs one.
    rooms: [u64; 2],
}

/// Returns for how many microseconds the queue may last: if the speed of the uplink is not known, and if it is.
fn rooms(patience: Duration, jitter: Duration) -> [u64; 2] {
    [patience * 8 / 15, ROOM.min(patience / 8)].map(|room| (room + jitter * CLEAR).min(FIRST_ROOM).as_micros() as u64)
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Question {
    number: u32,
    pub(super) sent: Instant,
    /// Number of bytes before the question that had not left by the estimate.
    queued: u64,
    /// Total bytes sent before the question.
    total: u64,
    /// Since when the queue had not been empty.
    busy: Instant,
    /// When the answer to a later packet came. The question had left the uplink by then.
    overtaken: Option<Instant>,
}

impl Question {
    /// Returns when the question counts as lost, if an answer takes `patience` without a queue.
    fn lost_at(&self, patience: Duration) -> Instant {
        self.overtaken.map_or(self.sent + SPEED_LIFETIME, |at| at + patience)
    }
}

impl Backlog {
    pub(crate) fn new(now: Instant, patience: Duration) -> Self {
        let patience = patience.max(LEAST_PATIENCE);
        Self {
            until: now,
            busy: now,
            long_until: now,
            jitter: Duration::ZERO,
            late: SLOWEST * ASSUMED,
            carried: ASSUMED,
            known_until: now,
            is_steady: false,
            total: 0,
            left: (now, 0),
            questions: SmallVec::new(),
            ask_at: now,
            patience,
            rooms: rooms(patience, Duration::ZERO),
        }
    }

    /// Returns how long the uplink takes for a number of bytes.
    pub(crate) fn time_for(&self, bytes: u64) -> Duration {
        Duration::from_micros(bytes * self.late / self.carried)
    }

    pub(crate) fn sent(&mut self, now: Instant, bytes: usize) {
        if self.until <= now {
            self.busy = now;
        }
        self.until = self.leaves_at(now, bytes);
        self.total += bytes as u64;
        if self.is_long(now) {
            self.long_until = self.until;
        }
    }

    /// Takes in the variation of round trips, after an answer to a packet that was sent then.
    pub(crate) fn note_jitter(&mut self, sent: Instant, jitter: Duration) {
        if self.long_until <= sent {
            (self.jitter, self.rooms) = (jitter, rooms(self.patience, jitter));
        }
    }

    /// Returns the variation of round trips that no queue of this node explains.
    #[cfg(feature = "broadcast")]
    pub(crate) fn jitter(&self) -> Duration {
        self.jitter
    }

    /// Returns when a packet that is sent now will have left.
    pub(crate) fn leaves_at(&self, now: Instant, bytes: usize) -> Instant {
        let leaves = self.until.max(now).as_micros().saturating_add(bytes as u64 * self.late / self.carried);
        Instant::from_micros(leaves).min(now + MAX_QUEUE_TIME)
    }

    /// Returns how long a packet waits behind a number of bytes.
    #[cfg(feature = "broadcast")]
    pub(crate) fn wait_behind(&self, bytes: u64) -> Duration {
        self.time_for(bytes).min(MAX_QUEUE_TIME)
    }

    /// Returns the number of bytes that have not left.
    pub(crate) fn bytes(&self, now: Instant) -> u64 {
        let micros = self.until.as_micros().saturating_sub(now.as_micros());
        (micros * self.carried / self.late.max(1)).min(MAX_QUEUE_BYTES)
    }

    /// Returns when packets that failure detection does not need may be sent.
    #[inline]
    pub(crate) fn has_room_at(&self) -> Instant {
        let room = self.rooms[usize::from(self.until <= self.known_until)];
        Instant::from_micros(self.until.as_micros().saturating_sub(room))
    }

    /// Returns how long the queue may be at a moment. A ping and its answer may each wait that long.
    #[cfg(feature = "broadcast")]
    pub(crate) fn room(&self, at: Instant) -> Duration {
        Duration::from_micros(self.rooms[usize::from(at <= self.known_until)])
    }

    /// Whether the queue takes three quarters of its room.
    #[cfg(feature = "broadcast")]
    pub(crate) fn is_nearly_full(&self, now: Instant) -> bool {
        self.until.since(now) >= self.room(now) * 3 / 4
    }

    /// Returns the earliest time of the next question.
    pub(crate) fn ask_at(&self) -> Instant {
        self.ask_at
    }

    /// Whether the queue is long enough to measure it.
    fn is_long(&self, now: Instant) -> bool {
        self.bytes(now) >= MIN_SAMPLE_BYTES
    }

    /// Whether it is time to measure the queue. While that has much room, one question in several packets is enough.
    /// More would take a large share of a socket that accepts few packets.
    pub(crate) fn needs_measuring(&self, now: Instant) -> bool {
        let is_fresh = self.is_steady && self.until <= self.known_until && self.total - self.left.1 < QUESTION_SPACING;
        self.is_long(now) && !(is_fresh && self.until.since(now) < ROOM / 4)
    }

    /// Whether a question has not been answered yet.
    pub(crate) fn is_asking(&self) -> bool {
        !self.questions.is_empty()
    }

    /// Returns the number of a question that should now measure the queue, if any. Without a queue, the answer takes
    /// `patience` at most.
    pub(crate) fn ask(&mut self, now: Instant, patience: Duration, rng: &mut Rng) -> Option<u32> {
        self.questions.retain(|question| now < question.lost_at(patience));
        self.plan_question(patience);
        if now < self.ask_at {
            return None;
        }
        if self.questions.len() == MAX_QUESTIONS - 1 && self.questions[0].overtaken.is_none() {
            // Nobody answers: the first question still waits in the queue, or all were lost.
            let first = self.questions[0];
            self.waited(now, first, now.since(first.sent).saturating_sub(patience).min(MAX_QUEUE_TIME), MAX_QUEUE_TIME);
        }
        let number = rng.u32();
        self.questions.push(Question {
            number,
            sent: now,
            queued: self.bytes(now),
            total: self.total,
            busy: self.busy,
            overtaken: None,
        });
        self.plan_question(patience);
        Some(number)
    }

    /// Sets the time of the next question. The wait doubles with each one that has no answer.
    fn plan_question(&mut self, patience: Duration) {
        self.ask_at = match self.questions.as_slice() {
            [] => Instant::ZERO,
            open @ [first, ..] if open.len() == MAX_QUESTIONS => first.lost_at(patience),
            open @ [.., last] => last.sent + patience * (1 << open.len()) / 2,
        };
    }

    /// Takes in an answer to any packet that was sent then. Earlier questions do not wait in the queue any more.
    pub(super) fn passed(&mut self, now: Instant, sent: Instant) {
        for question in self.questions.iter_mut().filter(|question| question.sent < sent) {
            question.overtaken.get_or_insert(now);
            self.ask_at = Instant::ZERO;
        }
    }

    /// Takes out the question with this number. Those before it count as lost.
    pub(super) fn take(&mut self, number: u32) -> Option<Question> {
        let at = self.questions.iter().position(|question| question.number == number)?;
        let question = self.questions[at];
        self.questions.drain(..=at);
        self.ask_at = Instant::ZERO;
        Some(question)
    }

    /// Whether everything had left by then that was sent before.
    pub(super) fn was_empty(&self, at: Instant) -> bool {
        self.until <= at
    }

    /// Whether the queue was never empty since the last question had left.
    pub(super) fn is_continued(&self, question: &Question) -> bool {
        question.busy <= self.left.0
    }

    /// Takes in that a question waited in the queue for `least` to `most`. The estimate changes only if it is outside.
    /// Returns how long the question waited by the new estimate.
    pub(super) fn waited(&mut self, now: Instant, question: Question, least: Duration, most: Duration) -> Duration {
        let most = most.max(MIN_QUEUE_TIME);
        let former_estimate = self.time_for(MEMORY);
        let time = self.time_for(question.queued).max(least).min(most);
        let ((last, carried), left) = (self.left, question.sent + time);
        // If the queue was empty against the estimate, the time since the last question tells the load, not the speed.
        let was_empty = time.max(self.jitter) <= MIN_QUEUE_TIME;
        if was_empty || !self.is_continued(&question) {
            self.measure(now, question.queued, time);
        } else {
            let (bytes, apart, spread) = (question.total - carried, left.since(last), most.saturating_sub(least));
            self.measure(now, bytes, self.time_for(bytes).max(apart.saturating_sub(spread)).min(apart + spread));
        }
        // On a short path, answers come often enough to raise the estimate in time.
        let is_long_path = now.since(question.sent) > ROOM / 4;
        if cfg!(feature = "broadcast") && is_long_path && most <= MIN_QUEUE_TIME + self.jitter * 2 {
            self.carried_without_queue(now, question.total.saturating_sub(carried), left.since(last), former_estimate);
        }
        self.is_steady = !was_empty && self.time_for(MEMORY) >= former_estimate * 7 / 8;
        self.left = (left, question.total);
        self.until =
            (left + self.time_for((self.total - question.total).min(MAX_QUEUE_BYTES))).min(now + MAX_QUEUE_TIME);
        time
    }

    /// Takes in that many bytes have left within some time, and that no queue has remained. The estimate then stays ahead
    /// of that load. Otherwise it would hold back a transfer that doubles its rate in each long round trip.
    ///
    /// `former` is the time for [`MEMORY`] bytes before this answer, which may have raised the estimate already.
    fn carried_without_queue(&mut self, now: Instant, bytes: u64, time: Duration, former: Duration) {
        if bytes < MEMORY || time > MAX_LOAD_TIME {
            return;
        }
        let counted = bytes.min(MAX_QUEUE_BYTES);
        let by_load = time.as_micros() as u64 * counted / bytes / LOAD_HEADROOM;
        let least = former.as_micros() as u64 * counted / MEMORY / u64::from(MAX_SPEEDUP);
        let time = Duration::from_micros(by_load.max(least));
        if time < self.time_for(counted) {
            self.measure(now, counted, time);
        }
    }

    /// Takes in that an answer came this late, to a packet that left behind so many bytes.
    pub(crate) fn measure(&mut self, now: Instant, bytes: u64, late: Duration) {
        let bytes = bytes.clamp(1, MAX_QUEUE_BYTES);
        let (most, queued) = (SLOWEST * bytes, self.bytes(now));
        if late.saturating_add(self.jitter) < self.time_for(bytes) / MAX_SPEEDUP {
            // A queue cannot make an answer early. So this one disproves the estimate, and earlier ones count less.
            let counted = self.carried.min(bytes * u64::from(MAX_SPEEDUP));
            (self.late, self.carried) = (self.late * counted / self.carried, counted);
        }
        let late = late.max(self.time_for(bytes) / MAX_SPEEDUP);
        (self.late, self.carried) = (self.late + (late.as_micros() as u64).min(most), self.carried + bytes);
        if self.carried > MEMORY {
            (self.late, self.carried) = (self.late * MEMORY / self.carried, MEMORY);
        }
        if bytes >= MIN_SAMPLE_BYTES {
            self.known_until = now + SPEED_LIFETIME;
        }
        if queued > 0 {
            self.until = now + self.time_for(queued);
        }
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;

    use super::*;

    const PATIENCE: Duration = Duration::from_millis(2500);

    /// Sends packets of 600 bytes over an uplink, three at a time, and measures the answers. Returns how long the node
    /// thinks that the uplink takes for the next one.
    fn learn(bytes_per_second: u64, rounds: u64) -> Duration {
        let mut backlog = Backlog::new(Instant::ZERO, PATIENCE);
        for now in (1..=rounds).map(|second| Instant::from_micros(second * 1_000_000)) {
            for place in 1..=3 {
                let queued = backlog.bytes(now) + 600;
                backlog.sent(now, 600);
                let late = Duration::from_micros(place * 600_000_000 / bytes_per_second);
                backlog.measure(now + late, queued, late);
            }
        }
        let now = Instant::from_micros((rounds + 1) * 1_000_000);
        backlog.leaves_at(now, 600).since(now)
    }

    #[test]
    fn neither_empty_messages_nor_hours_without_an_answer_upset_it() {
        let (mut backlog, now) = (Backlog::new(Instant::ZERO, PATIENCE), Instant::from_micros(1_000_000));
        (0..100).for_each(|_| backlog.measure(now, 0, Duration::ZERO));
        (0..100).for_each(|_| backlog.measure(now, u64::MAX, Duration::MAX));
        (0..1_000_000).for_each(|_| backlog.sent(now, 1 << 16));
        assert_eq!(backlog.leaves_at(now, 1), now + MAX_QUEUE_TIME);
        backlog.measure(now, backlog.bytes(now), Duration::ZERO);
        assert!(backlog.leaves_at(now, 1) <= now + MAX_QUEUE_TIME);
    }

    /// Sends as much as there is room for, over an uplink with this speed, for ten seconds. Returns the bytes sent, and
    /// the longest queue in milliseconds after the first second.
    fn fill(bytes_per_second: u64) -> (u64, u64) {
        let (mut backlog, mut rng) = (Backlog::new(Instant::ZERO, PATIENCE), Rng::new([5; 32]));
        let (mut free, mut sent, mut longest, mut answers) = (0, 0, 0, Vec::new());
        for micros in (0..10_000_000).step_by(1000) {
            let now = Instant::from_micros(micros);
            answers.retain(|(at, number)| {
                let question = if *at <= micros { backlog.take(*number) } else { None };
                let wait = |question: Question| now.since(question.sent).saturating_sub(Duration::from_millis(20));
                question.map(|it| backlog.waited(now, it, wait(it), wait(it)));
                *at > micros
            });
            while backlog.has_room_at() <= now {
                backlog.sent(now, 1000);
                sent += 1000;
                free = micros.max(free) + 1_000_000_000 / bytes_per_second;
                if backlog.needs_measuring(now) {
                    let number = backlog.ask(now, Duration::from_millis(30), &mut rng);
                    answers.extend(number.map(|number| (free + 20_000, number)));
                }
            }
            longest = if micros > 1_000_000 { longest.max(free.saturating_sub(micros) / 1000) } else { longest };
        }
        (sent, longest)
    }

    #[test]
    fn an_uplink_is_kept_busy_with_a_short_queue() {
        for speed in [30_000, 100_000, 300_000, 3_000_000, 30_000_000] {
            let (sent, longest) = fill(speed);
            assert!(sent > speed * 8 && longest < 1000, "{sent} at {speed}, queue of {longest} ms");
        }
    }

    #[test]
    fn lost_questions_are_no_queue_if_later_packets_were_answered() {
        let time_after_losses = |is_answered| {
            let (mut backlog, mut rng) = (Backlog::new(Instant::ZERO, PATIENCE), Rng::new([5; 32]));
            (0..100).for_each(|_| backlog.measure(Instant::ZERO, 30_000, MIN_QUEUE_TIME / 5));
            for now in (1..=6).map(|second| Instant::ZERO + Duration::from_secs(second)) {
                backlog.sent(now, 30_000);
                let is_asked = backlog.ask(now, Duration::from_millis(20), &mut rng).is_some();
                if is_answered {
                    assert!(is_asked, "lost questions make room");
                    backlog.passed(now + MIN_QUEUE_TIME * 2, now + MIN_QUEUE_TIME);
                }
            }
            backlog.time_for(30_000)
        };
        assert!(time_after_losses(true) < MIN_QUEUE_TIME);
        assert!(time_after_losses(false) > ROOM / 2);
    }

    #[test]
    #[cfg(feature = "broadcast")]
    fn the_queue_is_shorter_where_members_have_little_patience() {
        let rooms = |millis| {
            let backlog = Backlog::new(Instant::ZERO, Duration::from_millis(millis));
            [Instant::ZERO, Instant::ZERO + SPEED_LIFETIME].map(|at| backlog.room(at).as_millis())
        };
        assert_eq!([10, 1000, 2500, 60_000].map(rooms), [[125, 533], [125, 533], [300, 1300], [300, 1300]]);
    }

    #[test]
    fn a_few_early_answers_outweigh_many_late_ones() {
        let (mut backlog, now) = (Backlog::new(Instant::ZERO, PATIENCE), Instant::ZERO);
        (0..100).for_each(|_| backlog.measure(now, 1000, Duration::from_millis(30)));
        (0..20).for_each(|_| backlog.measure(now, 300, Duration::ZERO));
        assert!(backlog.time_for(1000) < Duration::from_millis(3), "{backlog:?}");
    }

    #[test]
    fn the_speed_of_the_uplink_is_learnt_from_answers() {
        assert_eq!(learn(1, 0), Duration::from_millis(24), "the slowest uplink");
        let slow = learn(50_000, 5);
        assert!((8..20).contains(&slow.as_millis()), "12 ms: {slow:?}");
        assert!(learn(100_000_000, 5) < Duration::from_millis(1));
    }
}
