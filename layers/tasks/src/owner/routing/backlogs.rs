//! Counts the queued tasks by the workers that can run them, so that a health check need not visit the tasks.

use alloc::collections::BTreeMap;
use alloc::collections::btree_map::Entry;
use alloc::sync::Arc;

use gossip_core::{Instant, NodeId};

use crate::task::Skill;
use crate::tasks::Tasks;
use crate::timeline::Timeline;

/// A skill, and the workers that meet a task's needs. `None` stands for all workers that have the skill.
pub(super) type BacklogId = (Skill, Option<Arc<[NodeId]>>);

/// When each queued task began to wait. An empty backlog has no entry.
#[derive(Debug, Default, PartialEq)]
pub(super) struct Backlogs(BTreeMap<BacklogId, Timeline<Instant>>);

impl Backlogs {
    pub(super) fn insert(&mut self, id: BacklogId, since: Instant) {
        self.0.entry(id).or_default().insert(since);
    }

    pub(super) fn remove(&mut self, id: BacklogId, since: Instant) {
        let Entry::Occupied(mut backlog) = self.0.entry(id) else { return };
        backlog.get_mut().remove(since);
        if backlog.get().len() == 0 {
            backlog.remove();
        }
    }
}

impl Tasks {
    /// Returns the backlogs whose workers, if any, are all hot. Each has its number of tasks, and the time at which the
    /// first of them began to wait.
    pub(crate) fn backlogs_without_worker(&self) -> impl Iterator<Item = (usize, Instant)> {
        let stalled = self.owner.routing.backlogs.0.iter().filter(|((skill, workers), _)| {
            let workers = workers.as_deref().unwrap_or_else(|| self.cluster.workers_with(skill));
            workers.iter().all(|worker| self.is_hot_for(*worker, skill))
        });
        stalled.filter_map(|(_, times)| Some((times.len(), times.first()?)))
    }
}
