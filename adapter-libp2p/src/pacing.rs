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
    /// The pause continues until this time if every poll brings a packet.
    limit: Instant,
}

impl Pacer {
    /// Handles the start of a poll. During a pause, returns the time at which to poll again.
    pub(crate) fn handle_poll(&mut self, now: Instant, has_packets: bool) -> Option<Instant> {
        let elapsed = now - self.returned_at?;
        self.busy = if self.was_ready { self.busy + elapsed } else { self.busy.saturating_sub(elapsed) };
        if self.busy >= MAX_BUSY {
            let length = (std::mem::take(&mut self.busy) / PAUSE_DIVISOR).min(MAX_BUSY);
            self.pause = Some(Pause { until: now + length, limit: now + MAX_BUSY });
        }
        self.pause.take_if(|pause| now >= if has_packets { pause.limit } else { pause.until });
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

    #[test]
    fn a_flood_of_packets_extends_a_pause_only_up_to_its_limit() {
        let mut pacer = Pacer::default();
        let start = Instant::now();
        pacer.handle_return(start, true);
        let polls = (20..1000).map_while(|ms| {
            let until = pacer.handle_poll(start + ms * MS, true);
            pacer.handle_return(start + ms * MS, false);
            until
        });
        assert_eq!(polls.count(), 20);
    }
}
