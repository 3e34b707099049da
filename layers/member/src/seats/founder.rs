//! Decides when to bootstrap (*found*) a committee that the configuration declares or the operator has requested.
//!
//! The consent protocol only prevents two foundings if they share a member. A founder therefore waits until it knows
//! the cluster and its choice of members is stable, by which time other founders have made the same choice.

use std::collections::BTreeSet;
use std::time::Duration;

use gossip_committee::{Faults, Ticket};
use gossip_core::{Instant, Member, Members, NodeId, Peer};

use super::{Cx, Declared, Growth};
use crate::placement::Placement;
use crate::profile::Profile;

/// Time for which a selection by size must be stable.
const SETTLE_TIME: Duration = Duration::from_millis(500);
/// Time within which a cluster rediscovers a restarted member whose only contact is itself.
const DISCOVERY_TIME: Duration = Duration::from_secs(8);

#[derive(Debug, Default)]
pub(super) struct Founder {
    /// The chosen members, and when the choice last changed.
    choice: Option<(Vec<NodeId>, Instant)>,
    /// Whether these members have been asked for their consent.
    pub(super) has_invited: bool,
    /// Founding requests without a result yet. The client bounds their number.
    pub(super) tickets: BTreeSet<Ticket>,
}

impl Founder {
    /// Founds a declared committee once all of its members are live. A restarted subset of a cluster is not enough.
    pub(super) fn found_declared<P: Peer>(&mut self, cx: &mut Cx<'_, P>, declared: &Declared, joined: Instant) {
        let members = cx.node.members();
        let (list, settle_time) = match declared {
            Declared::Names(names) => (names.iter().filter_map(|name| find(&members, name)).collect(), Duration::ZERO),
            Declared::Size(growth) => (growth.fill(&[], &members), SETTLE_TIME),
        };
        let may_have_lost_state = members.live() <= 1 && !cx.has_disk && cx.now.since(joined) < DISCOVERY_TIME;
        if list.len() < declared.size() || !list.contains(&cx.me()) || may_have_lost_state || lacks_contact(cx) {
            return self.withdraw(cx);
        }
        self.found(cx, list, Faults::Crashes, settle_time);
    }

    /// Founds a committee from the members that are live. It grows to the requested size later.
    pub(super) fn found_by_size<P: Peer>(
        &mut self,
        cx: &mut Cx<'_, P>,
        growth: &Growth,
        faults: Faults,
        joined: Instant,
    ) {
        let members = cx.node.members();
        let list = growth.fill(&[], &members);
        let expects_more = cx.has_contacts && members.live() <= growth.size / 2 || lacks_contact(cx);
        if list.is_empty() || expects_more && cx.now.since(joined) < DISCOVERY_TIME {
            return self.withdraw(cx);
        }
        let is_alone = !cx.has_contacts && members.live() <= 1;
        self.found(cx, list, faults, if is_alone { Duration::ZERO } else { SETTLE_TIME });
    }

    fn found<P: Peer>(&mut self, cx: &mut Cx<'_, P>, list: Vec<NodeId>, faults: Faults, settle_time: Duration) {
        // One of the dropped keys may announce a committee. Without a majority, the choice of members is incomplete.
        if cx.node.has_refused_keys() || !cx.node.has_majority() {
            return self.withdraw(cx);
        }
        if self.choice.as_ref().is_some_and(|(chosen, _)| *chosen != list) {
            self.withdraw(cx);
        }
        let (list, since) = self.choice.get_or_insert((list, cx.now));
        if !self.has_invited && cx.now.since(*since) >= settle_time {
            // Only an invalid declaration is rejected, and the health check reports that.
            self.tickets.extend(cx.client.found(cx.node, cx.now, list, faults));
            self.has_invited = true;
        }
    }

    pub(super) fn withdraw<P: Peer>(&mut self, cx: &mut Cx<'_, P>) {
        self.choice = None;
        if std::mem::take(&mut self.has_invited) {
            cx.client.committee_mut().withdraw(cx.node, cx.now);
        }
    }
}

/// Returns whether the live members may be new ones that have only met each other.
fn lacks_contact<P: Peer>(cx: &Cx<'_, P>) -> bool {
    let members = cx.node.members();
    let has_unknown = members.iter().any(|member| member.status.is_live() && members.awaits_metadata(member.id));
    cx.awaits_contact || has_unknown || find_waiting(&members).is_some()
}

/// Finds a member that is waiting for an unresponsive contact. One that has since left or failed still counts, and is
/// preferred.
pub(crate) fn find_waiting<'a, P: Peer>(members: &Members<'a, P>) -> Option<Member<'a, P>> {
    members
        .since_start()
        .iter()
        .filter(|member| Placement::of(member).awaits_contact)
        .min_by_key(|member| member.status.is_live())
}

/// The live member with this name or id.
pub(crate) fn find<P: Peer>(members: &Members<'_, P>, name: &str) -> Option<NodeId> {
    let id = name.parse::<NodeId>().ok();
    let mut live = members.iter().filter(|member| member.status.is_live());
    live.find(|it| id == Some(it.id) || Profile::decode(it.id, it.metadata).name == name).map(|member| member.id)
}
