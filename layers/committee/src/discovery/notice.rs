//! The *notice*: the entry in the gossiped key-value store through which members discover the committee's seats.
//!
//! Its value is human-readable text.

use std::fmt;

use gossip_core::kv::Scope;
use gossip_core::{Instant, Node, NodeId, Peer};

use super::restore::replaces;
use crate::machine::Machine;
use crate::signing::Faults;
use crate::state::State;

/// The shared key under which the committee's membership is published.
pub const KEY: &[u8] = gossip_core::reserved::key::COMMITTEE;

/// The committee's configuration, as published to all members of the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Notice {
    pub(crate) committee: u64,
    pub(crate) faults: Faults,
    /// The height at which the validator set changed.
    pub(crate) height: u64,
    pub(crate) seats: Vec<NodeId>,
    pub(crate) wanted: Vec<NodeId>,
}

impl Notice {
    pub(crate) fn of<M: Machine>(state: &State<M>) -> Self {
        let seats = state.seats.iter().map(|seat| seat.id).collect();
        let (committee, faults) = (state.committee, state.faults);
        Self { committee, faults, height: state.changed, seats, wanted: state.wanted.clone() }
    }

    pub(crate) fn find<P: Peer>(node: &Node<P>) -> Option<Self> {
        node.kv().get(Scope::Shared, KEY).and_then(|entry| Self::parse(std::str::from_utf8(entry.value).ok()?))
    }

    /// Writes the notice unless the stored one is current. Another committee's notice is only overwritten if this
    /// committee was restored later, or the other is the `refuted` one.
    pub(crate) fn publish<P: Peer>(&self, node: &mut Node<P>, now: Instant, refuted: Option<u64>) {
        let is_newer_than = |old: Self| {
            if old.committee == self.committee {
                old.height < self.height
            } else {
                replaces(self.height, old.height) || refuted == Some(old.committee)
            }
        };
        if Self::find(node).is_none_or(is_newer_than) {
            // If the key-value store is full, the next change retries.
            _ = node.kv_mut(now).set(Scope::Shared, KEY, self.to_string().as_bytes());
        }
    }

    fn parse(text: &str) -> Option<Self> {
        let mut lines = text.lines();
        let mut field = |name: &str| lines.next()?.strip_prefix(name);
        let ids = |text: &str| text.split_whitespace().map(|id| id.parse().ok()).collect::<Option<Vec<NodeId>>>();
        Some(Self {
            committee: u64::from_str_radix(field("committee ")?, 16).ok()?,
            faults: match field("faults ")? {
                "crashes" => Faults::Crashes,
                "lies" => Faults::Lies,
                _ => return None,
            },
            height: field("height ")?.parse().ok()?,
            seats: ids(field("seats ")?)?,
            wanted: ids(field("wanted ")?)?,
        })
    }
}

impl fmt::Display for Notice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ids = |ids: &[NodeId]| ids.iter().map(NodeId::to_string).collect::<Vec<_>>().join(" ");
        let faults = if self.faults == Faults::Lies { "lies" } else { "crashes" };
        write!(f, "committee {:016x}\nfaults {faults}\nheight {}\n", self.committee, self.height)?;
        write!(f, "seats {}\nwanted {}\n", ids(&self.seats), ids(&self.wanted))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_notice_is_read_as_it_was_written() {
        let ids = ["a", "b", "c"].map(NodeId::from_name);
        for faults in [Faults::Crashes, Faults::Lies] {
            let notice = Notice { committee: 0xab, faults, height: 7, seats: ids[..1].to_vec(), wanted: ids.to_vec() };
            assert_eq!(Notice::parse(&notice.to_string()), Some(notice));
        }
        assert_eq!(Notice::parse("committee x"), None);
    }
}
