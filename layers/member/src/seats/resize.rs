//! Resizes an existing committee: stores the requested size, and waits until the membership matches it.

use gossip_committee::registry::Reply;
use gossip_committee::{Answer, Faults, Ticket};
use gossip_core::Peer;

use super::plan::Goal;
use super::reconfiguration::Reconfiguration;
use super::{Cx, Growth};

#[derive(Debug)]
pub(super) struct Resize {
    pub(super) growth: Growth,
    pub(super) faults: Faults,
    step: Step,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    NotSubmitted,
    Storing(Ticket),
    Stored,
}

impl Resize {
    pub(super) fn new(growth: Growth, faults: Faults) -> Self {
        Self { growth, faults, step: Step::NotSubmitted }
    }

    /// Advances the resize. Returns whether it is complete.
    pub(super) fn advance<P: Peer>(&mut self, cx: &mut Cx<'_, P>, reconfiguration: &mut Reconfiguration) -> bool {
        if !cx.can_sign() || self.faults == Faults::Lies && cx.committee().faults() != Faults::Lies {
            return true;
        }
        if self.step == Step::NotSubmitted
            && let Ok(ticket) = cx.client.ask(cx.node, cx.now, &Growth::command(Some(&self.growth)))
        {
            self.step = Step::Storing(ticket);
        }
        if self.step != Step::Stored {
            return false;
        }
        let is_replaced = Growth::of(cx.committee()).as_ref() != Some(&self.growth);
        is_replaced
            || reconfiguration.reconcile(cx, Goal::Resize)
                && super::are_same(&cx.committee().seats(), cx.committee().wanted())
    }

    /// Handles a command's result. Returns whether it was the write of the requested size.
    pub(super) fn handle_answer(&mut self, ticket: Ticket, answer: Option<&Answer<Reply>>) -> bool {
        let is_ours = self.step == Step::Storing(ticket);
        if is_ours {
            self.step = if answer.is_some() { Step::Stored } else { Step::NotSubmitted };
        }
        is_ours
    }
}
