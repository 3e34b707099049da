//! Selects the members to which a node hands off its writes and messages during a graceful leave.
//!
//! A single target is not enough, because it may be about to leave too. The node therefore uses all members of a small
//! cluster, or a random sample of a large one.

use alloc::vec::Vec;

use crate::identity::Identity;
use crate::membership::{MemberIndex, Table};
use crate::peer::Peer;
use crate::protocol::{Cx, Source, Target};

/// A bitset with one bit per handoff target.
pub(crate) type TargetSet = u16;

const MAX_TARGETS: usize = TargetSet::BITS as usize;

#[derive(Debug, Default)]
pub(crate) struct HandoffTargets(Vec<(MemberIndex, Identity)>);

impl HandoffTargets {
    /// Adds random live members as handoff targets until the list is full.
    pub(crate) fn fill<P: Peer>(&mut self, cx: &mut Cx<'_, P>) {
        let is_new = |row| !self.0.contains(&(row, cx.table.row(row).member));
        let rows = cx.table.sample(cx.rng, MAX_TARGETS - self.0.len(), is_new);
        self.0.extend(rows.into_iter().map(|row| (row, cx.table.row(row).member)));
    }

    /// Returns each handoff target that is still live, as its bit in a `TargetSet` and its address.
    pub(crate) fn live<'a, P: Peer>(
        &'a self,
        table: &'a Table<P>,
    ) -> impl Iterator<Item = (TargetSet, Target<P>)> + 'a {
        let live = self.0.iter().enumerate().filter(|(_, (row, member))| table.is_member(*row, *member));
        live.map(|(at, (row, _))| (1 << at, Target::member(table, *row)))
    }

    /// Returns the sender's bit in a `TargetSet`, or `None` if the sender is not a handoff target.
    pub(crate) fn find<P: Peer>(&self, from: &Source<'_, P>) -> Option<TargetSet> {
        let at = self.0.iter().position(|(_, member)| *member == from.sender)?;
        from.is_known().then_some(1 << at)
    }
}
