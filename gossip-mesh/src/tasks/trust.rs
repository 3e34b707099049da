//! Verdicts on results, scores of members, and the owners of keys.

use std::cmp::Reverse;

use gossip_core::NodeId;
use gossip_tasks::{Extras, Needs, RateError, Score, Task, TaskId, Verdict, rank_for_key};

use super::submission::Submission;
use super::{Queue, Submitted, parse_skill, unknown_task_error};
use crate::error::{Error, Result};
use crate::members::Member;
use crate::mesh::Mesh;
use crate::transport::Address;

impl<P: Address> Mesh<P> {
    /// As [`Mesh::submit_task`], for a worker that meets further needs: skills, tags, a key, or a least trust.
    ///
    /// # Errors
    /// As [`Mesh::submit_task`], and if the needs break a limit.
    #[deprecated(note = "use `enqueue`, which takes all options")]
    pub async fn submit_with(&self, task: Task, needs: &Needs) -> Result<Submitted<P>> {
        let mut extras = Extras::default();
        extras.set_needs(needs).map_err(Error::invalid)?;
        self.enqueue(Submission::from_parts(task, extras)).await
    }

    /// This member's trust in another one, and its sources.
    pub fn trust(&self, member: NodeId) -> Score {
        self.task_queue().with(|tasks, _, now| tasks.trust_mut().score(now, member))
    }

    /// The live members in the order in which they own a key. Members that see the same members agree on it.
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

    /// The live workers that may get a task. With a key, the first one gets it.
    ///
    /// # Errors
    /// If the skill is invalid.
    pub fn workers_for(&self, skill: &str, needs: &Needs) -> Result<Vec<Member<P>>> {
        let skill = parse_skill(skill)?;
        Ok(self.task_queue().with(|tasks, node, now| {
            let workers = tasks.workers_for(now, &skill, needs);
            workers.into_iter().filter_map(|id| Some(Member::of(&node.members().get(id)?))).collect()
        }))
    }
}

impl<P: Address> Queue<P> {
    /// As [`Submitted::rate`], for any task.
    ///
    /// # Errors
    /// See [`RateError`].
    pub async fn rate(&self, id: TaskId, verdict: Verdict) -> Result<NodeId, RateError> {
        self.fetch(id).await;
        self.with(|tasks, node, now| tasks.rate(node, now, id, verdict))
    }
}

impl<P: Address> Submitted<P> {
    /// Judges the result, and returns the id of its worker. Other members learn of it within seconds, and avoid a worker
    /// whose results are bad. The same verdict again changes nothing.
    ///
    /// # Errors
    /// If the task is not done, or is forgotten.
    pub async fn rate(&self, verdict: Verdict) -> Result<NodeId> {
        let id = self.locate().await?;
        self.mesh.task_queue().rate(id, verdict).await.map_err(|error| match error {
            RateError::Unknown => unknown_task_error(&id.to_string()),
            _ => Error::invalid(format!("{id}: {error}")),
        })
    }
}
