//! Tracks the members that have recently responded to this node. These members are preferred as helpers for indirect
//! probes when many members are unresponsive.

use gossip_collections::SmallVec;

use crate::membership::table::row::MemberIndex;
use crate::random::Rng;
use crate::time::Instant;

/// Number of members kept in [`Responders`].
const MAX_RESPONDERS: usize = 8;

/// The members that responded most recently, each with the time at which its last response arrived, newest first.
#[derive(Debug, Default)]
pub(in crate::membership) struct Responders(SmallVec<(Instant, MemberIndex), MAX_RESPONDERS>);

impl Responders {
    pub(in crate::membership) fn insert(&mut self, now: Instant, index: MemberIndex) {
        self.0.retain(|(_, other)| *other != index);
        self.0.truncate(MAX_RESPONDERS - 1);
        self.0.insert(0, (now, index));
    }

    pub(in crate::membership) fn random(&self, rng: &mut Rng) -> Option<MemberIndex> {
        (!self.0.is_empty()).then(|| self.0[rng.below(self.0.len())].1)
    }

    pub(super) fn since(&self, time: Instant) -> impl Iterator<Item = MemberIndex> {
        self.0.iter().take_while(move |(at, _)| *at >= time).map(|(_, index)| *index)
    }
}
