//! A new committee that begins with a saved machine, and replaces the cluster's former one.
//!
//! Its heights begin far above all earlier ones. So its tokens are higher, and the height in its notice shows to any
//! former seat that its own committee is over. Neither needs a new field, so released members can follow it.

use std::time::Duration;

use gossip_core::{Instant, Node, NodeId, Peer};

use crate::committee::{Committee, HeldOutput, check_members};
use crate::machine::Machine;
use crate::refused::Refused;
use crate::registry::LEASE_MS;
use crate::requests::pending::Ticket;
use crate::signing::Faults;
use crate::state::State;

/// The lowest height of a restored committee. A thousand decisions a second need 35 years for it.
const RESTORED: u64 = 1 << 40;
/// The distance to the highest number that is known here. It covers the decisions that are not, if the date is wrong.
const MARGIN: u64 = 1 << 32;
/// The highest first height. Counters in a state end at twice that.
const HIGHEST: u64 = 1 << 61;
/// Time in which the leases of a former committee end.
const LEASES: Duration = Duration::from_millis(LEASE_MS);

/// Whether a committee at the first height has replaced another one at the second height.
pub(super) fn replaces(height: u64, other: u64) -> bool {
    height >= RESTORED && height > other
}

impl<M: Machine> Committee<M> {
    /// Begins a new committee with this machine. All members give up the former one, with its state and its logs.
    /// `highest` is the highest height or token that the machine's committee is known to have had.
    ///
    /// The ticket is answered with the first decision. If there was a committee, that waits ten seconds for its leases.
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

        // No committee gives out a million tokens a second. So the date puts a restore above all that it never heard of.
        // Tokens stay at a plausible date, because a later founding begins there.
        let date = node.wall_clock(now).saturating_mul(1000);
        let above_tokens = if date > highest { date } else { highest.saturating_add(MARGIN) };
        let known_height = self.moment().height.max(self.discovery.notice().map_or(0, |notice| notice.height));
        let height = known_height.saturating_add(MARGIN).max(above_tokens).clamp(RESTORED, HIGHEST);
        let mut state = self.first_state(node, members, faults);
        state.committee ^= height.rotate_left(16);
        state.begin_with(machine, height);

        if self.id().is_some() {
            self.give_up_committee();
            self.voter.pause_until(now + LEASES);
        }
        self.end_founding();
        let ticket = self.begin(now, state);
        self.make_progress(node, now);
        Ok(ticket)
    }

    /// The member at which a restored committee waits for its first decision, as far as this one knows.
    pub fn restoring_member(&self) -> Option<NodeId> {
        let notice = self.discovery.notice().filter(|notice| notice.height >= RESTORED)?;
        let [founder] = notice.seats[..] else { return None };
        let is_new = self.state.as_ref().map_or(notice.wanted != notice.seats, State::is_new);
        is_new.then_some(founder)
    }

    /// Waits for the leases of a former committee again, if the founder has restarted before its first decision.
    pub(crate) fn resume_restore(&mut self, now: Instant) {
        if self.state.as_ref().is_some_and(|state| state.now.height >= RESTORED && state.is_new()) {
            self.voter.pause_until(now + LEASES);
        }
    }

    /// Gives up this member's committee if the cluster has one that was restored later.
    pub(crate) fn yield_to_restored(&mut self, now: Instant) {
        let Some((state, notice)) = self.state.as_ref().zip(self.discovery.notice()) else { return };
        if notice.committee != state.committee && replaces(notice.height, state.now.height) {
            if self.log_generation.is_some() {
                self.store_consent(None);
            }
            self.give_up_committee();
            self.heartbeat.schedule(now);
        }
    }

    fn give_up_committee(&mut self) {
        // Messages that wait for the log must not leave under another committee's number.
        self.journal.retain_held(|item| matches!(item, HeldOutput::News(..)));
        self.drop_state();
        self.leave();
    }
}
