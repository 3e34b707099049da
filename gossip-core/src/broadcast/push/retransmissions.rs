//! Enforces a retransmission budget and detects spurious retransmissions, where the ack was merely late. Each spurious
//! retransmission increases the link's timeout, which makes further ones less likely.

use core::time::Duration;

use gossip_collections::VecDeque;

use crate::broadcast::message::HistoryIndex;
use crate::broadcast::overlay::estimate::PathEstimate;
use crate::broadcast::overlay::slots::LinkSlot;
use crate::time::Instant;

/// Maximum size of the retransmission budget. Each ack adds one to the budget, and each retransmission costs one. In
/// the long run, a message is therefore sent at most twice on average, regardless of how the network and the neighbours
/// behave.
const MAX_RETRANSMISSION_BUDGET: u16 = 256;
/// Maximum number of retransmissions tracked for detecting spurious ones.
const MAX_REMEMBERED: usize = 64;

/// The times of the last two attempts to deliver a message to a neighbour.
#[derive(Debug)]
struct Retransmission {
    index: HistoryIndex,
    slot: LinkSlot,
    tries: [Instant; 2],
    /// When the first ack arrived, if it could belong to either attempt.
    answered: Option<Instant>,
}

#[derive(Debug)]
pub(crate) struct Retransmissions {
    budget: u16,
    /// The most recent retransmissions, newest first.
    last: VecDeque<Retransmission>,
    /// Whether any ack has arrived yet.
    pub(crate) is_measured: bool,
}

impl Retransmissions {
    pub(crate) fn new() -> Self {
        Self { budget: MAX_RETRANSMISSION_BUDGET, last: VecDeque::new(), is_measured: false }
    }

    /// Spends one retransmission from the budget. Returns false if it is exhausted.
    pub(crate) fn try_spend_budget(&mut self) -> bool {
        let left = self.budget.checked_sub(1);
        self.budget = left.unwrap_or(0);
        left.is_some()
    }

    /// Adds to the retransmission budget when a message is acknowledged.
    pub(crate) fn earn_retransmission(&mut self) {
        self.budget = (self.budget + 1).min(MAX_RETRANSMISSION_BUDGET);
        self.is_measured = true;
    }

    /// Records a retransmission, or a query whether the message arrived. To start tracking a message, pass the time of
    /// its original transmission as `first`. With `None`, only a message that is already tracked is updated.
    pub(crate) fn record_attempt(&mut self, now: Instant, index: HistoryIndex, slot: LinkSlot, first: Option<Instant>) {
        if let Some(first) = first {
            self.last.truncate(MAX_REMEMBERED - 1);
            self.last.push_front(Retransmission { index, slot, tries: [first, now], answered: None });
        } else if let Some(repeat) = self.last.iter_mut().find(|repeat| (repeat.index, repeat.slot) == (index, slot)) {
            (repeat.tries, repeat.answered) = ([repeat.tries[1], now], None);
        }
    }

    /// Returns a lower bound on an ack's RTT if the ack shows that the timeout was too short.
    ///
    /// An ack that arrives less than the minimum RTT after the last attempt must belong to the previous attempt (the
    /// Eifel algorithm, RFC 3522, uses timestamps for this). An ack that arrives more than a timeout after the last
    /// attempt was delayed in a queue.
    pub(crate) fn detect_spurious_timeout(
        &mut self,
        now: Instant,
        index: HistoryIndex,
        slot: LinkSlot,
        path: &PathEstimate,
        jitter: Duration,
    ) -> Option<Duration> {
        let at = self.last.iter().position(|repeat| (repeat.index, repeat.slot) == (index, slot))?;
        let [before, last] = self.last[at].tries;
        // Allow for jitter. Acks often arrive sooner than the minimum RTT predicts, because that minimum covers only
        // recent samples.
        let soonest = last + path.shortest.saturating_sub(jitter * 3);
        let rtt = if now < soonest { now.since(before) } else { now.since(last) };
        if now < soonest || rtt > path.timeout() {
            self.last.remove(at);
            return Some(rtt);
        }
        self.last[at].answered = Some(now);
        None
    }

    /// Handles a duplicate ack. Like a duplicate SACK (RFC 3708), it shows that both copies arrived and the first ack
    /// was merely late. Returns a lower bound on that ack's RTT.
    pub(crate) fn on_duplicate_ack(&mut self, index: HistoryIndex, slot: LinkSlot) -> Option<Duration> {
        let is_this =
            |repeat: &Retransmission| (repeat.index, repeat.slot) == (index, slot) && repeat.answered.is_some();
        let repeat = self.last.iter().position(is_this).and_then(|at| self.last.remove(at))?;
        repeat.answered.map(|answered| answered.since(repeat.tries[0]))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ack_timing_identifies_spurious_retransmissions() {
        let path = PathEstimate::new(Duration::from_millis(20));
        let shortest = path.shortest;
        let first = Instant::from_micros(1_000_000);
        let again = first + path.timeout();
        let rtt = |after: Duration| {
            let mut repeats = Retransmissions::new();
            repeats.record_attempt(again, 1, 3, Some(first));
            assert_eq!(repeats.detect_spurious_timeout(again + after, 2, 3, &path, Duration::ZERO), None);
            repeats.detect_spurious_timeout(again + after, 1, 3, &path, Duration::ZERO)
        };
        assert_eq!(rtt(shortest / 2), Some(path.timeout() + shortest / 2), "it answers the first one");
        assert_eq!(rtt(shortest), None, "it answers the repeat");
        assert_eq!(rtt(path.timeout() * 3), Some(path.timeout() * 3), "it waited in a queue");
    }

    #[test]
    fn early_ack_within_jitter_belongs_to_the_retransmission() {
        let ms = Duration::from_millis;
        let path = PathEstimate::new(ms(50));
        let mut repeats = Retransmissions::new();
        let again = Instant::ZERO + path.timeout();
        repeats.record_attempt(again, 1, 3, Some(Instant::ZERO));
        assert_eq!(repeats.detect_spurious_timeout(again + ms(30), 1, 3, &path, ms(10)), None);
    }

    #[test]
    fn duplicate_ack_reveals_a_spurious_retransmission() {
        let path = PathEstimate::new(Duration::from_millis(20));
        let first = Instant::from_micros(1_000_000);
        let again = first + path.timeout();
        let answered = first + path.timeout() + path.shortest;
        let mut repeats = Retransmissions::new();
        repeats.record_attempt(again, 1, 3, Some(first));
        assert_eq!(repeats.on_duplicate_ack(1, 3), None, "no answer yet");
        assert_eq!(repeats.detect_spurious_timeout(answered, 1, 3, &path, Duration::ZERO), None);
        assert_eq!(repeats.on_duplicate_ack(1, 3), Some(path.timeout() + path.shortest));
        assert_eq!(repeats.on_duplicate_ack(1, 3), None);
    }

    #[test]
    fn budget_allows_one_retransmission_per_ack() {
        let mut repeats = Retransmissions::new();
        let spent = (0..10_000).filter(|at| {
            if at % 4 == 0 {
                repeats.earn_retransmission();
            }
            repeats.try_spend_budget()
        });
        assert!((2500..2500 + usize::from(MAX_RETRANSMISSION_BUDGET) + 1).contains(&spent.count()));
    }
}
