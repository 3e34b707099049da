//! Ranks candidates for committee seats. The ranking is deterministic, so members with the same member table choose the
//! same seats.

use std::collections::BTreeMap;

use gossip_core::internal::MembersExt as _;
use gossip_core::{Member, Members, NodeId, Peer, Status};

use crate::placement::Placement;
use crate::profile::Profile;

#[derive(Clone, Debug)]
pub(super) struct Candidate {
    pub(super) id: NodeId,
    pub(super) placement: Placement,
    generation: u64,
}

impl Candidate {
    pub(super) fn of<P: Peer>(member: &Member<'_, P>) -> Self {
        Self { id: member.id, placement: Placement::of(member), generation: member.generation }
    }

    /// The members with these tags that can take a new seat.
    pub(super) fn all<P: Peer>(members: &Members<'_, P>, tags: &BTreeMap<String, String>) -> Vec<Self> {
        let alive = members.iter().filter(|it| it.status == Status::Alive && members.has_store(it.id));
        let matching = alive.filter(|member| has_tags(member, tags));
        matching.map(|member| Self::of(&member)).filter(|candidate| !candidate.placement.is_draining).collect()
    }

    /// Ranks this candidate given the existing `seats`. Lower is better.
    fn rank(&self, seats: &[Placement]) -> impl Ord + use<> {
        let own = &self.placement;
        let disk = match own.has_disk {
            Some(true) => 0,
            None => 1,
            Some(false) => 2,
        };
        let in_zone = seats.iter().filter(|seat| seat.zone == own.zone).count();
        let on_host = seats.iter().filter(|seat| own.host.is_some() && seat.host == own.host).count();
        (disk, in_zone, on_host, own.first_generation.unwrap_or(self.generation), self.id)
    }
}

/// Adds the best candidates until the list has `size` entries or none are left.
pub(super) fn choose<P: Peer>(members: &Members<'_, P>, list: &mut Vec<NodeId>, candidates: &[Candidate], size: usize) {
    while list.len() < size {
        let seats: Vec<Placement> = list.iter().filter_map(|id| Some(Placement::of(&members.get(*id)?))).collect();
        let free = candidates.iter().filter(|candidate| !list.contains(&candidate.id));
        let Some(best) = free.min_by_key(|candidate| candidate.rank(&seats)) else { return };
        list.push(best.id);
    }
}

/// Whether a member has all these tags. The tag `zone` also matches the zone of its [`Placement`].
pub fn has_tags<P: Peer>(member: &Member<'_, P>, tags: &BTreeMap<String, String>) -> bool {
    tags.iter().all(|(key, value)| {
        let is_tagged = Profile::decode(member.id, member.metadata).tags.get(key) == Some(value);
        is_tagged || (key == "zone" && Placement::of(member).zone == *value)
    })
}
