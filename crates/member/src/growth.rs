//! A committee that grows by itself to a wanted size.

use std::collections::BTreeMap;
use std::time::Duration;

use gossip_committee::registry::{Client, Command, Condition};
use gossip_core::reserved::agreed::GROWTH;
use gossip_core::{Instant, Member, Members, Node, NodeId, Peer, Status};
use serde::{Deserialize, Serialize};

use crate::profile::Profile;

/// Time between two searches for new members.
const SEARCH_INTERVAL: Duration = Duration::from_secs(5);

/// The wish for a committee of a certain size. It is an agreed key. A committee without it stays as it is.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Growth {
    /// The number of seats.
    pub size: usize,
    /// Only members with these tags are chosen.
    pub tags: BTreeMap<String, String>,
}

/// Fills the committee up, if that is wished for and this member has the first live seat.
#[derive(Debug, Default)]
pub(crate) struct Growing {
    search: Option<Instant>,
}

impl Growing {
    pub(crate) fn plan(&mut self, client: &Client, now: Instant) {
        if self.search.is_none() && Growth::read(client).is_some() {
            self.search = Some(now + SEARCH_INTERVAL);
        }
    }

    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        self.search
    }

    pub(crate) fn handle_timeout<P: Peer>(&mut self, client: &mut Client, node: &mut Node<P>, now: Instant) {
        let Some(growth) = self.search.take_if(|at| *at <= now).and_then(|_| Growth::read(client)) else { return };
        self.search = Some(now + SEARCH_INTERVAL);
        let (members, committee) = (node.members(), client.committee());
        let is_live = |id: &NodeId| members.get(*id).is_some_and(|member| member.status.is_live());
        if committee.seats().into_iter().find(is_live) != Some(node.identity().id) {
            return;
        }
        let (wanted, faults) = (growth.fill(committee.wanted(), &members), committee.faults());
        if wanted != committee.wanted() {
            // If the committee is busy, the next search tries again.
            _ = client.set_members(node, now, &wanted, faults);
        }
    }
}

impl Growth {
    /// Returns the command that sets the wish, or removes it.
    pub fn command(wish: Option<&Self>) -> Command {
        let value = wish.and_then(|wish| serde_json::to_vec(wish).ok());
        Command::Write { key: GROWTH.into(), value, condition: Condition::Always }
    }

    /// Returns the wish, if there is one and this member has a vote.
    fn read(client: &Client) -> Option<Self> {
        let registry = client.committee().machine().filter(|_| client.committee().has_vote())?;
        serde_json::from_slice(&registry.keys.get(GROWTH)?.value).ok()
    }

    /// Fills a committee up. Members that have left give way, and those that are down keep their seats. New ones come from
    /// the zones with the fewest seats, and the longest running one is the first.
    pub fn fill<P: Peer>(&self, seats: &[NodeId], members: &Members<'_, P>) -> Vec<NodeId> {
        let has_left = |id| members.get(id).is_some_and(|member| member.status == Status::Left);
        let mut chosen: Vec<NodeId> = seats.iter().copied().filter(|id| !has_left(*id)).collect();
        let zone = |id| members.get(id).map(|member| zone(&member));
        while chosen.len() < self.size {
            let free = members.iter().filter(|member| self.suits(member) && !chosen.contains(&member.id));
            let next = free.min_by_key(|member| {
                let same = chosen.iter().filter(|id| zone(**id) == zone(member.id)).count();
                (same, member.generation, member.id)
            });
            let Some(next) = next else { break };
            chosen.push(next.id);
        }
        chosen
    }

    fn suits<P>(&self, member: &Member<'_, P>) -> bool {
        let tags = || Profile::decode(member.id, member.metadata).tags;
        member.status == Status::Alive
            && (self.tags.is_empty() || self.tags.iter().all(|(key, value)| tags().get(key) == Some(value)))
    }
}

/// The zone of a member: the configured one, or its tag.
fn zone<P>(member: &Member<'_, P>) -> Vec<u8> {
    match member.zone {
        [] => Profile::decode(member.id, member.metadata).tags.remove("zone").unwrap_or_default().into_bytes(),
        zone => zone.to_vec(),
    }
}
