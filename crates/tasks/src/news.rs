//! News for the application, and the reasons that it may show to people.

use core::fmt;

use gossip_core::NodeId;

use crate::task::{Task, TaskId};

/// News for the application, from [`crate::Tasks::poll_news`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum News {
    /// Run this task, and then call [`crate::Tasks::end`].
    Run {
        /// The seat that it is for, from [`crate::Tasks::work`].
        seat: u64,
        /// Id of the task. It is the same for each start.
        id: TaskId,
        /// Number of this start, from 1.
        start: u32,
        /// The task.
        task: Task,
    },
    /// End a run: nobody needs its result any more.
    Stop {
        /// The seat that runs the task.
        seat: u64,
        /// Id of the task.
        id: TaskId,
    },
    /// May this member begin this start of the task? It asks before a task starts that [needs a permission]. The task
    /// waits until the application answers by [`crate::Tasks::permit`]. Only one member may get the permission for a start.
    ///
    /// [needs a permission]: Task::needs_permit
    MayStart {
        /// Id of the task.
        id: TaskId,
        /// Number of the start, from 1.
        start: u32,
    },
    /// All live keepers of a task that was submitted here have answered. [`crate::Tasks::copies`] tells whether they are
    /// as many as promised.
    Kept(TaskId),
    /// The answer to [`crate::Tasks::fetch`] has come.
    Fetched(TaskId),
    /// A task that was submitted here has started, or waits again.
    Changed(TaskId),
    /// The worker of a task that was submitted here has said something about its progress.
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
}

impl fmt::Display for SubmitError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::TooLarge { max } => write!(f, "the task's input is longer than {max} bytes"),
            Self::TooMany { max } => write!(f, "{max} tasks from this member have not ended yet"),
            Self::Full { max } => write!(f, "unfinished tasks take {max} bytes of memory"),
        }
    }
}

impl core::error::Error for SubmitError {}

/// The reason why a task waits, as its owner sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Why {
    /// No live member has the skill, or meets the other [needs](crate::Needs).
    NoWorker,
    /// The application has not answered [`News::MayStart`] yet.
    NoPermit,
    /// All workers with the skill are busy, hot or avoided.
    Busy {
        /// Their number.
        workers: usize,
    },
    /// All workers with the skill rest after failures.
    Resting {
        /// Their number.
        workers: usize,
    },
    /// Another member owns the task.
    Elsewhere(NodeId),
}
