//! How a member becomes a voter ([seat](crate::committee)), and how reconfigurations are propagated.
//!
//! A member is *wanted* once the committee has added it to the target membership. It then creates a log and submits a
//! command to take its seat.

use gossip_core::{Instant, Node, Peer};

use crate::committee::{Committee, HeldOutput};
use crate::machine::Machine;
use crate::state;
use crate::wire::decision::Decision;
use crate::wire::message::Message;

impl<M: Machine> Committee<M> {
    /// Requests a seat and creates a log, if this member is in the target membership and has no seat yet.
    pub(crate) fn claim_seat(&mut self, now: Instant) {
        let Some(state) = &self.state else { return };
        if self.voter.is_retiring || self.own_index().is_some() || !state.wanted.contains(&self.me) {
            return;
        }

        // A seat is bound to the generation (the run of the program) in which its log began. A new log must get a
        // higher one than a lost log had, even if the application repeats a generation.
        let min_generation =
            state.seats.iter().find(|seat| seat.id == self.me).map_or(0, |seat| seat.born.saturating_add(1));
        self.log_generation.get_or_insert(self.requests.generation().max(min_generation));
        if !self.is_claiming_seat() {
            self.begin_log(now);
            self.voter.is_seat_request_held = true;
            self.journal.hold(HeldOutput::SeatRequest);
        }
    }

    /// Submits the request for a seat, now that the log is on disk. Other commands did not have to wait behind it.
    pub(crate) fn submit_seat_request(&mut self, now: Instant) {
        self.voter.is_seat_request_held = false;
        if let Some(born) = self.log_generation {
            self.enqueue_command(now, state::seat_request_command(born));
        }
    }

    /// Sends a decision that has changed the seats to all present and wanted seats, if this member took part in it.
    ///
    /// A new seat had no vote in that decision, and the former seats may stop soon.
    pub(crate) fn send_seat_change(&mut self, decision: &Decision) {
        if !self.voter.is_deciding() {
            return;
        }
        self.send(self.others_and_wanted(), &Message::Decided(self.moment().height, decision.clone()));
    }

    /// Prepares this member for shutdown. It keeps voting, but no longer founds a committee or requests a seat.
    pub fn retire<P: Peer>(&mut self, node: &mut Node<P>, now: Instant) {
        self.voter.is_retiring = true;
        self.withdraw(node, now);
    }

    /// Whether this member has asked for a seat, and that is not decided yet.
    pub fn is_claiming_seat(&self) -> bool {
        self.voter.is_seat_request_held
            || self.log_generation.is_some_and(|born| self.requests.contains(&state::seat_request_command(born)))
    }
}
