//! Fills seats that no starting or stopping member has taken care of, and replaces dead ones. The first running seat
//! does that.

use std::time::Duration;

use gossip_committee::Mode;
use gossip_core::{Instant, NodeId, Peer};

use super::Cx;
use super::absences::Absences;
use super::plan::{Goal, Plan};
use super::review::Review;
use crate::placement::Placement;

/// Time for which a vacancy is left to the members that hand over.
const VACANCY_TIME: Duration = Duration::from_secs(1);
/// Time for a seat to come back after a stop, a crash or a fault of its disk.
const GRACE_TIME: Duration = Duration::from_secs(30);
/// Time after which all seats act on such a seat. The first one may restart again and again, or have an older version.
const TAKEOVER_TIME: Duration = Duration::from_secs(40);

#[derive(Debug, Default)]
pub(super) struct Upkeep {
    /// The wanted members that should stay, and since when the list needs this change.
    vacancy: Option<(Vec<NodeId>, Instant)>,
    absences: Absences,
}

impl Upkeep {
    /// Takes the next step. Returns whether a review runs.
    pub(super) fn advance<P: Peer>(&mut self, cx: &mut Cx<'_, P>, review: &mut Review) -> bool {
        self.absences.observe(cx.now, &absent_seats(cx));
        let dead = self.absences.lasting(GRACE_TIME);
        let may_act = is_in_charge(cx) || !self.absences.lasting(TAKEOVER_TIME).is_empty();
        let Some(mut staying) = may_act.then(|| Plan::new(cx, Goal::Replace).replacing(&dead).change()).flatten()
        else {
            self.vacancy = None;
            return false;
        };
        staying.retain(|id| cx.committee().wanted().contains(id));
        self.vacancy.take_if(|(before, _)| *before != staying);
        let waited = cx.now.since(self.vacancy.get_or_insert((staying, cx.now)).1);
        waited >= VACANCY_TIME && !review.pursue_replacing(cx, Goal::Replace, &dead)
    }
}

/// The seats that cannot vote. A member without a majority names none, since it may be the one that is cut off.
fn absent_seats<P: Peer>(cx: &Cx<'_, P>) -> Vec<NodeId> {
    let committee = cx.committee();
    if committee.mode(cx.node) != Mode::Normal {
        return Vec::new();
    }
    let is_absent = |id: NodeId| !cx.is_live(id) || committee.has_failing_disk(id);
    committee.seats().into_iter().filter(|id| is_absent(*id)).collect()
}

fn is_in_charge<P: Peer>(cx: &Cx<'_, P>) -> bool {
    let members = cx.node.members();
    // A released member does not tell whether it has a disk, and gives no seat back.
    let is_able = |id: &NodeId| {
        let placement = members.get(*id).filter(|it| it.status.is_live()).map(|it| Placement::of(&it));
        placement.is_some_and(|placement| (placement.has_disk.is_some() || *id == cx.me()) && !placement.is_draining)
    };
    cx.committee().mode(cx.node) == Mode::Normal && cx.committee().seats().into_iter().find(is_able) == Some(cx.me())
}
