//! The committee's conditions for a member to become ready: its state is current, no vacant seat can be filled, and it
//! can vote if it has a seat.
//!
//! The wait is bounded, because the members needed for a majority may not be started until this one is ready.

use std::time::Duration;

use gossip_committee::Mode;
use gossip_committee::registry::Check;
use gossip_core::{Instant, Peer};

use super::Cx;
use super::plan::Goal;
use super::reconfiguration::Reconfiguration;

/// Maximum wait while the committee has no quorum.
const MAJORITY_TIMEOUT: Duration = Duration::from_secs(2);
/// Maximum wait in any other case. Progress in [`CatchUp`] restarts it.
const READY_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum wait for other members to take their seats and respond.
const OTHERS_TIMEOUT: Duration = Duration::from_secs(2);
/// Time for which the catch-up target may still rise, because the first report can come from a seat that is also
/// behind.
const TARGET_WINDOW: Duration = Duration::from_secs(2);

#[derive(Debug, Default)]
pub(super) struct Startup {
    progress_at: Option<Instant>,
    read_only_since: Option<Instant>,
    current_since: Option<Instant>,
    catch_up: CatchUp,
    check: Option<Check>,
}

impl Startup {
    pub(super) fn has_state(&self) -> bool {
        self.current_since.is_some()
    }

    /// Takes the next step. Returns whether the wait is over.
    pub(super) fn advance<P: Peer>(&mut self, cx: &mut Cx<'_, P>, reconfiguration: &mut Reconfiguration) -> bool {
        if !cx.can_sign() {
            return true;
        }
        let check = *self.check.get_or_insert_with(|| {
            self.progress_at = Some(cx.now);
            cx.client.check(cx.node, cx.now)
        });
        if cx.client.is_current(check) != Some(true) {
            return false;
        }

        let current_since = *self.current_since.get_or_insert(cx.now);
        // A seat cannot vote until it also has the decisions made since its check. One may always be in flight.
        let is_behind = cx.committee().known_height() - cx.committee().moment().height > 1;
        if cx.committee().wanted().contains(&cx.me()) && (is_behind || !cx.committee().has_vote()) {
            return false;
        }
        let is_late = cx.now.since(current_since) >= OTHERS_TIMEOUT;
        if !reconfiguration.reconcile(cx, Goal::Fill) {
            return false;
        }
        let seats = cx.committee().seats();
        let are_taken = cx.committee().wanted().iter().all(|id| seats.contains(id) || !cx.is_live(*id));
        // A seat that shuts down next only relies on this vote if it knows that this member has started, which its
        // response confirms.
        is_late
            || are_taken
                && (!cx.committee().has_vote()
                    || reconfiguration.call_roll(cx).is_some() && !cx.has_unresponsive_seat())
    }

    pub(super) fn is_overdue<P: Peer>(&mut self, cx: &Cx<'_, P>) -> bool {
        if !self.has_state() && self.catch_up.observe(cx) {
            self.progress_at = Some(cx.now);
        }
        let is_read_only = cx.committee().mode(cx.node) == Mode::ReadOnly;
        self.read_only_since = is_read_only.then(|| self.read_only_since.unwrap_or(cx.now));
        self.read_only_since.is_some_and(|since| cx.now.since(since) >= MAJORITY_TIMEOUT)
            || cx.now.since(*self.progress_at.get_or_insert(cx.now)) >= READY_TIMEOUT
    }
}

/// Progress towards the height that the committee had when this member started. Later decisions do not count, or a
/// member whose link is slower than the write rate would never become ready.
#[derive(Debug, Default)]
struct CatchUp {
    behind_since: Option<Instant>,
    target: u64,
    height: u64,
    /// The highest number of snapshot parts received at this height.
    parts: u64,
}

impl CatchUp {
    /// Returns whether the member has made progress towards the target since the last call.
    fn observe<P: Peer>(&mut self, cx: &Cx<'_, P>) -> bool {
        let height = cx.committee().moment().height;
        let known = cx.committee().known_height();
        if known > height && cx.now.since(*self.behind_since.get_or_insert(cx.now)) <= TARGET_WINDOW {
            self.target = self.target.max(known);
        }

        let position = (height, cx.committee().parts_received());
        let has_advanced = self.height < self.target && position > (self.height, self.parts);
        if has_advanced {
            (self.height, self.parts) = position;
        }
        has_advanced
    }
}
