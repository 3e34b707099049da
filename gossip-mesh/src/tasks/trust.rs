//! Ratings of task results, trust scores of members, and the assignment of routing keys to members.

use std::cmp::Reverse;

use gossip_core::NodeId;
use gossip_tasks::{Needs, RateError, Score, TaskId, Verdict, rank_for_key};

use super::{Queue, Submitted, parse_skill, unknown_task_error};
use crate::error::{Error, Result};
use crate::internal::tasks::MeshTasksExt as _;
use crate::members::Member;
use crate::mesh::Mesh;
use crate::transport::Address;

/// # Worker selection and trust
impl<P: Address> Mesh<P> {
    /// Returns this member's trust score for another member, and the sources of that score.
    pub fn trust(&self, member: NodeId) -> Score {
        self.task_queue().with(|tasks, _, now| tasks.trust_mut().score(now, member))
    }

    /// Returns the live members in order of ownership preference for a key. Members with the same membership view agree
    /// on the order.
    ///
    /// ```
    /// # gossip_mesh::testing::Network::check(1, async |net| {
    /// # let [mesh, other] = net.start(["web-1", "db-1"]).await?;
    /// let owner = mesh.owners("user/17").remove(0);
    /// assert_eq!(owner, other.owners("user/17")[0]);
    /// # Ok(()) });
    /// ```
    pub fn owners(&self, key: &str) -> Vec<Member<P>> {
        let mut members = self.members().list();
        members.sort_by_cached_key(|member| Reverse(rank_for_key(key.as_bytes(), member.id)));
        members
    }

    /// Returns the live workers that are eligible for a task. With a routing key, the task goes to the first one.
    ///
    /// # Errors
    /// Returns an error if the skill is invalid.
    pub fn workers_for(&self, skill: &str, needs: &Needs) -> Result<Vec<Member<P>>> {
        let skill = parse_skill(skill)?;
        Ok(self.task_queue().with(|tasks, node, now| {
            let workers = tasks.workers_for(now, &skill, needs);
            workers.into_iter().filter_map(|id| Some(Member::of(&node.members().get(id)?))).collect()
        }))
    }
}

impl<P: Address> Queue<P> {
    /// Like [`Submitted::rate`], for any task.
    ///
    /// # Errors
    /// See [`RateError`].
    pub async fn rate(&self, id: TaskId, verdict: Verdict) -> Result<NodeId, RateError> {
        self.fetch(id).await;
        self.with(|tasks, node, now| tasks.rate(node, now, id, verdict))
    }
}

impl<P: Address> Submitted<P> {
    /// Rates the result, and returns the id of its worker. Other members learn of it within seconds, and avoid a worker
    /// whose results are bad. Repeating the same verdict has no effect.
    ///
    /// # Errors
    /// Returns an error if the task is not done, or its record is no longer retained.
    pub async fn rate(&self, verdict: Verdict) -> Result<NodeId> {
        let id = self.locate().await?;
        self.mesh.task_queue().rate(id, verdict).await.map_err(|error| match error {
            RateError::Unknown => unknown_task_error(&id.to_string()),
            _ => Error::invalid(format!("{id}: {error}")),
        })
    }
}
