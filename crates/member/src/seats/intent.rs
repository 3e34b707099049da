//! The committee that the operator has asked for: a size, or certain members. One agreed key holds either.

use std::collections::BTreeMap;

use gossip_committee::registry::{Command, Condition, Registry};
use gossip_committee::{Committee, MAX_SEATS};
use gossip_core::reserved::agreed::GROWTH;
use gossip_core::{Members, NodeId, Peer, Status};
use serde::{Deserialize, Serialize};
use siphasher::sip::SipHasher24;

use super::choice::{Candidate, choose};

/// Number of interim lists that are remembered. Several members may hand their seats over at once.
const MAX_INTERIM: usize = 32;

/// The wish for a committee of a certain size. It is an agreed key. A committee without it keeps its named members.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Growth {
    /// The number of seats.
    pub size: usize,
    /// Only members with these tags are chosen.
    pub tags: BTreeMap<String, String>,
}

impl Growth {
    /// Returns the command that sets the wish, or removes it.
    pub fn command(wish: Option<&Self>) -> Command {
        let value = wish.and_then(|wish| serde_json::to_vec(wish).ok());
        Command::Write { key: GROWTH.into(), value, condition: Condition::Always }
    }

    /// The wish that a committee has stored, as far as this member knows.
    pub fn of(committee: &Committee<Registry>) -> Option<Self> {
        let wish: Self = serde_json::from_slice(&committee.machine()?.keys.get(GROWTH)?.value).ok()?;
        Some(Self { size: wish.size.min(MAX_SEATS), ..wish })
    }

    /// Fills a committee up. Members that have left give way, and those that are down keep their seats. New ones are
    /// chosen by their disk, then by the fewest seats in their zone and on their host, and then by the age of their disk.
    pub fn fill<P: Peer>(&self, seats: &[NodeId], members: &Members<'_, P>) -> Vec<NodeId> {
        let has_left = |id| members.get(id).is_some_and(|member| member.status == Status::Left);
        let mut chosen: Vec<NodeId> = seats.iter().copied().filter(|id| !has_left(*id)).collect();
        choose(members, &mut chosen, &Candidate::all(members, &self.tags), self.size);
        chosen
    }
}

/// The named members, stored when the first of them hands its seat over. Released members find no size in it.
#[derive(Debug, Serialize, Deserialize)]
struct Named {
    members: Vec<String>,
    /// Fingerprints of the lists that stand in for these members. Any other list is a new choice of the operator.
    interim: Vec<u64>,
}

impl Named {
    fn read(committee: &Committee<Registry>) -> Option<Self> {
        let named: Self = serde_json::from_slice(&committee.machine()?.keys.get(GROWTH)?.value).ok()?;
        named.interim.contains(&fingerprint(committee.wanted())).then_some(named)
    }

    fn ids(&self) -> Option<Vec<NodeId>> {
        let ids: Option<Vec<NodeId>> = self.members.iter().map(|id| id.parse().ok()).collect();
        ids.filter(|ids| super::is_valid_size(ids.len()))
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Intent {
    Size(Growth),
    Members(Vec<NodeId>),
}

impl Intent {
    pub(crate) fn of(committee: &Committee<Registry>) -> Self {
        if let Some(growth) = Growth::of(committee) {
            return Self::Size(growth);
        }
        let named = Named::read(committee).and_then(|named| named.ids());
        Self::Members(named.unwrap_or_else(|| committee.wanted().to_vec()))
    }

    /// The version of the agreed key, or 0 without one.
    pub(super) fn version(committee: &Committee<Registry>) -> u64 {
        committee.machine().and_then(|registry| registry.keys.get(GROWTH)).map_or(0, |stored| stored.version)
    }

    pub(crate) fn size(&self) -> usize {
        match self {
            Self::Size(growth) => growth.size,
            Self::Members(named) => named.len(),
        }
    }

    pub(crate) fn named(&self) -> &[NodeId] {
        match self {
            Self::Size(_) => &[],
            Self::Members(named) => named,
        }
    }

    /// The command that keeps the names through a change to this list. A size needs none.
    pub(super) fn preserve(&self, committee: &Committee<Registry>, list: &[NodeId]) -> Option<Command> {
        let Self::Members(members) = self else { return None };
        let mut interim = vec![fingerprint(list), fingerprint(committee.wanted())];
        for earlier in Named::read(committee).into_iter().flat_map(|named| named.interim) {
            if interim.len() < MAX_INTERIM && !interim.contains(&earlier) {
                interim.push(earlier);
            }
        }
        let named = Named { members: members.iter().map(NodeId::to_string).collect(), interim };
        let condition = Condition::Version(Self::version(committee));
        Some(Command::Write { key: GROWTH.into(), value: serde_json::to_vec(&named).ok(), condition })
    }
}

fn fingerprint(ids: &[NodeId]) -> u64 {
    ids.iter().fold(0, |sum, id| sum ^ SipHasher24::new().hash(id.as_bytes()))
}
