//! The voters of a proposal.

use std::collections::{BTreeMap, BTreeSet};

use gossip_committee::registry::MAX_VOTERS;
use gossip_core::NodeId;
use gossip_member::{Profile, has_tags};

use super::Committee;
use crate::error::{Error, ErrorKind, Result};
use crate::transport::Address;

impl<P: Address> Committee<P> {
    /// Chooses voters for [`propose_to`](super::CommitteeHandle::propose_to): the members with these
    /// names or ids, and the live members that have all these tags. If neither is given, the committee's members are
    /// the voters.
    ///
    /// # Errors
    /// Returns an error if a name is unknown, no live member has the tags, or there are more than 64 voters.
    pub fn voters(&self, names: &[impl AsRef<str>], tags: &BTreeMap<String, String>) -> Result<Vec<NodeId>> {
        if names.is_empty() && tags.is_empty() {
            return Ok(self.with(|layer, _, _| layer.seats()));
        }
        let members: Vec<_> = self.with(|_, node, _| {
            node.members().iter().map(|it| (it.id, it.status.is_live(), Profile::decode(it.id, it.metadata))).collect()
        });
        let mut voters: BTreeSet<NodeId> = self.with(|_, node, _| {
            let live = node.members().iter().filter(|it| it.status.is_live());
            live.filter(|it| !tags.is_empty() && has_tags(it, tags)).map(|it| it.id).collect()
        });
        if voters.is_empty() && !tags.is_empty() {
            return Err(Error::invalid("no live member has the tags required of voters")
                .hint("`gossip members` shows each member's tags"));
        }
        for name in names.iter().map(AsRef::as_ref) {
            let id = name.parse::<NodeId>().ok();
            let named = members.iter().filter(|(other, _, it)| it.name == name || id == Some(*other));
            // A member that came back with a new key pair has its name twice.
            let Some((id, ..)) = named.max_by_key(|(_, is_live, _)| *is_live) else {
                return Err(Error::new(ErrorKind::NotFound, format!("no member {name:?} is known"))
                    .hint("use the name shown in the member list"));
            };
            voters.insert(*id);
        }
        if voters.len() > MAX_VOTERS {
            return Err(Error::invalid(format!(
                "the proposal would have {} voters, but the limit is {MAX_VOTERS}",
                voters.len()
            ))
            .hint("add another tag to select fewer voters"));
        }
        Ok(voters.into_iter().collect())
    }
}
