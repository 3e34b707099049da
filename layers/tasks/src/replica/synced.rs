//! Tracks which replicas are known to have a task's latest record, and which are missing it.

use gossip_core::{Identity, Instant, NodeId};

/// A bit set of indices into [`OriginLog::other_keepers`](crate::store::OriginLog::other_keepers), which has at most
/// five entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Synced(u8);

impl Synced {
    pub(crate) const NONE: Self = Self(0);
    pub(crate) const ALL: Self = Self(u8::MAX);

    pub(crate) fn contains(self, index: usize) -> bool {
        self.0 & (1 << index) != 0
    }

    pub(crate) fn set(&mut self, index: usize, holds: bool) {
        self.0 = if holds { self.0 | (1 << index) } else { self.0 & !(1 << index) };
    }

    /// Remaps the set to the indices of a new replica list.
    pub(crate) fn renumbered(self, before: &[Identity], after: &[Identity]) -> Self {
        let mut synced = Self::NONE;
        for (index, keeper) in after.iter().enumerate() {
            synced.set(index, before.iter().position(|it| it == keeper).is_some_and(|old| self.contains(old)));
        }
        synced
    }
}

/// A replica that is not known to have its copy of a task.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Missing {
    pub(crate) keeper: NodeId,
    /// When the copy was first found missing.
    pub(crate) since: Instant,
    /// Whether the keeper refused the last copy. Otherwise a copy is in flight.
    pub(crate) is_refused: bool,
}
