//! Counts the copies of a task that other members hold.

use gossip_core::{Instant, Node, NodeId, Peer, Status};

use crate::replica::placement::KEEPERS;
use crate::task::{Record, TaskId};
use crate::tasks::Tasks;

/// The copies of a task on other members than its owner, from [`Tasks::copies`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Copies {
    /// Number of live members that hold a copy.
    pub held: usize,
    /// Number of members that should: two, one in a cluster of two, and none if this member was never in a cluster
    /// and is not joining one.
    pub promised: usize,
}

impl Copies {
    /// Whether the task has fewer copies than promised.
    pub fn is_short(&self) -> bool {
        self.held < self.promised
    }
}

/// A keeper that does not hold its copy of a task.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Missing {
    pub(crate) keeper: NodeId,
    pub(crate) since: Instant,
    /// Whether the keeper refused the last copy. Otherwise that is on its way.
    pub(crate) is_refused: bool,
}

impl Record {
    /// Notes that a keeper has no copy.
    pub(crate) fn note_missing(&mut self, keeper: NodeId, now: Instant, is_refused: bool) {
        match self.missing.iter_mut().find(|missing| missing.keeper == keeper) {
            Some(missing) => missing.is_refused = is_refused,
            None => self.missing.push(Missing { keeper, since: now, is_refused }),
        }
    }
}

impl Tasks {
    /// Number of copies that are promised if members with such a status count.
    pub(crate) fn promised<P: Peer>(&self, node: &Node<P>, counts: impl Fn(Status) -> bool) -> usize {
        match node.members().len() {
            0 | 1 if node.cluster_id().is_none() && !self.is_joining() => 0,
            // The size of the cluster is not known yet.
            0 | 1 => KEEPERS - 1,
            _ => node.members().iter().filter(|member| counts(member.status)).take(KEEPERS).count().saturating_sub(1),
        }
    }

    /// Counts the copies of a task. `None` unless this member owns it. Check this at [`crate::News::Kept`]: a member
    /// that reaches too few others accepts tasks all the same.
    pub fn copies<P: Peer>(&self, node: &Node<P>, id: TaskId) -> Option<Copies> {
        let is_owner = self.cluster.peek_replica_set(id.origin.id).first().is_some_and(|owner| owner.id == self.me.id);
        let held = self.held(id).filter(|_| is_owner)?;
        Some(Copies { held, promised: self.promised(node, |_| true) })
    }

    /// Number of other keepers that hold a task.
    pub(crate) fn held(&self, id: TaskId) -> Option<usize> {
        let record = self.store.get(id)?;
        let holds = |keeper| keeper != self.me.id && record.missing.iter().all(|missing| missing.keeper != keeper);
        Some(self.cluster.peek_replica_set(id.origin.id).iter().filter(|keeper| holds(keeper.id)).count())
    }

    /// Notes whether a keeper took its copy. A refusal may overtake the acknowledgement of the message, so it stands until
    /// the next copy is sent.
    pub(crate) fn note_copy(&mut self, keeper: NodeId, id: TaskId, is_kept: bool) {
        let is_keeper = self.cluster.replica_set(id.origin.id).iter().any(|other| other.id == keeper);
        let Some(record) = self.store.local_mut(id) else { return };
        if is_kept {
            record.missing.retain(|missing| missing.keeper != keeper || missing.is_refused);
        } else if is_keeper {
            record.note_missing(keeper, self.now, true);
        }
        let holds = is_kept && record.missing.iter().all(|missing| missing.keeper != keeper);
        self.store.note_holder(id, keeper, holds);
        if holds && is_keeper {
            self.vouch(keeper, id);
            // A keeper without room refuses the copy before it answers this.
            self.ask_whether_stays(keeper);
        }
    }
}
