//! One change of the seats: a roll call, a plan, and the commands that carry it out.
//!
//! The last decided list wins, so two members can undo each other's change. That costs only time. Each list takes effect
//! by consensus, and a member that hands its seat over stays until it has none.

use std::time::Duration;

use gossip_committee::registry::{Check, Reply};
use gossip_committee::{Answer, Presence, Ticket};
use gossip_core::{Instant, NodeId, Peer};

use super::Cx;
use super::intent::Intent;
use super::plan::{Goal, Plan};

/// Time for the other seats to answer a roll call, after a majority has.
const STRAGGLER_TIME: Duration = Duration::from_millis(300);
/// Pause between two reviews, unless the list has changed.
const PAUSE: Duration = Duration::from_millis(100);
/// Time after which the answers to a roll call are too old for a plan.
const ROLL_TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Debug, Default)]
pub(super) enum Review {
    #[default]
    Idle,
    Paused {
        until: Instant,
        wanted: Vec<NodeId>,
    },
    Calling {
        check: Check,
        began: Instant,
        confirmed: Option<Instant>,
    },
    /// The names are being stored, before `list` replaces `wanted`.
    Preserving {
        ticket: Ticket,
        wanted: Vec<NodeId>,
        list: Vec<NodeId>,
    },
    Deciding(Ticket),
}

impl Review {
    fn has_command(&self) -> bool {
        matches!(self, Self::Preserving { .. } | Self::Deciding(_))
    }

    /// Forgets a roll call. Commands in flight cannot be taken back.
    pub(super) fn reset(&mut self) {
        if !self.has_command() {
            *self = Self::Idle;
        }
    }

    /// Takes the next step towards a goal. Returns whether the list needs no change.
    pub(super) fn pursue<P: Peer>(&mut self, cx: &mut Cx<'_, P>, goal: Goal) -> bool {
        self.pursue_replacing(cx, goal, &[])
    }

    /// As [`Self::pursue`], with the seats whose grace time is over.
    pub(super) fn pursue_replacing<P: Peer>(&mut self, cx: &mut Cx<'_, P>, goal: Goal, dead: &[NodeId]) -> bool {
        if Plan::new(cx, goal).replacing(dead).change().is_none() {
            return !self.has_command();
        }
        let Some(retiring) = self.call_roll(cx) else { return false };
        let Some(list) = Plan::new(cx, goal).replacing(dead).after_roll_call(&retiring).change() else { return true };
        self.propose(cx, list);
        false
    }

    /// Begins a roll call, or goes on with it. Once it is over and the state is current, returns the members that stop.
    pub(super) fn call_roll<P: Peer>(&mut self, cx: &mut Cx<'_, P>) -> Option<Vec<NodeId>> {
        match self {
            Self::Preserving { .. } | Self::Deciding(_) => None,
            Self::Paused { until, wanted } if cx.now < *until && wanted == cx.committee().wanted() => None,
            Self::Calling { check, began, confirmed } if cx.now.since(*began) < ROLL_TIMEOUT => {
                cx.client.is_current(*check).filter(|is_current| *is_current)?;
                if cx.has_silent_seat() && cx.now < *confirmed.get_or_insert(cx.now) + STRAGGLER_TIME {
                    cx.client.committee_mut().repeat_roll_call(cx.node, cx.now);
                    return None;
                }
                let committee = cx.committee();
                let mut ids = committee.seats();
                ids.extend(committee.wanted());
                ids.retain(|id| committee.presence(*id) == Presence::Retiring);
                self.pause(cx);
                Some(ids)
            }
            _ => {
                cx.client.committee_mut().call_roll(cx.node, cx.now);
                *self = Self::Calling { check: cx.client.check(cx.node, cx.now), began: cx.now, confirmed: None };
                None
            }
        }
    }

    /// Asks for this list of members. If the committee is busy, the next review tries again.
    pub(super) fn propose<P: Peer>(&mut self, cx: &mut Cx<'_, P>, list: Vec<NodeId>) {
        let Some(command) = Intent::of(cx.committee()).preserve(cx.committee(), &list) else {
            return self.change(cx, &list);
        };
        let wanted = cx.committee().wanted().to_vec();
        if let Ok(ticket) = cx.client.ask(cx.node, cx.now, &command) {
            *self = Self::Preserving { ticket, wanted, list };
        }
    }

    /// Handles the answer to a command. Returns whether it was a command of this review.
    pub(super) fn handle_answer<P: Peer>(
        &mut self,
        cx: &mut Cx<'_, P>,
        answered: Ticket,
        answer: Option<&Answer<Reply>>,
    ) -> bool {
        match std::mem::take(self) {
            Self::Preserving { ticket, wanted, list } if ticket == answered => {
                // Without room for the names, the majority still has to be saved.
                let may_go_on = matches!(answer, Some(Answer::Machine(Reply::Done(_) | Reply::Full)));
                if may_go_on && wanted == cx.committee().wanted() {
                    self.change(cx, &list);
                }
            }
            Self::Deciding(ticket) if ticket == answered => {}
            other => {
                *self = other;
                return false;
            }
        }
        true
    }

    fn change<P: Peer>(&mut self, cx: &mut Cx<'_, P>, list: &[NodeId]) {
        if let Ok(ticket) = cx.client.change_members(cx.node, cx.now, list) {
            *self = Self::Deciding(ticket);
        }
    }

    fn pause<P: Peer>(&mut self, cx: &Cx<'_, P>) {
        *self = Self::Paused { until: cx.now + PAUSE, wanted: cx.committee().wanted().to_vec() };
    }
}
