//! Tasks: submitting, watching and running them.

use std::collections::BTreeMap;

use super::Rating;
use crate::digits;
use crate::http::codec::whole;

plain! {
    /// List the live workers, and the experience of this agent with them.
    pub struct ListWorkers;
}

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

    /// Stream the states of a task until it has ended: one JSON object per line.
    pub struct WatchTask {
        /// Id of the task.
        pub task: String,
        /// Also send the parts of the result that the worker streams. Only the task's owner has them.
        pub parts: bool,
    }
}

grown_bodies! {
    /// Submit a task, and answer once it is safe.
    ///
    /// A task is safe when this agent and two others have it. Some worker with the skill runs it at least once, and one
    /// result is kept. Status 503: too many tasks have not ended yet.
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
        #[serde(skip_serializing_if = "Option::is_none")]
        #[cfg_attr(feature = "routes", schemars(length(min = 1, max = 128)))]
        pub idempotency_key: Option<String>,
        /// The answer to an earlier submission with this key was lost. An agent that has just started first waits for its
        /// tasks to come back from other members, for 6 s at most.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        pub repeated: bool,
    }
    pub struct NewTask as "SubmitTask" adds {
        /// The task starts no sooner than after this time, of a year at most. `expires_ms` counts from then on.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub delay_ms: Option<u64>,
    }

    /// End a task that runs at this agent.
    pub struct EndTask {
        /// Id of the task.
        pub task: String,
        /// Output as text. The limit is `tasks.max_payload`.
        pub result: Option<String>,
        /// Output as pairs of hexadecimal digits, instead of `result`.
        pub result_hex: Option<String>,
        /// The reason why the run has failed, instead of an output.
        pub error: Option<String>,
    }
    pub struct RunEnd as "EndTask" adds {
        /// With `error`: the next try starts no sooner than after this time, of a year at most.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub retry_after_ms: Option<u64>,
        /// With `error`: the task fails, although it may have tries left.
        #[serde(default, rename = "final", skip_serializing_if = "std::ops::Not::not")]
        pub is_final: bool,
    }
}

bodies! {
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

    /// Submit many tasks, and stream their ids and results: one JSON object per line.
    ///
    /// Each task gets the event `accepted` once it is safe, or `refused`. All tasks behind a refused one are refused, too.
    /// The answer ends after the last event. A client that goes away cancels nothing.
    #[non_exhaustive]
    #[cfg_attr(feature = "routes", schemars(rename = "SubmitTasks"))]
    pub struct NewTasks {
        /// The tasks, as for POST /v1/tasks.
        #[cfg_attr(feature = "routes", schemars(length(min = 1, max = 1024)))]
        pub tasks: Vec<NewTask>,
        /// Also send the events `part` and `ended` for each task that was accepted.
        #[serde(default)]
        pub wait: bool,
        /// Add all that is known of a task to its events.
        #[serde(default)]
        pub details: bool,
    }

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

    /// Run tasks: one JSON object per line, as long as the client reads.
    ///
    /// The first line is the event `start`. End each task with /v1/tasks/end. The tasks of a client that goes away start
    /// elsewhere.
    pub struct Work {
        /// Skills of this worker.
        #[cfg_attr(feature = "routes", schemars(length(min = 1, max = 16)))]
        pub can: Vec<String>,
        /// Number of tasks to run at a time.
        #[cfg_attr(feature = "routes", schemars(range(min = 1)))]
        pub slots: u16,
        /// The worker takes no tasks above this processor load of the agent's machine, in percent, and begins again below 30.
        #[serde(skip_serializing_if = "Option::is_none")]
        #[cfg_attr(feature = "routes", schemars(range(min = 1, max = 100)))]
        pub max_load: Option<u8>,
    }

    /// Change the number of tasks that a worker runs at a time.
    ///
    /// Without slots the worker finishes its tasks, and gets no more.
    pub struct SetSlots {
        /// `seat` of the event `start`.
        pub seat: u64,
        /// The new number.
        pub slots: u16,
    }

    /// Reserve a single task: one JSON object per line, as long as the client reads.
    ///
    /// The first line is the event `start`, and at most one `run` follows. If the client goes away before
    /// /v1/tasks/accept, the task waits again and has not used up a try. End it with /v1/tasks/end.
    pub struct ReserveTask {
        /// Skills of this worker.
        #[cfg_attr(feature = "routes", schemars(length(min = 1, max = 16)))]
        pub can: Vec<String>,
    }

    /// Advertise skills without taking a task, as long as the client reads.
    ///
    /// The only line is the event `start`. A worker that uses /v1/tasks/reserve thus counts as busy between its tasks, and
    /// not as gone.
    pub struct StandBy {
        /// Skills of this worker.
        pub can: Vec<String>,
    }

    /// Begin a reserved task.
    ///
    /// From now on the try counts as lost if the client of /v1/tasks/reserve goes away.
    pub struct AcceptTask {
        /// Id of the task.
        pub task: String,
    }

    /// Report the progress of a task that runs at this agent.
    pub struct ReportProgress {
        /// Id of the task.
        pub task: String,
        /// Text for people. 200 bytes are kept.
        pub text: String,
    }

    /// Stream a part of the result of a task that runs at this agent.
    ///
    /// The result is all parts, followed by the output of /v1/tasks/end. Send one part at a time. Status 413: the result is
    /// too long, and the run has failed.
    pub struct AddPart {
        /// Id of the task.
        pub task: String,
        /// `try` of the event `run`. The part is refused if the task has started here again since.
        #[serde(rename = "try")]
        pub attempt: Option<u32>,
        /// The part as text.
        pub data: Option<String>,
        /// The part as pairs of hexadecimal digits, instead of `data`.
        pub data_hex: Option<String>,
    }

    /// End many tasks that run at this agent.
    pub struct EndTasks {
        /// The ends, as for /v1/tasks/end.
        #[cfg_attr(feature = "routes", schemars(length(min = 1, max = 1024)))]
        pub tasks: Vec<EndTask>,
    }

    /// End many tasks that run at this agent.
    #[non_exhaustive]
    #[cfg_attr(feature = "routes", schemars(rename = "EndTasks"))]
    pub struct RunEnds {
        /// The ends, as for /v1/tasks/end.
        #[cfg_attr(feature = "routes", schemars(length(min = 1, max = 1024)))]
        pub tasks: Vec<RunEnd>,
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

variants! {
    /// One line for a program that runs tasks.
    #[serde(tag = "event", rename_all = "lowercase")]
    pub enum Order {
        Start {
            seat: u64,
            /// Maximum length of a result, in bytes. Only /v1/tasks/reserve sends it.
            #[serde(skip_serializing_if = "Option::is_none")]
            max_result: Option<usize>,
        },
        Run(Run),
        Stop {
            /// A task whose result nobody needs any more.
            task: String,
        },
        /// A line of a newer version.
        #[serde(other)]
        #[cfg_attr(feature = "routes", schemars(skip))]
        Unknown,
    }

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

/// Describes the field `kind` of a line with an error. A further field would break programs that create these structs.
#[cfg(feature = "routes")]
fn add_kind(schema: &mut schemars::Schema) {
    let description = "The kind of `error`, as in other errors. Agents up to 0.1.2 send none.";
    if let Some(properties) = schema.get_mut("properties") {
        properties["kind"] = serde_json::json!({ "description": description, "type": "string" });
    }
}

/// Describes the field `counts` of a list, in the same way.
#[cfg(feature = "routes")]
fn add_counts(schema: &mut schemars::Schema) {
    let description = "Numbers of the selected tasks, before `limit`. `copies` are unfinished tasks that another member owns. \
        Agents up to 0.1.2 send none.";
    let number = serde_json::json!({ "type": "integer" });
    let counts = serde_json::json!({ "waiting": number, "running": number, "copies": number, "ended": number });
    if let Some(properties) = schema.get_mut("properties") {
        properties["counts"] =
            serde_json::json!({ "description": description, "type": "object", "properties": counts });
    }
}

answers! {
    #[cfg_attr(feature = "routes", schemars(inline, transform = add_kind))]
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
    }

    #[cfg_attr(feature = "routes", schemars(inline, transform = add_kind))]
    pub struct TaskRefused {
        /// Place of the task in the request, from 0.
        pub index: usize,
        pub error: String,
        pub hint: Option<String>,
        /// Exit code of a command. With 6 there is no room now, and the task may be submitted again later.
        pub exit: u8,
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

    pub struct Streamed {
        pub task: String,
        /// Length of the result so far, in bytes.
        pub length: usize,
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

    #[cfg_attr(feature = "routes", schemars(inline))]
    pub struct Run {
        /// Id of the task, the same for each start.
        pub task: String,
        /// The skill. For a task with several, those that this worker has, joined by commas.
        pub can: String,
        /// Number of this start, from 1.
        #[serde(rename = "try")]
        pub attempt: u32,
        /// A run that takes longer has failed: end it.
        pub timeout_ms: Option<u64>,
        /// Input as text.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub data: Option<String>,
        /// Input as hexadecimal digits, if it is not text.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub data_hex: Option<String>,
    }

    #[cfg_attr(feature = "routes", schemars(transform = add_counts))]
    pub struct Tasks {
        pub tasks: Vec<Task>,
        /// Number of further tasks.
        pub more: usize,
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
    }

    pub struct Slots {
        pub seat: u64,
        pub slots: u16,
    }

    pub struct Accepted {
        pub task: String,
    }

    pub struct Progress {
        pub task: String,
        pub progress: String,
    }

    pub struct Ended {
        pub task: String,
        pub done: bool,
        /// The reason why the end does not count. Only /v1/tasks/ends sends it.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub error: Option<String>,
    }

    pub struct Ends {
        /// In the order of the request.
        pub tasks: Vec<Ended>,
    }

    pub struct Workers {
        pub workers: Vec<Worker>,
    }

    pub struct Worker {
        pub name: String,
        pub id: String,
        pub can: Vec<String>,
        pub slots: u32,
        /// Tasks of this agent that the worker did. Old ones count less: half after ten minutes.
        #[cfg_attr(feature = "routes", schemars(range(min = 0)))]
        pub done: f64,
        #[cfg_attr(feature = "routes", schemars(range(min = 0)))]
        pub failed: f64,
        /// Tasks that disappeared with the worker.
        #[cfg_attr(feature = "routes", schemars(range(min = 0)))]
        pub lost: f64,
        /// Typical time from the start of a task to its result.
        pub typical_ms: Option<u64>,
        /// Time for which the worker gets no tasks from this agent, because it failed too often.
        pub rests_ms: u64,
        /// The trust of this agent in the worker, from 0 to 1.
        pub trust: f64,
        /// Tasks go to other workers while there are any, because its results were wrong.
        pub avoided: bool,
        /// The worker takes no tasks, because its processor load is too high.
        pub hot: bool,
        /// Tasks of this agent that run there.
        pub running: usize,
    }
}

impl Task {
    /// Returns the output, or the reason why there is none.
    pub fn output(&self) -> Vec<u8> {
        digits::join(self.result.as_deref(), self.result_hex.as_deref())
    }
}
