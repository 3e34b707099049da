//! The task queue's events for the application, its submission errors, and the reasons why a task may be waiting.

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
    /// Every live replica of a locally submitted task has stored or rejected its copy. [`crate::Tasks::copies`] reports
    /// whether there are enough copies.
    Kept(TaskId),
    /// The query of [`crate::Tasks::fetch`] has completed.
    Fetched(TaskId),
    /// A locally submitted task has started or was requeued.
    Changed(TaskId),
    /// The worker of a locally submitted task has reported progress.
    Progress(TaskId),
    /// A locally submitted task has ended.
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
    /// This member has reached its limit of unfinished tasks, [`crate::TasksConfig::max_tasks`].
    TooMany {
        /// The limit.
        max: usize,
    },
    /// Unfinished tasks have reached their memory limit, [`crate::TasksConfig::max_bytes`].
    Full {
        /// The limit in bytes.
        max: usize,
    },
    /// This member has reached its limit of delayed tasks: see [`crate::Tasks::set_max_delayed`].
    TooManyDelayed {
        /// The limit.
        max: usize,
    },
    /// A task with another skill, input or [needs](crate::Needs) has the same idempotency key.
    KeyInUse {
        /// That task.
        by: TaskId,
    },
}

impl fmt::Display for SubmitError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::TooLarge { max } => write!(f, "the task's input is longer than {max} bytes"),
            Self::TooMany { max } => write!(f, "{max} tasks from this member are unfinished, which is the limit"),
            Self::TooManyDelayed { max } => write!(f, "this member has reached its limit of {max} delayed tasks"),
            Self::KeyInUse { by } => {
                write!(f, "the idempotency key belongs to the task {by}, which has a different skill, input or routing")
            }
            Self::Full { max } => {
                write!(
                    f,
                    "unfinished tasks and copies for other members have used up their share of {max} bytes of memory"
                )
            }
        }
    }
}

impl core::error::Error for SubmitError {}

/// The reason why a task is waiting, as seen by its owner.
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
    /// Another member owns the task.
    Elsewhere(NodeId),
}
