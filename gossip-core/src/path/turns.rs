//! Measures how regularly the driver's event loop runs this node.
//!
//! An iteration of the loop is called a *turn*. A late turn has one of two causes: a one-off *stall*, such as a paused
//! process, or a loop that is always slow. The interval between the turns of a slow loop is its *pace*, and adds to the
//! apparent RTT of every path.

use core::time::Duration;

use crate::time::Instant;

/// Minimum delay of a turn that counts as a pause. Shorter delays are routine on a busy machine.
const MIN_PAUSE: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Turns {
    last_at: Instant,
    /// The sum of all delays of at least [`MIN_PAUSE`].
    paused: Duration,
    /// The most recent late turn. It is cleared by the first punctual turn after its grace period.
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
    /// A late turn is not a stall if the previous turn was late by a similar amount. Timers are postponed for a grace
    /// period after each stall, so they would otherwise never fire in a slow loop.
    pub(crate) fn record(&mut self, now: Instant, due: Instant, grace: Duration) -> bool {
        let is_first = self.last_at == Instant::ZERO;
        let gap = now.since(core::mem::replace(&mut self.last_at, now));
        // The first turn is late if the driver took long to start, which is not a pause.
        let delay = now.since(due).min(gap);
        if delay >= MIN_PAUSE && !is_first {
            self.paused = self.paused.saturating_add(delay);
        }

        // A slow loop sometimes happens to wake up just after `due`, and would then appear to have recovered. After a
        // late turn, the threshold for lateness therefore drops to `grace / 8`, provided that the gap between turns
        // still exceeds `grace` and has at most doubled.
        let is_usual = now > due + grace / 8 && self.late.is_some_and(|late| gap > grace && gap <= late.gap * 2);
        let is_stall = now > due + grace && !is_usual;
        if is_usual || is_stall {
            self.late = Some(LateTurn { gap, is_stall, grace_until: now + grace });
        } else {
            self.late.take_if(|late| now >= late.grace_until);
        }
        is_stall
    }

    /// Returns the total duration of all pauses.
    pub(crate) fn paused(&self) -> Duration {
        self.paused
    }

    /// Returns the interval between iterations of a slow event loop, or zero if the loop meets its deadlines.
    #[cfg_attr(feature = "fast", inline)]
    pub(crate) fn pace(&self) -> Duration {
        self.late.filter(|late| !late.is_stall).map_or(Duration::ZERO, |late| late.gap)
    }

    /// Whether the loop has yet to recover from a stall or from being slow.
    pub(crate) fn is_late(&self) -> bool {
        self.late.is_some()
    }

    /// Whether the packets being read now may have been delayed by a stall.
    pub(crate) fn has_just_stalled(&self, now: Instant) -> bool {
        self.late.is_some_and(|late| late.is_stall && now < late.grace_until)
    }

    /// Adapts a response timeout to a slow event loop.
    ///
    /// An equally slow peer takes up to two loop iterations to respond. An extra half iteration makes the timer fire in
    /// the iteration after the response arrives, because the driver may run timers before it reads packets.
    pub(crate) fn fit_timeout(&self, timeout: Duration, round_trip: Duration) -> Duration {
        let pace = self.pace();
        if pace.is_zero() { timeout } else { round_trip.max(pace * 2) + pace / 2 }
    }
}
