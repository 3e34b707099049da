//! Hands off this member's committee seat during a graceful shutdown, so that the committee keeps its quorum.

use std::time::Duration;

use gossip_committee::registry::{Check, Client};
use gossip_committee::{Faults, Mode, Presence};
use gossip_core::{Instant, NodeId, Peer};

use super::Cx;
use super::desired::Desired;
use super::plan::{Goal, Plan};
use super::reconfiguration::Reconfiguration;

/// Maximum duration of the handoff.
const HANDOFF_TIMEOUT: Duration = Duration::from_secs(5);
/// Time for a successor to take its seat. After that the committee shrinks, and grows again later.
const SUCCESSOR_TIMEOUT: Duration = Duration::from_secs(2);
/// Maximum wait while too few seats appear to be live. A restart may still be propagating.
const MAJORITY_TIMEOUT: Duration = Duration::from_secs(1);
/// Time for another stopping seat to nominate a successor that this member does not know yet.
const NOMINATION_WAIT: Duration = Duration::from_millis(100);
/// Maximum wait for this member's last commands, such as the release of a lock.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(super) struct Handoff {
    began: Instant,
    /// Whether no further action on the seat is needed or possible.
    is_settled: bool,
    /// Whether the handoff failed for lack of a majority. In that case a seat with a disk must be restarted.
    has_failed: bool,
    /// Whether another seat is absent, so that the remaining ones would not be a majority without this one.
    ends_majority: bool,
    /// Whether stopping deprives the committee of a vote that it may need.
    pub(super) owes_seat: bool,
    /// When the waiting lock requests were withdrawn. Otherwise each would block its lock for one lease.
    withdrawn_at: Option<Instant>,
    pub(super) is_over: bool,
    /// The members that have reported that they are stopping, and so cannot be successors.
    retiring: Vec<NodeId>,
    /// A freshness check after the seat was given up, which confirms that a majority of the new seats is running.
    check: Option<Check>,
}

impl Handoff {
    pub(super) fn new<P: Peer>(cx: &Cx<'_, P>) -> Self {
        let is_named = Desired::of(cx.committee()).named().contains(&cx.me());
        // In Byzantine mode, only the operator may choose whom a committee of named members trusts.
        let stays = is_named && (cx.has_disk || cx.committee().faults() == Faults::Lies);
        let is_settled = stays || !has_seat(cx.client);
        Self {
            began: cx.now,
            is_settled,
            has_failed: false,
            ends_majority: false,
            owes_seat: false,
            withdrawn_at: None,
            is_over: false,
            retiring: vec![cx.me()],
            check: None,
        }
    }

    pub(super) fn advance<P: Peer>(&mut self, cx: &mut Cx<'_, P>, reconfiguration: &mut Reconfiguration) {
        let waited = cx.now.since(self.began);
        let is_alone = cx.node.members().live() <= 1;
        let may_wait = !cx.has_disk && waited < MAJORITY_TIMEOUT;
        let must_give_up = cx.committee().mode(cx.node) != Mode::Normal && !may_wait || waited >= HANDOFF_TIMEOUT;
        self.has_failed |= !self.is_settled && must_give_up && !is_alone;
        self.is_settled = self.is_settled || must_give_up || is_alone || self.hand_over(cx, reconfiguration);

        if self.withdrawn_at.is_none() && (!cx.is_finishing_work || waited >= HANDOFF_TIMEOUT) {
            self.withdrawn_at = Some(cx.now);
            cx.client.withdraw_waiters(cx.node, cx.now);
        }
        let is_quiet = self.withdrawn_at.is_some_and(|at| !cx.client.has_commands() || cx.now >= at + COMMAND_TIMEOUT);
        self.is_over = self.is_settled && (is_quiet || cx.committee().mode(cx.node) != Mode::Normal);
        let is_missed = !cx.has_disk || self.has_failed || self.ends_majority;
        self.owes_seat = has_seat(cx.client) && is_missed && cx.node.members().since_start().len() > 1;
    }

    /// Advances the handoff. Returns whether it is complete.
    fn hand_over<P: Peer>(&mut self, cx: &mut Cx<'_, P>, reconfiguration: &mut Reconfiguration) -> bool {
        if !has_seat(cx.client) {
            let check = *self.check.get_or_insert_with(|| cx.client.check(cx.node, cx.now));
            return cx.client.is_current(check).is_some();
        }
        if cx.committee().is_claiming_seat() {
            return false;
        }
        let Some(retiring) = reconfiguration.call_roll(cx) else { return false };
        self.retiring.retain(|id| !retiring.contains(id));
        self.retiring.extend(retiring);

        let committee = cx.committee();
        let seats = committee.seats();
        let voting = seats.iter().filter(|id| committee.presence(**id) == Presence::Voting).count();
        let keeps_majority = voting >= committee.faults().quorum(seats.len());
        self.ends_majority = !keeps_majority && seats.iter().any(|id| committee.presence(*id) == Presence::Absent);
        if cx.has_disk && keeps_majority {
            return true;
        }
        let list = |goal| Plan::new(cx, goal).after_roll_call(&self.retiring).list();
        let is_late = !cx.has_disk && cx.now.since(self.began) >= SUCCESSOR_TIMEOUT;
        let Some(list) = is_late.then(|| list(Goal::Resign)).flatten().or_else(|| list(Goal::HandOver)) else {
            // No member is left to take the seat, unless an unresponsive seat answers the next roll call.
            return cx.has_disk
                || !cx.has_unresponsive_seat() && (seats.len() == 1 || cx.now.since(self.began) >= NOMINATION_WAIT);
        };
        if super::are_same(&list, committee.wanted()) {
            return list.contains(&cx.me()) && super::are_same(&list, &seats);
        }
        reconfiguration.propose(cx, list);
        false
    }
}

fn has_seat(client: &Client) -> bool {
    client.committee().has_vote() || client.committee().is_claiming_seat()
}
