//! A view of the live members.

use alloc::string::String;
use alloc::vec::Vec;

use gossip_collections::{BTreeMap, sort};

use crate::identity::{Identity, NodeId};
use crate::membership::{Member, Members, Status};
use crate::peer::Peer;

/// A member that is alive or suspected, and whose name and metadata this node has received.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct LiveMember<P> {
    /// The member's id.
    pub id: NodeId,
    /// The member's name, if it has one.
    pub name: Option<String>,
    /// The member's generation, which increases with each restart.
    pub generation: u64,
    /// The address that the member advertises.
    pub addr: P,
    /// The member's application metadata. This is empty if the metadata exceeds this node's `membership.max_metadata`.
    pub metadata: Vec<u8>,
    /// The member's zone, or empty if it has none.
    pub zone: Vec<u8>,
    /// Whether this node suspects that the member has failed. It may still recover.
    pub is_suspect: bool,
}

impl<P: Peer> LiveMember<P> {
    fn of(member: &Member<'_, P>) -> Self {
        Self {
            id: member.id,
            name: member.name().map(String::from),
            generation: member.generation,
            addr: member.addr.clone(),
            metadata: member.application_metadata().to_vec(),
            zone: member.zone.to_vec(),
            is_suspect: member.status == Status::Suspect,
        }
    }

    fn is_same(&self, member: &Member<'_, P>) -> bool {
        self.generation == member.generation
            && self.is_suspect == (member.status == Status::Suspect)
            && self.addr == *member.addr
            && self.zone == member.zone
            && self.name.as_deref() == member.name()
            && self.metadata == member.application_metadata()
    }
}

/// A change to the list of live members.
// Exhaustive: a member can only be added, updated or removed.
// A removal is either graceful or a failure.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MemberUpdate<P> {
    /// The member was added to the list.
    Up(LiveMember<P>),
    /// One of the member's fields has changed.
    Changed(LiveMember<P>),
    /// The member was declared down. Contains its last reported state.
    Down(LiveMember<P>),
    /// The member left the cluster.
    Left(LiveMember<P>),
}

/// Tracks changes to the live members, including this node, for one reader.
///
/// ```
/// use gossip_core::watch::{MemberUpdate, MemberView};
/// # use gossip_core::{Config, Identity, Instant, Node, NodeId};
/// # let node = Node::new(Identity::new(NodeId::from_name("a"), 1), 1_u64, Config::lan(), [1; 32], Instant::ZERO)?;
///
/// let mut view = MemberView::new();
/// // In each turn of the loop:
/// for update in view.refresh(&node.members()) {
///     if let MemberUpdate::Up(member) = update {
///         println!("{:?} is up, with {:?}", member.name, member.metadata);
///     }
/// }
/// assert_eq!(view.members().count(), 1);
/// # Ok::<(), gossip_core::ConfigError>(())
/// ```
#[derive(Debug)]
pub struct MemberView<P> {
    seen: BTreeMap<NodeId, LiveMember<P>>,
    /// For each index of the member table, the id of the live member that was there at the last refresh, if any.
    rows: Vec<Option<NodeId>>,
    /// The identity of the node that the member table belongs to, and the table's revision, as of the last refresh.
    revision: Option<(Identity, u64)>,
}

impl<P: Peer> Default for MemberView<P> {
    fn default() -> Self {
        Self::new()
    }
}

impl<P: Peer> MemberView<P> {
    /// Creates an empty view. Its first refresh reports every live member as [`MemberUpdate::Up`].
    pub fn new() -> Self {
        Self { seen: BTreeMap::new(), rows: Vec::new(), revision: None }
    }

    /// Returns the changes since the last call, at most one per member, with removals first.
    ///
    /// This reads only the members that changed, but falls back to a full scan if there were dozens of changes.
    pub fn refresh(&mut self, members: &Members<'_, P>) -> Vec<MemberUpdate<P>> {
        let changed = self.changed_rows(members);
        let mut previous = Vec::new();
        for row in &changed {
            let id = members.live_in_row(*row).map(|member| member.id);
            previous.extend(core::mem::replace(&mut self.rows[*row], id).filter(|before| Some(*before) != id));
        }
        sort(&mut previous);

        let mut updates = Vec::new();
        for id in previous {
            match members.get(id).map(|member| member.status) {
                Some(Status::Alive | Status::Suspect) => {}
                Some(Status::Left) => updates.extend(self.seen.remove(&id).map(MemberUpdate::Left)),
                Some(Status::Down) | None => updates.extend(self.seen.remove(&id).map(MemberUpdate::Down)),
            }
        }

        for member in changed.into_iter().filter_map(|row| members.live_in_row(row)) {
            let is_same = self.seen.get(&member.id).is_some_and(|seen| seen.is_same(&member));
            if is_same || members.awaits_first_metadata(member.id) {
                continue;
            }
            let live = LiveMember::of(&member);
            let is_new = self.seen.insert(member.id, live.clone()).is_none();
            updates.push(if is_new { MemberUpdate::Up(live) } else { MemberUpdate::Changed(live) });
        }
        updates
    }

    /// Returns the member table indices that have changed, in ascending order, and records the table's current
    /// revision.
    fn changed_rows(&mut self, members: &Members<'_, P>) -> Vec<usize> {
        self.rows.resize(self.rows.len().max(members.row_limit()), None);
        let last = self.revision.replace((members.owner(), members.revision()));
        let last = last.filter(|(owner, _)| *owner == members.owner());
        let Some(changed) = last.and_then(|(_, revision)| members.rows_changed_since(revision)) else {
            return (0..self.rows.len()).collect();
        };
        let mut changed: Vec<usize> = changed.collect();
        sort(&mut changed);
        changed.dedup();
        changed
    }

    /// Returns the live members as of the last refresh, sorted by id.
    pub fn members(&self) -> impl Iterator<Item = &LiveMember<P>> {
        self.seen.values()
    }
}
