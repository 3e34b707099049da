//! Events for the application, the errors of a submission, and the reasons why a task waits.

use core::fmt;

use gossip_core::NodeId;

use crate::task::{Task, TaskId};

/// An event for the application, from [`crate::Tasks::poll_news`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum News {
    /// Run this task, and then call [`crate::Tasks::end`].
    Run {
        /// The id of the registered worker that should run it, from [`crate::Tasks::work`].
        seat: u64,
        /// Id of the task. It is the same for each start.
        id: TaskId,
        /// Number of this start, from 1.
        start: u32,
        /// The task.
        task: Task,
    },
    /// Abort a run, because its result is no longer needed.
    Stop {
        /// The id of the registered worker that runs the task.
        seat: u64,
        /// Id of the task.
        id: TaskId,
    },
    /// Asks whether this member may start a task that [needs a permit]. The task waits until the application responds
    /// with [`crate::Tasks::permit`]. Only one member may get the permit for each start.
    ///
    /// [needs a permit]: Task::needs_permit
    MayStart {
        /// Id of the task.
        id: TaskId,
        /// Number of the start, from 1.
        start: u32,
    },
    /// Each live replica of a task that was submitted here has stored or refused its copy. [`crate::Tasks::copies`]
    /// tells whether there are enough copies.
    Kept(TaskId),
    /// The query of [`crate::Tasks::fetch`] has completed.
    Fetched(TaskId),
    /// A task that was submitted here has started, or waits again.
    Changed(TaskId),
    /// The worker of a task that was submitted here has reported progress.
    Progress(TaskId),
    /// A task that was submitted here has ended.
    Ended(TaskId),
}

/// Why a task was not accepted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum SubmitError {
    /// The payload is longer than [`crate::TasksConfig::max_payload`].
    TooLarge {
        /// The limit in bytes.
        max: usize,
    },
    /// This many unfinished tasks are from this member: [`crate::TasksConfig::max_tasks`].
    TooMany {
        /// The limit.
        max: usize,
    },
    /// Unfinished tasks take all the memory that they may: [`crate::TasksConfig::max_bytes`].
    Full {
        /// The limit in bytes.
        max: usize,
    },
    /// This many tasks from this member wait for their delay: [`crate::Tasks::set_max_delayed`].
    TooManyDelayed {
        /// The limit.
        max: usize,
    },
    /// A task of another skill has the same idempotency key.
    KeyInUse {
        /// That task.
        by: TaskId,
    },
}

impl fmt::Display for SubmitError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::TooLarge { max } => write!(f, "the task's input is longer than {max} bytes"),
            Self::TooMany { max } => write!(f, "{max} tasks from this member have not ended yet"),
            Self::TooManyDelayed { max } => write!(f, "{max} tasks from this member wait for their delay"),
            Self::KeyInUse { by } => write!(f, "the idempotency key belongs to the task {by}, which has another skill"),
            Self::Full { max } => {
                write!(f, "unfinished tasks and copies for other members take their share of {max} bytes of memory")
            }
        }
    }
}

impl core::error::Error for SubmitError {}

/// The reason why a task waits, as its owner sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Why {
    /// No live member has the skill, or meets the other [needs](crate::Needs).
    NoWorker,
    /// The application has not responded to [`News::MayStart`] yet.
    NoPermit,
    /// All workers with the skill are busy, have too high a CPU load, or are avoided for their low trust score.
    Busy {
        /// Their number.
        workers: usize,
    },
    /// The owner has backed off from all workers with the skill, because their last runs have failed.
    Resting {
        /// Their number.
        workers: usize,
    },
    /// Another member owns the task.
    Elsewhere(NodeId),
}
