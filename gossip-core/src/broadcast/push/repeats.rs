//! Limits retransmissions by a budget, and detects spurious ones. A retransmission, or *repeat*, is spurious if the
//! ack was only late. The link's timeout then grows, so that this happens less often.

use core::time::Duration;

use gossip_collections::VecDeque;

use crate::broadcast::message::MessagePlace;
use crate::broadcast::overlay::estimate::PathEstimate;
use crate::broadcast::overlay::slots::LinkSlot;
use crate::time::Instant;

/// Maximum of the budget. Each acknowledged message adds one, and each repeat takes one. So in the long run a message
/// is sent at most twice on average, whatever the network and the neighbours do.
const MAX_RETRANSMISSION_BUDGET: u16 = 256;
/// Maximum number of repeats that are remembered, to learn from needless ones.
const MAX_REMEMBERED: usize = 64;

/// The last two attempts to bring a message to a neighbour.
#[derive(Debug)]
struct Repeat {
    place: MessagePlace,
    slot: LinkSlot,
    tries: [Instant; 2],
    /// When the first acknowledgement came, if it may belong to either attempt.
    answered: Option<Instant>,
}

#[derive(Debug)]
pub(crate) struct Retransmissions {
    budget: u16,
    /// Newest first.
    last: VecDeque<Repeat>,
    /// Whether any answer came yet.
    pub(crate) is_measured: bool,
}

impl Retransmissions {
    pub(crate) fn new() -> Self {
        Self { budget: MAX_RETRANSMISSION_BUDGET, last: VecDeque::new(), is_measured: false }
    }

    /// Takes one repeat from the budget. Returns false if nothing is left.
    pub(crate) fn try_spend_budget(&mut self) -> bool {
        let left = self.budget.checked_sub(1);
        self.budget = left.unwrap_or(0);
        left.is_some()
    }

    /// Adds one repeat to the budget, for an acknowledged message.
    pub(crate) fn earn_retransmission(&mut self) {
        self.budget = (self.budget + 1).min(MAX_RETRANSMISSION_BUDGET);
        self.is_measured = true;
    }

    /// Notes that a message is sent again or asked for. `first` is when it was first sent, if this is the second try.
    pub(crate) fn record_attempt(&mut self, now: Instant, place: MessagePlace, slot: LinkSlot, first: Option<Instant>) {
        if let Some(first) = first {
            self.last.truncate(MAX_REMEMBERED - 1);
            self.last.push_front(Repeat { place, slot, tries: [first, now], answered: None });
        } else if let Some(repeat) = self.last.iter_mut().find(|repeat| (repeat.place, repeat.slot) == (place, slot)) {
            (repeat.tries, repeat.answered) = ([repeat.tries[1], now], None);
        }
    }

    /// Returns the least time that an acknowledgement can have taken, if it shows that the timeout was too short. An
    /// answer that comes sooner than the path allows belongs to the attempt before (the Eifel algorithm, RFC 3522, has
    /// timestamps for that). An answer that comes late after the last attempt has waited in a queue.
    pub(crate) fn detect_spurious_timeout(
        &mut self,
        now: Instant,
        place: MessagePlace,
        slot: LinkSlot,
        path: &PathEstimate,
        jitter: Duration,
    ) -> Option<Duration> {
        let at = self.last.iter().position(|repeat| (repeat.place, repeat.slot) == (place, slot))?;
        let [before, last] = self.last[at].tries;
        // The shortest round trip is only a recent one, so jitter makes many answers come sooner.
        let soonest = last + path.shortest.saturating_sub(jitter * 3);
        let took = if now < soonest { now.since(before) } else { now.since(last) };
        if now < soonest || took > path.timeout() {
            self.last.remove(at);
            return Some(took);
        }
        self.last[at].answered = Some(now);
        None
    }

    /// Handles another acknowledgement of the same message. It shows that both copies arrived, as a duplicate SACK does
    /// (RFC 3708). So the first one was answered later than expected. Returns the least time that this took.
    pub(crate) fn on_duplicate_ack(&mut self, place: MessagePlace, slot: LinkSlot) -> Option<Duration> {
        let is_this = |repeat: &Repeat| (repeat.place, repeat.slot) == (place, slot) && repeat.answered.is_some();
        let repeat = self.last.iter().position(is_this).and_then(|at| self.last.remove(at))?;
        repeat.answered.map(|answered| answered.since(repeat.tries[0]))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn answers_that_are_later_than_expected_are_told_from_repeats_that_were_needed() {
        let path = PathEstimate::new(Duration::from_millis(20));
        let shortest = path.shortest;
        let first = Instant::from_micros(1_000_000);
        let again = first + path.timeout();
        let took = |after: Duration| {
            let mut repeats = Retransmissions::new();
            repeats.record_attempt(again, 1, 3, Some(first));
            assert_eq!(repeats.detect_spurious_timeout(again + after, 2, 3, &path, Duration::ZERO), None);
            repeats.detect_spurious_timeout(again + after, 1, 3, &path, Duration::ZERO)
        };
        assert_eq!(took(shortest / 2), Some(path.timeout() + shortest / 2), "it answers the first one");
        assert_eq!(took(shortest), None, "it answers the repeat");
        assert_eq!(took(path.timeout() * 3), Some(path.timeout() * 3), "it waited in a queue");
    }

    #[test]
    fn an_answer_that_jitter_made_early_belongs_to_the_repeat() {
        let ms = Duration::from_millis;
        let path = PathEstimate::new(ms(50));
        let mut repeats = Retransmissions::new();
        let again = Instant::ZERO + path.timeout();
        repeats.record_attempt(again, 1, 3, Some(Instant::ZERO));
        assert_eq!(repeats.detect_spurious_timeout(again + ms(30), 1, 3, &path, ms(10)), None);
    }

    #[test]
    fn a_second_answer_shows_that_the_repeat_was_needless() {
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
    fn in_the_long_run_a_message_is_repeated_once() {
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
