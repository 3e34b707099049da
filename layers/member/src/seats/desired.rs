//! The desired committee membership: either a size or a list of named members. It is stored in a single key in the
//! committee's own store.

use std::collections::BTreeMap;

use gossip_committee::registry::{Command, Condition, Registry};
use gossip_committee::{Committee, MAX_SEATS};
use gossip_core::reserved::agreed::GROWTH;
use gossip_core::{Members, NodeId, Peer, Status};
use serde::{Deserialize, Serialize};
use siphasher::sip::SipHasher24;

use super::choice::{Candidate, choose};

/// Maximum number of interim member lists that are remembered. Several members may hand off their seats concurrently.
const MAX_INTERIM: usize = 32;

/// A desired committee size, stored as an agreed key. A committee without one keeps its named members.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Growth {
    /// The number of seats.
    pub size: usize,
    /// Only members with these tags are chosen.
    pub tags: BTreeMap<String, String>,
}

impl Growth {
    /// Returns the command that sets or removes the desired size.
    pub fn command(growth: Option<&Self>) -> Command {
        let value = growth.and_then(|growth| serde_json::to_vec(growth).ok());
        Command::Write { key: GROWTH.into(), value, condition: Condition::Always }
    }

    /// Returns the desired size stored in a committee, according to this member's state.
    pub fn of(committee: &Committee<Registry>) -> Option<Self> {
        let growth: Self = serde_json::from_slice(&committee.machine()?.keys.get(GROWTH)?.value).ok()?;
        Some(Self { size: growth.size.min(MAX_SEATS), ..growth })
    }

    /// Fills a committee's vacant seats. Members that have left are replaced, while those that are down keep their
    /// seats.
    ///
    /// New members are ranked by whether they have a disk, then by the fewest seats in their zone and on their host,
    /// and then by the age of their disk.
    pub fn fill<P: Peer>(&self, seats: &[NodeId], members: &Members<'_, P>) -> Vec<NodeId> {
        let has_left = |id| members.get(id).is_some_and(|member| member.status == Status::Left);
        let mut chosen: Vec<NodeId> = seats.iter().copied().filter(|id| !has_left(*id)).collect();
        choose(members, &mut chosen, &Candidate::all(members, &self.tags), self.size);
        chosen
    }
}

/// The named members, stored when the first of them hands off its seat.
#[derive(Debug, Serialize, Deserialize)]
struct Named {
    members: Vec<String>,
    /// Fingerprints of the interim lists that substitute for these members. Any other list is a new choice by the
    /// operator.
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
pub(crate) enum Desired {
    Size(Growth),
    Members(Vec<NodeId>),
}

impl Desired {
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

    /// Returns the command that preserves the named members across a change to `list`. A size needs none.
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
