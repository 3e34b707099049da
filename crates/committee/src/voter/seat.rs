//! The seat of a member: the request for it, and the news of a change.

use gossip_core::{Instant, Node, Peer};

use crate::committee::Committee;
use crate::machine::Machine;
use crate::state::{self};
use crate::wire::decision::Decision;
use crate::wire::message::Message;

impl<M: Machine> Committee<M> {
    /// Asks for a seat if this member is wanted and has none. From then on it has a log.
    pub(crate) fn claim_seat(&mut self, now: Instant) {
        let Some(state) = &self.state else { return };
        if self.voter.is_retiring || self.place().is_some() || !state.wanted.contains(&self.me) {
            return;
        }
        // A new log must not pass for the lost one, even if the application repeats a generation.
        let lost = state.seats.iter().find(|seat| seat.id == self.me).map_or(0, |seat| seat.born.saturating_add(1));
        let born = *self.born.get_or_insert(self.requests.generation().max(lost));
        if !self.requests.contains(&state::sit(born)) {
            self.begin_log(now);
            self.request(now, state::sit(born));
        }
    }

    /// Sends a decision that has changed the seats to the members that go on from it. A new seat had no vote in it, and
    /// the former seats may stop soon.
    pub(crate) fn tell_change(&mut self, decision: &Decision) {
        if !self.voter.is_deciding() {
            return;
        }
        self.send(self.others_and_wanted(), &Message::Decided(self.moment().height, decision.clone()));
    }

    /// Prepares this member's stop. It goes on voting, but founds nothing and asks for no new seat.
    pub fn retire<P: Peer>(&mut self, node: &mut Node<P>, now: Instant) {
        self.voter.is_retiring = true;
        self.withdraw(node, now);
    }

    /// Whether this member has asked for a seat, and that is not decided yet.
    pub fn is_claiming_seat(&self) -> bool {
        self.born.is_some_and(|born| self.requests.contains(&state::sit(born)))
    }
}
