//! How often the driver lets this node run. A late turn is either a *stall*, as when the process was paused, or the
//! usual *pace* of a slow loop. Each path seems longer by that pace.

use core::time::Duration;

use crate::time::Instant;

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Turns {
    last_at: Instant,
    /// The last late turn, until the node has run in time for a whole grace period.
    late: Option<LateTurn>,
}

#[derive(Clone, Copy, Debug)]
struct LateTurn {
    /// The time since the turn before it.
    gap: Duration,
    is_stall: bool,
    /// The end of the time that the driver gets to read the packets that have waited.
    grace_until: Instant,
}

impl Turns {
    /// Notes a turn that was `due` at some time. It is late after `grace`. Returns whether it ends a stall.
    ///
    /// A late turn is no stall if it follows a similar one within the grace period. So a grace period is never renewed
    /// again and again, and the node's timers run however slow its loop is.
    pub(crate) fn record(&mut self, now: Instant, due: Instant, grace: Duration) -> bool {
        let gap = now.since(core::mem::replace(&mut self.last_at, now));
        // A slow loop meets a deadline now and then by chance, but not closely.
        let is_usual = now > due + grace / 8 && self.late.is_some_and(|late| gap > grace && gap <= late.gap * 2);
        let is_stall = now > due + grace && !is_usual;
        if is_usual || is_stall {
            self.late = Some(LateTurn { gap, is_stall, grace_until: now + grace });
        } else {
            self.late.take_if(|late| now >= late.grace_until);
        }
        is_stall
    }

    /// The time between two turns of a slow loop. It is zero for a loop that keeps its deadlines.
    #[cfg_attr(feature = "fast", inline)]
    pub(crate) fn pace(&self) -> Duration {
        self.late.filter(|late| !late.is_stall).map_or(Duration::ZERO, |late| late.gap)
    }

    /// Whether the packets that are read now may have waited through a stall.
    pub(crate) fn has_just_stalled(&self, now: Instant) -> bool {
        self.late.is_some_and(|late| late.is_stall && now < late.grace_until)
    }

    /// Fits the timeout for a response to a slow loop. The response of a peer at the same pace takes up to two turns,
    /// and the driver may run the timers before it reads. The turn after that is margin enough.
    pub(crate) fn fit_timeout(&self, timeout: Duration, round_trip: Duration) -> Duration {
        let pace = self.pace();
        if pace.is_zero() { timeout } else { round_trip.max(pace * 2) + pace / 2 }
    }
}
