//! Periodic maintenance of the committee: replaces dead seats, and fills vacancies that no starting or stopping member
//! has filled.
//!
//! The first running seat is responsible for this.

use std::time::Duration;

use gossip_committee::Mode;
use gossip_core::{Instant, NodeId, Peer};

use super::Cx;
use super::absences::Absences;
use super::plan::{Goal, Plan};
use super::reconfiguration::Reconfiguration;
use crate::placement::Placement;

/// Time for which a vacancy is left for the members that are handing off to fill.
const VACANCY_DELAY: Duration = Duration::from_secs(1);
/// Grace period for a seat to return after a stop, a crash or a disk failure.
const GRACE_PERIOD: Duration = Duration::from_secs(30);
/// Time after which any seat may replace an absent one. The responsible seat may be in a crash loop, or run an older
/// version.
const TAKEOVER_TIMEOUT: Duration = Duration::from_secs(40);

#[derive(Debug, Default)]
pub(super) struct Maintenance {
    /// The current members that should stay, and when this change first became necessary.
    vacancy: Option<(Vec<NodeId>, Instant)>,
    absences: Absences,
}

impl Maintenance {
    /// Advances maintenance. Returns whether a reconfiguration is in progress.
    pub(super) fn advance<P: Peer>(&mut self, cx: &mut Cx<'_, P>, reconfiguration: &mut Reconfiguration) -> bool {
        self.absences.observe(cx.now, &absent_seats(cx));
        let dead = self.absences.absent_for(GRACE_PERIOD);
        let may_act = is_responsible(cx) || !self.absences.absent_for(TAKEOVER_TIMEOUT).is_empty();
        let Some(mut staying) = may_act.then(|| Plan::new(cx, Goal::Replace).replacing(&dead).change()).flatten()
        else {
            self.vacancy = None;
            return false;
        };
        staying.retain(|id| cx.committee().wanted().contains(id));
        self.vacancy.take_if(|(before, _)| *before != staying);
        let waited = cx.now.since(self.vacancy.get_or_insert((staying, cx.now)).1);
        waited >= VACANCY_DELAY && !reconfiguration.reconcile_replacing(cx, Goal::Replace, &dead)
    }
}

/// Returns the seats that cannot vote. A member without a majority returns none, because it may be the one that is
/// partitioned.
fn absent_seats<P: Peer>(cx: &Cx<'_, P>) -> Vec<NodeId> {
    let committee = cx.committee();
    if committee.mode(cx.node) != Mode::Normal {
        return Vec::new();
    }
    let is_absent = |id: NodeId| !cx.is_live(id) || committee.has_failing_disk(id);
    committee.seats().into_iter().filter(|id| is_absent(*id)).collect()
}

fn is_responsible<P: Peer>(cx: &Cx<'_, P>) -> bool {
    let members = cx.node.members();
    // A member is trusted with the seats only once it has advertised whether it has a disk.
    let is_able = |id: &NodeId| {
        let placement = members.get(*id).filter(|it| it.status.is_live()).map(|it| Placement::of(&it));
        placement.is_some_and(|placement| (placement.has_disk.is_some() || *id == cx.me()) && !placement.is_draining)
    };
    cx.committee().mode(cx.node) == Mode::Normal && cx.committee().seats().into_iter().find(is_able) == Some(cx.me())
}
