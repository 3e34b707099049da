//! Tasks: submitting, listing and watching them.

use std::collections::BTreeMap;

use super::Rating;
use crate::digits;
use crate::http::codec::{Invalid, Scalar, whole};

parameters! {
    /// List tasks: unfinished ones first, then the most recently finished.
    pub struct ListTasks {
        /// Also list the copies that this agent keeps for other members.
        pub all: bool,
        /// List only tasks for this skill.
        pub can: Option<String>,
        /// List only tasks in this state. Repeatable: any may match. `counts` and `skills` still cover all states.
        pub state: Vec<TaskState>,
        /// Maximum number of tasks.
        #[cfg_attr(feature = "routes", schemars(extend("default" = 1000)))]
        pub limit: Option<u64>,
    }

    /// Show a task with its result, wherever it is.
    pub struct ShowTask {
        /// Id of the task.
        pub task: String,
    }

    /// Show the input of a task.
    ///
    /// Status 404: the task is unknown, or it is done and its input is no longer kept.
    #[non_exhaustive]
    pub struct ShowInput {
        /// Id of the task.
        pub task: String,
        /// Send only the beginning of the input, up to this many bytes.
        pub max_bytes: Option<u64>,
    }

    /// Stream the states of a task until it has ended: one JSON object per line.
    pub struct WatchTask {
        /// Id of the task.
        pub task: String,
        /// Also send the parts of the result that the worker streams. Only the task's owner has them.
        pub parts: bool,
    }
}

bodies! {
    /// Cancel a task, wherever it is.
    pub struct CancelTask {
        /// Id of the task.
        pub task: String,
    }

    /// Resubmit a task that did not succeed.
    ///
    /// The new task belongs to this agent, and has a new id.
    pub struct RetryTask {
        /// Id of the task.
        pub task: String,
    }
}

words! {
    /// `lost` means that the task's last worker disappeared while running it. A late result is still accepted.
    pub enum TaskState {
        Waiting = "waiting",
        Running = "running",
        Done = "done",
        Failed = "failed",
        Lost = "lost",
        Cancelled = "cancelled",
        Expired = "expired",
    }

    /// Why a task waits: it has no suitable worker, its workers are busy, or its delay or retry backoff is not over.
    // Exhaustive: a word of a newer version is read as `Unknown`.
    pub enum WhyKind {
        NoWorker = "no_worker",
        Busy = "busy",
        Delay = "delay",
        Backoff = "backoff",
        Other = "other",
    }
}

impl Scalar for TaskState {
    fn parse(_: &str, text: &str) -> Result<Self, Invalid> {
        let hint = || Some("the state must be waiting, running, done, failed, lost, cancelled or expired".into());
        Self::named(text).ok_or_else(|| Invalid { message: format!("unknown state `{text}`"), hint: hint() })
    }
}

impl TaskState {
    /// Whether the task neither waits nor runs.
    pub const fn has_ended(self) -> bool {
        !matches!(self, Self::Waiting | Self::Running)
    }
}

answers! {
    #[non_exhaustive]
    pub struct StateCounts {
        pub waiting: usize,
        pub running: usize,
        /// Unfinished tasks that another member owns.
        pub copies: usize,
        pub ended: usize,
    }

    #[non_exhaustive]
    pub struct TaskInput {
        /// Id of the task.
        pub task: String,
        /// Length of the whole input, in bytes.
        pub length: usize,
        /// Input as text.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub data: Option<String>,
        /// Input as hexadecimal digits, if it is not text.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub data_hex: Option<String>,
    }

    /// The tasks for one skill that this agent owns. Finished tasks are counted for as long as they are retained.
    #[non_exhaustive]
    pub struct SkillCounts {
        /// The skill. `(other)` groups all skills after the first 128.
        pub skill: String,
        /// Waiting tasks that are ready to start.
        pub due: usize,
        /// Tasks that are waiting for their delay or retry backoff to elapse.
        pub delayed: usize,
        pub running: usize,
        /// Tasks that have failed or expired, or were lost.
        pub failed: usize,
        pub done: usize,
        /// The longest time for which a task has been due; null if none is.
        pub oldest_wait_ms: Option<u64>,
    }

    /// Part of a result, streamed while the task runs. The parts of an attempt are contiguous, but the last ones may be
    /// missing.
    #[cfg_attr(feature = "routes", schemars(inline))]
    pub struct TaskPart {
        /// Zero-based index of the task in the batch request.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub index: Option<usize>,
        /// Numbers the runs, including those that do not count as attempts. Each new run starts again at offset 0.
        #[serde(rename = "try")]
        pub attempt: u32,
        /// Offset in the result, in bytes.
        pub offset: usize,
        /// The bytes as text.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub data: Option<String>,
        /// The bytes as hexadecimal digits, if they are not text.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub data_hex: Option<String>,
    }
}

bodies! {
    /// Submit a task, and respond once it is replicated.
    ///
    /// A task is replicated once it is stored on this agent and on up to two other reachable members. A worker with
    /// the skill runs it at least once, and one result is kept. Status 503 means that there are too many unfinished
    /// tasks.
    #[non_exhaustive]
    pub struct SubmitTask {
        /// Skill that the worker must have.
        pub can: String,
        /// Additional skills. A worker must have more than `share` percent of these and `can`, or all of them. The
        /// best match is preferred.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        #[cfg_attr(feature = "routes", schemars(length(max = 15)))]
        pub skills: Vec<String>,
        /// A percentage: see `skills`.
        #[serde(skip_serializing_if = "Option::is_none")]
        #[cfg_attr(feature = "routes", schemars(range(max = 100), extend("default" = 70)))]
        pub share: Option<u8>,
        /// Tags that the worker's member must have.
        #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
        pub tags: BTreeMap<String, String>,
        /// Tasks with the same key go to the same worker for as long as it is alive.
        #[serde(skip_serializing_if = "Option::is_none")]
        #[cfg_attr(feature = "routes", schemars(length(min = 1, max = 256)))]
        pub key: Option<String>,
        /// Minimum trust score that this agent must have for the worker. An unknown worker has a score of 0.5.
        #[serde(skip_serializing_if = "Option::is_none")]
        #[cfg_attr(feature = "routes", schemars(range(min = 0, max = 1)))]
        pub min_trust: Option<f64>,
        /// Input as text.
        pub data: Option<String>,
        /// Input as pairs of hexadecimal digits, instead of `data`.
        pub data_hex: Option<String>,
        /// Compare several free workers, and assign the task to the best one instead of the first.
        #[serde(default)]
        pub best: bool,
        /// Tasks of a higher priority start first.
        #[serde(default)]
        pub priority: u8,
        /// Maximum number of retries after a failure. The default is 10, or 2 in a batch with `wait`.
        pub retries: Option<u8>,
        /// Have the committee authorise the start, so that the task starts at most once, even during a partition.
        /// Implies that `retries` is 0.
        #[serde(default)]
        pub once: bool,
        /// The task ends as `expired` if it has to wait longer.
        #[serde(default, deserialize_with = "whole")]
        #[cfg_attr(feature = "routes", schemars(range(min = 1)))]
        pub expires_ms: Option<u64>,
        /// Time limit for each attempt. An attempt that exceeds it fails.
        #[serde(default, deserialize_with = "whole")]
        #[cfg_attr(feature = "routes", schemars(range(min = 1)))]
        pub timeout_ms: Option<u64>,
        /// If this agent still has a task with the same key, that task is returned and no new one is created. If
        /// that task has a different skill, input or routing, the status is 409 with the kind `conflict`.
        #[serde(skip_serializing_if = "Option::is_none")]
        #[cfg_attr(feature = "routes", schemars(length(min = 1, max = 128)))]
        pub idempotency_key: Option<String>,
        /// Set this if the response to an earlier submission with this key was lost. An agent that has just started
        /// then waits up to 6 s to recover its tasks from other members.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        pub repeated: bool,
        /// Set this if the client generated the idempotency key only to resend the request safely. If the result is
        /// evicted and the task has retries, a `repeated` submission then runs it again.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        pub generated_key: bool,
        /// Minimum delay before the task starts, at most one year. `expires_ms` is measured from the end of the
        /// delay.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub delay_ms: Option<u64>,
    }

    /// Submit many tasks, and stream their ids and results: one JSON object per line.
    ///
    /// Each task gets the event `accepted` once it is replicated, or `refused`. All tasks after a refused one are
    /// also refused. The response ends after the last event. Disconnecting does not cancel any tasks.
    #[non_exhaustive]
    pub struct SubmitTasks {
        /// The tasks, as for POST /v1/tasks.
        #[cfg_attr(feature = "routes", schemars(length(min = 1, max = 1024)))]
        pub tasks: Vec<SubmitTask>,
        /// Also send the events `part` and `ended` for each task that was accepted.
        #[serde(default)]
        pub wait: bool,
        /// Include all known details of a task in its events.
        #[serde(default)]
        pub details: bool,
    }
}

variants! {
    /// One line about a task of a batch.
    #[serde(tag = "event", rename_all = "lowercase")]
    #[non_exhaustive]
    pub enum BatchEvent {
        Accepted(TaskAccepted),
        Refused(TaskRefused),
        Part(TaskPart),
        Ended(TaskEnded),
        /// A line of a newer version.
        #[serde(other)]
        #[cfg_attr(feature = "routes", schemars(skip))]
        Unknown,
    }
}

answers! {
    #[cfg_attr(feature = "routes", schemars(inline))]
    #[non_exhaustive]
    pub struct TaskAccepted {
        /// Zero-based index of the task in the request.
        pub index: usize,
        /// Id of the task.
        pub task: String,
        /// Set if the task has fewer copies than promised.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub warning: Option<String>,
        /// Set if the task could not be replicated. It will still run.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub error: Option<String>,
        #[serde(skip_serializing_if = "Option::is_none")]
        pub details: Option<Box<Task>>,
        /// The kind of `error`, as in other errors.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub kind: Option<String>,
        /// Set if the idempotency key matched this earlier task, so no new task was created.
        #[serde(skip_serializing_if = "std::ops::Not::not")]
        pub duplicate: bool,
    }

    #[cfg_attr(feature = "routes", schemars(inline))]
    #[non_exhaustive]
    pub struct TaskRefused {
        /// Zero-based index of the task in the request.
        pub index: usize,
        pub error: String,
        pub hint: Option<String>,
        /// The corresponding CLI exit code. 6 means that the agent is at capacity, and the task can be resubmitted
        /// later.
        pub exit: u8,
        /// The kind of `error`, as in other errors.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub kind: Option<String>,
    }

    #[cfg_attr(feature = "routes", schemars(inline))]
    #[non_exhaustive]
    pub struct TaskEnded {
        /// Zero-based index of the task in the request.
        pub index: usize,
        /// Id of the task.
        pub task: String,
        pub state: TaskState,
        /// The worker, or the member that ended the task.
        pub worker: String,
        /// Number of attempts.
        #[serde(rename = "try")]
        pub attempt: u32,
        #[serde(skip_serializing_if = "Option::is_none")]
        pub details: Option<Box<Task>>,
        /// Output, or the reason why there is none.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub result: Option<String>,
        /// The same as hexadecimal digits, if it is not text.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub result_hex: Option<String>,
    }

    #[non_exhaustive]
    pub struct Tasks {
        pub tasks: Vec<Task>,
        /// Number of additional tasks that are not listed.
        pub more: usize,
        /// Counts of the selected tasks, before `state` and `limit` are applied.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub counts: Option<StateCounts>,
        /// The selected tasks by skill, before `state` and `limit` are applied and excluding copies.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub skills: Option<Vec<SkillCounts>>,
    }

    /// A task, as far as this agent knows it.
    #[non_exhaustive]
    pub struct Task {
        /// Id of the task.
        pub task: String,
        pub state: TaskState,
        /// Skill that the worker must have.
        pub can: String,
        /// Additional skills that the task requires.
        #[serde(skip_serializing_if = "Vec::is_empty")]
        pub skills: Vec<String>,
        /// This agent's rating of the result.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub verdict: Option<Rating>,
        /// Member that schedules the task.
        pub owner: Option<String>,
        /// Members that keep copies.
        pub copies: Vec<String>,
        /// Number of other live members that hold a copy. Only the owner knows it.
        pub copies_held: Option<usize>,
        /// Number of copies that the task should have: 2, or 1 in a cluster of two, or 0 if the agent was never in a
        /// cluster. Only the owner knows it.
        pub copies_promised: Option<usize>,
        /// Set while the task has fewer copies than promised.
        pub warning: Option<String>,
        /// The worker, or the member that ended the task.
        pub worker: Option<String>,
        /// Number of attempts.
        #[serde(rename = "try")]
        pub attempt: u32,
        pub retries: u8,
        pub priority: u8,
        /// Time since it was submitted.
        pub age_ms: u64,
        /// Time since it entered this state.
        pub state_ms: u64,
        /// The worker's latest progress report.
        pub progress: Option<String>,
        /// The reason why the task is waiting, or did not succeed. The wording may change.
        pub why: Option<String>,
        /// The category of `why` while the task is waiting.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub why_kind: Option<WhyKind>,
        /// New bytes of the result. Only for /v1/tasks/watch with `parts`.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub part: Option<TaskPart>,
        /// Output, or the reason why there is none. Only for a single task that has ended.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub result: Option<String>,
        /// The same as hexadecimal digits, if it is not text.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub result_hex: Option<String>,
        /// Set if the idempotency key matched this earlier task, so no new task was created.
        #[serde(skip_serializing_if = "std::ops::Not::not")]
        pub duplicate: bool,
        /// The task that POST /v1/tasks/retry submitted to replace this one.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub retried_as: Option<String>,
        /// Set if the result and the input were evicted from memory, and are not on disk either.
        #[serde(skip_serializing_if = "std::ops::Not::not")]
        pub result_gone: bool,
    }
}

impl Task {
    /// Returns the output, or the reason why there is none.
    pub fn output(&self) -> Vec<u8> {
        digits::join(self.result.as_deref(), self.result_hex.as_deref())
    }
}
