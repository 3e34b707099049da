//! Performs one reconfiguration of the committee: polls the seats (a *roll call*), computes a plan, and submits the
//! commands.
//!
//! The last decided list wins, so two members can undo each other's change. That only costs time, because every list
//! takes effect through consensus, and a member that is handing off its seat stays until it no longer has one.

use std::time::Duration;

use gossip_committee::registry::{Check, Reply};
use gossip_committee::{Answer, Presence, Ticket};
use gossip_core::{Instant, NodeId, Peer};

use super::Cx;
use super::desired::Desired;
use super::plan::{Goal, Plan};

/// Time to wait for the remaining seats after a majority has responded to a roll call.
const STRAGGLER_TIMEOUT: Duration = Duration::from_millis(300);
/// Delay between two reconfiguration attempts, unless the list has changed.
const RETRY_DELAY: Duration = Duration::from_millis(100);
/// Time after which the responses to a roll call are too stale to plan with.
const ROLL_CALL_TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Debug, Default)]
pub(super) enum Reconfiguration {
    #[default]
    Idle,
    Paused {
        until: Instant,
        wanted: Vec<NodeId>,
    },
    RollCall {
        check: Check,
        began: Instant,
        confirmed: Option<Instant>,
    },
    /// The named members are being persisted before `list` replaces `wanted`.
    Preserving {
        ticket: Ticket,
        wanted: Vec<NodeId>,
        list: Vec<NodeId>,
    },
    Deciding(Ticket),
}

impl Reconfiguration {
    fn has_command(&self) -> bool {
        matches!(self, Self::Preserving { .. } | Self::Deciding(_))
    }

    /// Discards a roll call. Commands in flight cannot be cancelled.
    pub(super) fn reset(&mut self) {
        if !self.has_command() {
            *self = Self::Idle;
        }
    }

    /// Advances towards `goal`. Returns true if the list needs no change.
    pub(super) fn reconcile<P: Peer>(&mut self, cx: &mut Cx<'_, P>, goal: Goal) -> bool {
        self.reconcile_replacing(cx, goal, &[])
    }

    /// Like [`Self::reconcile`], but also replaces the `dead` seats, whose grace period has expired.
    pub(super) fn reconcile_replacing<P: Peer>(&mut self, cx: &mut Cx<'_, P>, goal: Goal, dead: &[NodeId]) -> bool {
        if Plan::new(cx, goal).replacing(dead).change().is_none() {
            return !self.has_command();
        }
        let Some(retiring) = self.call_roll(cx) else { return false };
        let Some(list) = Plan::new(cx, goal).replacing(dead).after_roll_call(&retiring).change() else { return true };
        self.propose(cx, list);
        false
    }

    /// Starts or continues a roll call. Once it is complete and the local state is current, returns the members that
    /// are stopping.
    pub(super) fn call_roll<P: Peer>(&mut self, cx: &mut Cx<'_, P>) -> Option<Vec<NodeId>> {
        match self {
            Self::Preserving { .. } | Self::Deciding(_) => None,
            Self::Paused { until, wanted } if cx.now < *until && wanted == cx.committee().wanted() => None,
            Self::RollCall { check, began, confirmed } if cx.now.since(*began) < ROLL_CALL_TIMEOUT => {
                cx.client.is_current(*check).filter(|is_current| *is_current)?;
                if cx.has_unresponsive_seat() && cx.now < *confirmed.get_or_insert(cx.now) + STRAGGLER_TIMEOUT {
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
                *self = Self::RollCall { check: cx.client.check(cx.node, cx.now), began: cx.now, confirmed: None };
                None
            }
        }
    }

    /// Proposes this list of members. If the committee is busy, the next attempt retries.
    pub(super) fn propose<P: Peer>(&mut self, cx: &mut Cx<'_, P>, list: Vec<NodeId>) {
        let Some(command) = Desired::of(cx.committee()).preserve(cx.committee(), &list) else {
            return self.change(cx, &list);
        };
        let wanted = cx.committee().wanted().to_vec();
        if let Ok(ticket) = cx.client.ask(cx.node, cx.now, &command) {
            *self = Self::Preserving { ticket, wanted, list };
        }
    }

    /// Handles a command's result. Returns whether this reconfiguration submitted it.
    pub(super) fn handle_answer<P: Peer>(
        &mut self,
        cx: &mut Cx<'_, P>,
        answered: Ticket,
        answer: Option<&Answer<Reply>>,
    ) -> bool {
        match std::mem::take(self) {
            Self::Preserving { ticket, wanted, list } if ticket == answered => {
                // Preserve the majority even if the store has no space for the names.
                let may_proceed = matches!(answer, Some(Answer::Machine(Reply::Done(_) | Reply::Full)));
                if may_proceed && wanted == cx.committee().wanted() {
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
        *self = Self::Paused { until: cx.now + RETRY_DELAY, wanted: cx.committee().wanted().to_vec() };
    }
}
