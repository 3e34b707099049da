//! Fills seats that no starting or stopping member has taken care of. The first running seat does that.

use std::time::Duration;

use gossip_committee::Mode;
use gossip_core::{Instant, NodeId, Peer};

use super::Cx;
use super::plan::{Goal, Plan};
use super::review::Review;
use crate::placement::Placement;

/// Time for which a vacancy is left to the members that hand over.
const VACANCY_TIME: Duration = Duration::from_secs(1);
/// Time for a stopped seat to come back with its disk.
const RESTART_TIME: Duration = Duration::from_secs(5);

#[derive(Debug, Default)]
pub(super) struct Upkeep {
    /// The wanted members that should stay, and since when the list needs this change.
    vacancy: Option<(Vec<NodeId>, Instant)>,
}

impl Upkeep {
    /// Takes the next step. Returns whether a review runs.
    pub(super) fn advance<P: Peer>(&mut self, cx: &mut Cx<'_, P>, review: &mut Review) -> bool {
        let Some(mut staying) = is_in_charge(cx).then(|| Plan::new(cx, Goal::Replace).change()).flatten() else {
            self.vacancy = None;
            return false;
        };
        staying.retain(|id| cx.committee().wanted().contains(id));
        self.vacancy.take_if(|(before, _)| *before != staying);
        let waited = cx.now.since(self.vacancy.get_or_insert((staying, cx.now)).1);
        let goal = if waited < RESTART_TIME { Goal::Fill } else { Goal::Replace };
        waited >= VACANCY_TIME && !review.pursue(cx, goal)
    }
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
