//! Tasks: submitting, listing and watching them.

use std::collections::BTreeMap;

use super::Rating;
use crate::digits;
use crate::http::codec::whole;

parameters! {
    /// List tasks: unfinished ones first, then the latest ends.
    pub struct ListTasks {
        /// Also list the copies that this agent keeps for other members.
        pub all: bool,
        /// List only tasks for this skill.
        pub can: Option<String>,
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
        /// Send only the start of the input, of at most this many bytes.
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

    /// Submit a task again that was not done.
    ///
    /// The new task belongs to this agent, and has a new id.
    pub struct RetryTask {
        /// Id of the task.
        pub task: String,
    }
}

words! {
    /// `lost`: its last worker disappeared with it; a late result still counts.
    pub enum TaskState {
        Waiting = "waiting",
        Running = "running",
        Done = "done",
        Failed = "failed",
        Lost = "lost",
        Cancelled = "cancelled",
        Expired = "expired",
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

    /// The tasks of one skill that this agent owns. Ended tasks count while it remembers them.
    #[non_exhaustive]
    pub struct SkillCounts {
        /// The skill. `(other)` stands for all skills behind the first 128.
        pub skill: String,
        /// Tasks that wait, and may start now.
        pub due: usize,
        /// Tasks that wait for the end of their delay, or of the pause before a retry.
        pub delayed: usize,
        pub running: usize,
        /// Tasks that have failed or expired, or were lost.
        pub failed: usize,
        pub done: usize,
        /// The longest time for which a task has been due; null if none is.
        pub oldest_wait_ms: Option<u64>,
    }

    /// Bytes of a result, while the task runs. The parts of a try have no gaps, but the last ones may be missing.
    #[cfg_attr(feature = "routes", schemars(inline))]
    pub struct TaskPart {
        /// Place of the task in the request of a batch, from 0.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub index: Option<usize>,
        /// Number of the start. The parts of a further one begin at offset 0 again.
        #[serde(rename = "try")]
        pub attempt: u32,
        /// Place in the result, in bytes.
        pub offset: usize,
        /// The bytes as text.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub data: Option<String>,
        /// The bytes as hexadecimal digits, if they are not text.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub data_hex: Option<String>,
    }
}

grown! {
    bodies {
        /// Submit a task, and answer once it is safe.
        ///
        /// A task is safe when this agent has it, and up to two other members that it can reach. Some worker with the skill
        /// runs it at least once, and one result is kept. Status 503: too many tasks have not ended yet.
        pub struct SubmitTask {
            /// Skill that a worker needs.
            pub can: String,
            /// Further skills. One worker needs more than `share` percent of these and `can`, or all. The best match comes first.
            #[serde(default, skip_serializing_if = "Vec::is_empty")]
            #[cfg_attr(feature = "routes", schemars(length(max = 15)))]
            pub skills: Vec<String>,
            /// A percentage: see `skills`.
            #[serde(skip_serializing_if = "Option::is_none")]
            #[cfg_attr(feature = "routes", schemars(range(max = 100), extend("default" = 70)))]
            pub share: Option<u8>,
            /// Tags that the worker's member needs.
            #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
            pub tags: BTreeMap<String, String>,
            /// Tasks with the same key go to the same worker while it lives.
            #[serde(skip_serializing_if = "Option::is_none")]
            #[cfg_attr(feature = "routes", schemars(length(min = 1, max = 256)))]
            pub key: Option<String>,
            /// The least trust of this agent in the worker. A worker of which nothing is known has 0.5.
            #[serde(skip_serializing_if = "Option::is_none")]
            #[cfg_attr(feature = "routes", schemars(range(min = 0, max = 1)))]
            pub min_trust: Option<f64>,
            /// Input as text.
            pub data: Option<String>,
            /// Input as pairs of hexadecimal digits, instead of `data`.
            pub data_hex: Option<String>,
            /// Compare some free workers, and give the task to the best one. Otherwise the first one gets it.
            #[serde(default)]
            pub best: bool,
            /// Tasks of a higher priority start first.
            #[serde(default)]
            pub priority: u8,
            /// How often the task may start again after a failure.
            #[cfg_attr(feature = "routes", schemars(extend("default" = 2)))]
            pub retries: Option<u8>,
            /// The committee permits the start, so that the task starts once in all, even in a partition. `retries` is 0 then.
            #[serde(default)]
            pub once: bool,
            /// The task ends as `expired` if it has to wait longer.
            #[serde(default, deserialize_with = "whole")]
            #[cfg_attr(feature = "routes", schemars(range(min = 1)))]
            pub expires_ms: Option<u64>,
            /// A run that takes longer has failed.
            #[serde(default, deserialize_with = "whole")]
            #[cfg_attr(feature = "routes", schemars(range(min = 1)))]
            pub timeout_ms: Option<u64>,
            /// While this agent remembers a task with the same key, the answer is that task, and no second one is made.
            /// Status 409 with the kind `conflict`: that task has another skill.
            #[serde(skip_serializing_if = "Option::is_none")]
            #[cfg_attr(feature = "routes", schemars(length(min = 1, max = 128)))]
            pub idempotency_key: Option<String>,
            /// The answer to an earlier submission with this key was lost. An agent that has just started first waits for its
            /// tasks to come back from other members, for 6 s at most.
            #[serde(default, skip_serializing_if = "std::ops::Not::not")]
            pub repeated: bool,
        } adds {
            /// The task starts no sooner than after this time, of a year at most. `expires_ms` counts from then on.
            #[serde(skip_serializing_if = "Option::is_none")]
            pub delay_ms: Option<u64>,
        }

        /// Submit many tasks, and stream their ids and results: one JSON object per line.
        ///
        /// Each task gets the event `accepted` once it is safe, or `refused`. All tasks behind a refused one are refused, too.
        /// The answer ends after the last event. A client that goes away cancels nothing.
        pub struct SubmitTasks {
            /// The tasks, as for POST /v1/tasks.
            #[cfg_attr(feature = "routes", schemars(length(min = 1, max = 1024)))]
            pub tasks: Vec<SubmitTask>,
            /// Also send the events `part` and `ended` for each task that was accepted.
            #[serde(default)]
            pub wait: bool,
            /// Add all that is known of a task to its events.
            #[serde(default)]
            pub details: bool,
        }
    }

    variants {
        /// One line about a task of a batch.
        #[serde(tag = "event", rename_all = "lowercase")]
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

    answers {
        #[cfg_attr(feature = "routes", schemars(inline))]
        pub struct TaskAccepted {
            /// Place of the task in the request, from 0.
            pub index: usize,
            /// Id of the task.
            pub task: String,
            /// Set if the task has fewer copies than promised.
            #[serde(skip_serializing_if = "Option::is_none")]
            pub warning: Option<String>,
            /// Set if the task could not be made safe. It runs all the same.
            #[serde(skip_serializing_if = "Option::is_none")]
            pub error: Option<String>,
            #[serde(skip_serializing_if = "Option::is_none")]
            pub details: Option<Box<Task>>,
        } adds {
            /// The kind of `error`, as in other errors. Agents up to 0.1.2 send none.
            #[serde(skip_serializing_if = "Option::is_none")]
            pub kind: Option<String>,
            /// Set if the idempotency key of a submission has returned this earlier task, and no new one was made.
            #[serde(skip_serializing_if = "std::ops::Not::not")]
            pub duplicate: bool,
        }

        #[cfg_attr(feature = "routes", schemars(inline))]
        pub struct TaskRefused {
            /// Place of the task in the request, from 0.
            pub index: usize,
            pub error: String,
            pub hint: Option<String>,
            /// Exit code of a command. With 6 there is no room now, and the task may be submitted again later.
            pub exit: u8,
        } adds {
            /// The kind of `error`, as in other errors. Agents up to 0.1.2 send none.
            #[serde(skip_serializing_if = "Option::is_none")]
            pub kind: Option<String>,
        }

        #[cfg_attr(feature = "routes", schemars(inline))]
        pub struct TaskEnded {
            /// Place of the task in the request, from 0.
            pub index: usize,
            /// Id of the task.
            pub task: String,
            pub state: TaskState,
            /// The worker, or the member that ended the task.
            pub worker: String,
            /// Number of starts.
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

        pub struct Tasks {
            pub tasks: Vec<Task>,
            /// Number of further tasks.
            pub more: usize,
        } adds {
            /// Numbers of the selected tasks, before `limit`. Agents up to 0.1.2 send none.
            #[serde(skip_serializing_if = "Option::is_none")]
            pub counts: Option<StateCounts>,
            /// The selected tasks by skill, before `limit` and without copies. Agents up to 0.1.3 send none.
            #[serde(skip_serializing_if = "Option::is_none")]
            pub skills: Option<Vec<SkillCounts>>,
        }

        /// A task, as far as this agent knows it.
        pub struct Task {
            /// Id of the task.
            pub task: String,
            pub state: TaskState,
            /// Skill that a worker needs.
            pub can: String,
            /// Further skills that it needs.
            #[serde(skip_serializing_if = "Vec::is_empty")]
            pub skills: Vec<String>,
            /// The verdict of this agent on the result.
            #[serde(skip_serializing_if = "Option::is_none")]
            pub verdict: Option<Rating>,
            /// Member that decides about the task.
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
            /// Number of starts.
            #[serde(rename = "try")]
            pub attempt: u32,
            pub retries: u8,
            pub priority: u8,
            /// Time since it was submitted.
            pub age_ms: u64,
            /// Time since it came into this state.
            pub state_ms: u64,
            /// Last words of the worker about its progress.
            pub progress: Option<String>,
            /// The reason why the task waits, or was not done.
            pub why: Option<String>,
            /// New bytes of the result. Only for /v1/tasks/watch with `parts`.
            #[serde(skip_serializing_if = "Option::is_none")]
            pub part: Option<TaskPart>,
            /// Output, or the reason why there is none. Only for a single task that has ended.
            #[serde(skip_serializing_if = "Option::is_none")]
            pub result: Option<String>,
            /// The same as hexadecimal digits, if it is not text.
            #[serde(skip_serializing_if = "Option::is_none")]
            pub result_hex: Option<String>,
        } adds {
            /// Set if the idempotency key of a submission has returned this earlier task, and no new one was made.
            #[serde(skip_serializing_if = "std::ops::Not::not")]
            pub duplicate: bool,
            /// The task that POST /v1/tasks/retry has submitted in place of this one.
            #[serde(skip_serializing_if = "Option::is_none")]
            pub retried_as: Option<String>,
            /// Set if the result and the input were dropped for lack of memory.
            #[serde(skip_serializing_if = "std::ops::Not::not")]
            pub result_gone: bool,
        }
    }
}

impl Task {
    /// Returns the output, or the reason why there is none.
    pub fn output(&self) -> Vec<u8> {
        digits::join(self.result.as_deref(), self.result_hex.as_deref())
    }
}

impl grown::Task {
    /// Returns the output, or the reason why there is none.
    pub fn output(&self) -> Vec<u8> {
        digits::join(self.result.as_deref(), self.result_hex.as_deref())
    }
}
