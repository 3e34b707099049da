//! Pauses the node's events when the application spends too long on them. This state machine does not read the clock.
//!
//! A swarm reads its connections only while its behaviour is pending, so a backlog of events would delay the responses
//! to probes. The pause takes real time, because an executor may not check its sockets when a task merely yields.

use std::time::{Duration, Instant};

/// The time that the application may spend on events before a pause. It is also the longest pause.
const MAX_BUSY: Duration = Duration::from_millis(20);
/// A pause lasts at least for the time spent on events, divided by this number.
const PAUSE_DIVISOR: u32 = 16;

#[derive(Default)]
pub(crate) struct Pacer {
    /// When the last poll returned.
    returned_at: Option<Instant>,
    was_ready: bool,
    /// The time spent on events since the last pause, less the time for which the behaviour was pending.
    busy: Duration,
    pause: Option<Pause>,
}

#[derive(Clone, Copy)]
struct Pause {
    until: Instant,
    /// The pause continues until this time if the connections have more packets.
    limit: Instant,
    /// Whether the last poll came after `until` and brought no packet.
    was_quiet: bool,
}

impl Pause {
    /// Returns whether the pause ends with this poll.
    ///
    /// Connections pass on their packets in small batches, and a swarm polls its behaviour before it takes a batch.
    /// Only the second poll without a packet therefore shows that none are waiting.
    fn handle_poll(&mut self, now: Instant, has_packets: bool) -> bool {
        let is_quiet = now >= self.until && !has_packets;
        let was_quiet = std::mem::replace(&mut self.was_quiet, is_quiet);
        now >= self.limit || (was_quiet && is_quiet)
    }
}

impl Pacer {
    /// Handles the start of a poll. During a pause, returns the time at which to poll again, which may have passed.
    pub(crate) fn handle_poll(&mut self, now: Instant, has_packets: bool) -> Option<Instant> {
        let elapsed = now - self.returned_at?;
        self.busy = if self.was_ready { self.busy + elapsed } else { self.busy.saturating_sub(elapsed) };
        if self.busy >= MAX_BUSY {
            let length = (std::mem::take(&mut self.busy) / PAUSE_DIVISOR).min(MAX_BUSY);
            self.pause = Some(Pause { until: now + length, limit: now + MAX_BUSY, was_quiet: false });
        }
        self.pause.take_if(|pause| pause.handle_poll(now, has_packets));
        self.pause.map(|pause| pause.until)
    }

    pub(crate) fn handle_return(&mut self, now: Instant, is_ready: bool) {
        self.returned_at = Some(now);
        self.was_ready = is_ready;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    /// Returns how many of 100 events are followed by a pause, if the behaviour is pending for `idle` before each.
    fn pauses(work: Duration, idle: Duration) -> usize {
        let mut pacer = Pacer::default();
        let mut now = Instant::now();
        let mut pauses = 0;
        for _ in 0..100 {
            pacer.handle_return(now, true);
            now += work;
            let until = pacer.handle_poll(now, false);
            pauses += usize::from(until.is_some());
            pacer.handle_return(now, false);
            now = until.unwrap_or(now + idle);
            assert_eq!(pacer.handle_poll(now, false), until);
            pacer.handle_return(now, false);
            assert_eq!(pacer.handle_poll(now, false), None);
        }
        pauses
    }

    #[test]
    fn only_a_loop_that_is_mostly_busy_is_paused() {
        assert_eq!(pauses(40 * MS, Duration::ZERO), 100);
        assert_eq!(pauses(5 * MS, MS / 100), 20);
        assert_eq!(pauses(5 * MS, 5 * MS), 0);
    }

    /// Returns the length of a pause with one poll per millisecond. `pattern` says which polls bring a packet.
    fn length_of_pause(pattern: &[bool]) -> usize {
        let mut pacer = Pacer::default();
        let start = Instant::now();
        pacer.handle_return(start, true);
        let polls = (20..1000).zip(pattern.iter().cycle()).map_while(|(ms, has_packets)| {
            let until = pacer.handle_poll(start + ms * MS, *has_packets);
            pacer.handle_return(start + ms * MS, false);
            until
        });
        polls.count()
    }

    #[test]
    fn a_flood_of_packets_extends_a_pause_only_up_to_its_limit() {
        assert_eq!(length_of_pause(&[true]), 20);
    }

    #[test]
    fn a_pause_continues_between_two_batches_of_packets() {
        assert_eq!(length_of_pause(&[false, true, true]), 20);
    }

    #[test]
    fn occasional_packets_do_not_extend_a_pause_to_its_limit() {
        assert_eq!(length_of_pause(&[false, false, true]), 4);
    }
}
