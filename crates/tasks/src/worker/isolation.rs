//! Keeps a task that crashes its process from using up the last attempt of the other tasks in that process.
//!
//! After a crash, every task that ran in the process is a *suspect*. Most crashes are not caused by a task, so suspects
//! are retried in parallel while they have attempts to spare. Each pool admits them like a read-write lock.

use alloc::collections::{BTreeMap, BTreeSet};

use gossip_core::NodeId;

use crate::task::{Record, Task, TaskId};
use crate::tasks::Tasks;

/// Later attempts are exclusive, so that tasks with many retries do not keep crashing together.
const LAST_SHARED_ATTEMPT: u32 = 3;

/// Which tasks may run in the same process as an attempt.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Isolation {
    /// The task is not a suspect, and runs alongside any other.
    #[default]
    None,
    /// A suspect that runs alongside other shared suspects.
    Shared,
    /// A suspect that runs alongside no other suspect.
    Exclusive,
}

impl Isolation {
    pub(crate) fn of(task: &Task, attempt: u32, has_crashed: bool) -> Self {
        if !has_crashed {
            Self::None
        } else if attempt <= LAST_SHARED_ATTEMPT.min(task.retries.into()) {
            Self::Shared
        } else {
            Self::Exclusive
        }
    }

    pub(crate) fn of_next_attempt(record: &Record) -> Self {
        Self::of(&record.task, record.starts.saturating_add(1), record.has_crashed)
    }

    pub(crate) fn allows(self, other: Self) -> bool {
        matches!((self, other), (Self::None, _) | (_, Self::None) | (Self::Shared, Self::Shared))
    }
}

/// The running suspects, by pool. Workers without a pool have no restrictions.
#[derive(Debug, Default)]
pub(super) struct Suspects {
    pools: BTreeMap<u64, Group>,
}

#[derive(Debug, Default)]
struct Group {
    isolation: Isolation,
    tasks: BTreeSet<TaskId>,
    /// The workers that have declined an exclusive attempt, each with the task's owner. A request can only accept or
    /// refuse all suspects, so these workers refuse them until the group has finished. The owner would otherwise resend
    /// the task.
    declined: BTreeSet<(u64, NodeId)>,
}

impl Suspects {
    pub(super) fn is_empty(&self) -> bool {
        self.pools.is_empty()
    }

    pub(super) fn admits(&self, pool: u64, isolation: Isolation) -> bool {
        self.pools.get(&pool).is_none_or(|group| group.isolation.allows(isolation))
    }

    /// Whether a worker should request suspects from `owner`.
    pub(super) fn wants_more(&self, pool: u64, seat: u64, owner: NodeId) -> bool {
        let is_open = |group: &Group| group.isolation == Isolation::Shared && !group.declined.contains(&(seat, owner));
        self.pools.get(&pool).is_none_or(is_open)
    }

    pub(super) fn record_decline(&mut self, pool: u64, seat: u64, owner: NodeId) {
        if let Some(group) = self.pools.get_mut(&pool) {
            group.declined.insert((seat, owner));
        }
    }

    pub(super) fn insert(&mut self, pool: u64, id: TaskId, isolation: Isolation) {
        if isolation != Isolation::None {
            self.pools.entry(pool).or_insert(Group { isolation, ..Group::default() }).tasks.insert(id);
        }
    }

    pub(super) fn remove(&mut self, id: TaskId) {
        self.pools.retain(|_, group| {
            group.tasks.remove(&id);
            !group.tasks.is_empty()
        });
    }
}

impl Tasks {
    /// Whether a task's next attempt needs a process that is not retrying other tasks after a crash.
    #[doc(hidden)]
    pub fn needs_isolation(&self, id: TaskId) -> bool {
        self.store.get(id).is_some_and(|record| Isolation::of_next_attempt(record) == Isolation::Exclusive)
    }
}
