//! Disaster recovery: starts a new committee from a saved state machine, replacing the cluster's previous committee.
//!
//! The new committee's heights start far above all earlier ones. Its fencing tokens are therefore higher, and the
//! height that it publishes tells every former seat that its own committee was replaced.

use std::time::Duration;

use gossip_core::{Instant, Node, NodeId, Peer};

use crate::committee::{Committee, HeldOutput, check_members};
use crate::machine::Machine;
use crate::refused::Refused;
use crate::registry::LEASE_MS;
use crate::requests::pending::Ticket;
use crate::signing::Faults;
use crate::state::State;

/// Minimum height of a restored committee. Reaching it at a thousand decisions per second would take 35 years.
const MIN_RESTORED_HEIGHT: u64 = 1 << 40;
/// Margin above the highest locally known height or token. It covers unknown decisions if the wall clock is wrong.
const HEIGHT_MARGIN: u64 = 1 << 32;
/// Maximum initial height. Counters in an encoded state are limited to twice this value.
const MAX_INITIAL_HEIGHT: u64 = 1 << 61;
/// Time until all leases of the previous committee have expired.
const LEASE_EXPIRY_WAIT: Duration = Duration::from_millis(LEASE_MS);

/// Returns whether a committee at `height` was restored from a backup.
pub(super) fn is_restored(height: u64) -> bool {
    height >= MIN_RESTORED_HEIGHT
}

/// Returns whether a committee at `height` supersedes a different committee at `other`.
pub(super) fn replaces(height: u64, other: u64) -> bool {
    is_restored(height) && height > other
}

impl<M: Machine> Committee<M> {
    /// Starts a new committee from `machine`. All members discard the previous committee, including its state and logs.
    /// `highest` is the highest height or token known to have been used by the committee that `machine` came from.
    ///
    /// The ticket resolves with the first decision. If a committee existed, that decision is delayed by ten seconds to
    /// let its leases expire.
    ///
    /// # Errors
    /// [`Refused::Members`], [`Refused::NoKey`].
    pub fn restore_from<P: Peer>(
        &mut self,
        node: &mut Node<P>,
        now: Instant,
        machine: M,
        highest: u64,
        members: &[NodeId],
        faults: Faults,
    ) -> Result<Ticket, Refused> {
        check_members(members)?;
        if faults == Faults::Lies && self.key.is_none() {
            return Err(Refused::NoKey);
        }
        self.start_clock(now);
        self.refresh_discovery(node, now);

        // No committee issues a million tokens per second, so wall-clock microseconds exceed even tokens that this
        // member never saw. Tokens must stay close to the wall clock, because a later founding starts from it.
        let unix_micros = node.wall_clock(now).saturating_mul(1000);
        let above_tokens = if unix_micros > highest { unix_micros } else { highest.saturating_add(HEIGHT_MARGIN) };
        let known_height = self.moment().height.max(self.discovery.notice().map_or(0, |notice| notice.height));
        let height =
            known_height.saturating_add(HEIGHT_MARGIN).max(above_tokens).clamp(MIN_RESTORED_HEIGHT, MAX_INITIAL_HEIGHT);
        let mut state = self.first_state(node, members, faults);
        state.committee ^= height.rotate_left(16);
        state.begin_with(machine, height);

        if self.id().is_some() {
            self.abandon_committee();
            self.voter.pause_until(now + LEASE_EXPIRY_WAIT);
        }
        self.end_founding();
        let ticket = self.begin(now, state);
        self.make_progress(node, now);
        Ok(ticket)
    }

    /// Returns the member on which a restored committee is waiting for its first decision, if one is known.
    pub fn restoring_member(&self) -> Option<NodeId> {
        let notice = self.discovery.notice().filter(|notice| is_restored(notice.height))?;
        let [founder] = notice.seats[..] else { return None };
        let is_new = self.state.as_ref().map_or(notice.wanted != notice.seats, State::is_new);
        is_new.then_some(founder)
    }

    /// Restarts the wait for the previous committee's leases if the founder restarted before its first decision.
    pub(crate) fn resume_restore(&mut self, now: Instant) {
        if self.state.as_ref().is_some_and(|state| is_restored(state.now.height) && state.is_new()) {
            self.voter.pause_until(now + LEASE_EXPIRY_WAIT);
        }
    }

    /// Abandons this member's committee if a more recently restored one exists.
    pub(crate) fn yield_to_restored(&mut self, now: Instant) {
        let Some((state, notice)) = self.state.as_ref().zip(self.discovery.notice()) else { return };
        if notice.committee != state.committee && replaces(notice.height, state.now.height) {
            if self.log_generation.is_some() {
                self.store_consent(None);
            }
            self.abandon_committee();
            self.heartbeat.schedule(now);
        }
    }

    fn abandon_committee(&mut self) {
        // Messages that are waiting for the log must not be sent under another committee's id.
        self.journal.retain_held(|item| matches!(item, HeldOutput::News(..)));
        self.drop_state();
        self.leave();
    }
}
