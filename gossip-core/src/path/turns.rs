//! Measures how regularly the driver's event loop runs this node.
//!
//! A late iteration (*turn*) is either a one-off *stall*, such as a paused process, or the normal *pace* of a slow
//! loop. That pace adds to the apparent RTT of every path.

use core::time::Duration;

use crate::time::Instant;

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Turns {
    last_at: Instant,
    /// The last late iteration (*turn*) of the event loop. It is cleared once the node has run on time for a full grace
    /// period.
    late: Option<LateTurn>,
}

#[derive(Clone, Copy, Debug)]
struct LateTurn {
    /// Time since the previous iteration of the event loop.
    gap: Duration,
    is_stall: bool,
    /// The end of the grace period in which the driver can read the packets that have queued up.
    grace_until: Instant,
}

impl Turns {
    /// Records a *turn* (an iteration of the event loop) that was scheduled for `due`. The turn is late if it runs more
    /// than `grace` after that. Returns whether the node had stalled.
    ///
    /// A late turn that follows a similar one within the grace period is not a stall. This prevents the grace period
    /// from being renewed indefinitely, so that timers fire however slow the loop is.
    pub(crate) fn record(&mut self, now: Instant, due: Instant, grace: Duration) -> bool {
        let gap = now.since(core::mem::replace(&mut self.last_at, now));
        // If the loop is already known to be slow, a smaller delay counts as late, because such a loop sometimes runs
        // close to a deadline by chance.
        let is_usual = now > due + grace / 8 && self.late.is_some_and(|late| gap > grace && gap <= late.gap * 2);
        let is_stall = now > due + grace && !is_usual;
        if is_usual || is_stall {
            self.late = Some(LateTurn { gap, is_stall, grace_until: now + grace });
        } else {
            self.late.take_if(|late| now >= late.grace_until);
        }
        is_stall
    }

    /// Returns the interval between iterations of a slow event loop, or zero if the loop meets its deadlines.
    #[cfg_attr(feature = "fast", inline)]
    pub(crate) fn pace(&self) -> Duration {
        self.late.filter(|late| !late.is_stall).map_or(Duration::ZERO, |late| late.gap)
    }

    /// Whether the packets being read now may have been delayed by a stall.
    pub(crate) fn has_just_stalled(&self, now: Instant) -> bool {
        self.late.is_some_and(|late| late.is_stall && now < late.grace_until)
    }

    /// Adapts a response timeout to a slow event loop.
    ///
    /// An equally slow peer takes up to two loop iterations to respond. The timeout expires one iteration later,
    /// because the driver may fire timers before it reads the response.
    pub(crate) fn fit_timeout(&self, timeout: Duration, round_trip: Duration) -> Duration {
        let pace = self.pace();
        if pace.is_zero() { timeout } else { round_trip.max(pace * 2) + pace / 2 }
    }
}
