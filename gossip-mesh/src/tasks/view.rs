//! A read-only view of a member's tasks.

use std::net::SocketAddr;
use std::sync::Arc;

use gossip_core::{Identity, Instant, Node, NodeId};
use gossip_tasks::{Score, Skill, TaskId, Tasks, Why};

use super::Queue;
use super::summary::{SkillSummary, summarise};
use crate::transport::Address;

/// A consistent view of the tasks and the node, provided by [`Queue::inspect`].
pub struct View<'a, P: Address = SocketAddr> {
    tasks: &'a mut Tasks,
    /// The node.
    pub node: &'a Node<P>,
    /// The time.
    pub now: Instant,
}

impl<P: Address> Queue<P> {
    /// Calls `look` while the member is locked. It must be quick, and must not call this member.
    pub fn inspect<R>(&self, look: impl FnOnce(&mut View<'_, P>) -> R) -> R {
        self.with(|tasks, node, now| look(&mut View { tasks, node, now }))
    }

    /// Parses a task id. Returns `None` if the text does not identify a task of a known member.
    pub fn find(&self, text: &str) -> Option<TaskId> {
        self.with(|tasks, node, _| tasks.find(node, text))
    }

    /// Like [`Queue::find`], but asks the other members if this one has never met the task's submitter.
    pub async fn locate(&self, text: &str) -> Option<TaskId> {
        if let Some(id) = self.find(text) {
            return Some(id);
        }
        self.fetch(TaskId::partial(text)?).await;
        self.find(text)
    }
}

/// The methods that take `&mut self` only fill caches.
impl<P: Address> View<'_, P> {
    /// Returns the tasks.
    pub fn tasks(&self) -> &Tasks {
        self.tasks
    }

    /// Returns the members that replicate the tasks of an origin. The first one owns them.
    pub fn keepers(&mut self, origin: NodeId) -> Arc<[Identity]> {
        self.tasks.keepers(origin)
    }

    /// Returns whether a task that is missing locally may still exist, because the member is still joining or querying
    /// its peers.
    pub fn is_in_doubt(&self, id: TaskId) -> bool {
        // A member knows what has become of its own recent tasks, and of those for which it has a receipt.
        let is_known = id.origin == self.node.identity() || self.tasks.receipt(id).is_some();
        self.tasks.is_joining() && !is_known || self.tasks.is_fetching(id)
    }

    /// Like [`Mesh::tasks_by_skill`](crate::Mesh::tasks_by_skill), for all skills or only one.
    pub fn by_skill(&mut self, only: Option<&Skill>) -> Vec<SkillSummary> {
        summarise(self.tasks, self.node.identity().id, self.now, only)
    }

    /// Returns the reason why a task is waiting.
    pub fn why(&mut self, id: TaskId) -> Option<Why> {
        self.tasks.why(id)
    }

    /// Returns this member's trust score for another member.
    pub fn score(&mut self, member: NodeId) -> Score {
        self.tasks.trust_mut().score(self.now, member)
    }
}
