//! Workers, and the runs of their tasks.

plain! {
    /// List the live workers, and this agent's experience with them.
    pub struct ListWorkers;
}

bodies! {
    /// Run tasks: one JSON object per line, as long as the client reads.
    ///
    /// The first line is the event `start`. Finish each task with /v1/tasks/end. If the client disconnects, its tasks
    /// are restarted elsewhere.
    pub struct Work {
        /// Skills of this worker.
        #[cfg_attr(feature = "routes", schemars(length(min = 1, max = 16)))]
        pub can: Vec<String>,
        /// Number of tasks to run at a time.
        #[cfg_attr(feature = "routes", schemars(range(min = 1)))]
        pub slots: u16,
        /// The worker stops accepting tasks when the CPU load of the agent's machine exceeds this percentage, and
        /// resumes below 30.
        #[serde(skip_serializing_if = "Option::is_none")]
        #[cfg_attr(feature = "routes", schemars(range(min = 1, max = 100)))]
        pub max_load: Option<u8>,
    }

    /// Reserve a single task: one JSON object per line, as long as the client reads.
    ///
    /// The first line is the event `start`, and at most one `run` follows. If the client disconnects before
    /// /v1/tasks/accept, the task is requeued without using an attempt. Finish the task with /v1/tasks/end.
    pub struct ReserveTask {
        /// Skills of this worker.
        #[cfg_attr(feature = "routes", schemars(length(min = 1, max = 16)))]
        pub can: Vec<String>,
    }

    /// Advertise skills without taking a task, as long as the client reads.
    ///
    /// The only line is the event `start`. This lets a worker that uses /v1/tasks/reserve count as busy, rather than
    /// gone, between tasks.
    pub struct StandBy {
        /// Skills of this worker.
        pub can: Vec<String>,
    }

    /// Start a reserved task.
    ///
    /// From this point, the attempt counts as lost if the client of /v1/tasks/reserve disconnects.
    pub struct AcceptTask {
        /// Id of the task.
        pub task: String,
    }

    /// Report the progress of a task that is running on this agent.
    pub struct ReportProgress {
        /// Id of the task.
        pub task: String,
        /// Human-readable text, truncated to 200 bytes.
        pub text: String,
    }
}

variants! {
    /// One line of the stream sent to a worker.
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
            /// A task whose result is no longer needed.
            task: String,
        },
        /// A line of a newer version.
        #[serde(other)]
        #[cfg_attr(feature = "routes", schemars(skip))]
        Unknown,
    }
}

answers! {
    #[cfg_attr(feature = "routes", schemars(inline))]
    pub struct Run {
        /// Id of the task, which is the same for every attempt.
        pub task: String,
        /// The skill. For a task with several, those that this worker has, joined by commas.
        pub can: String,
        /// The attempt number, starting at 1.
        #[serde(rename = "try")]
        pub attempt: u32,
        /// Time limit for the run. The worker must stop a run that exceeds it, which counts as a failure.
        pub timeout_ms: Option<u64>,
        /// Input as text.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub data: Option<String>,
        /// Input as hexadecimal digits, if it is not text.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub data_hex: Option<String>,
    }

    pub struct Streamed {
        pub task: String,
        /// Length of the result so far, in bytes.
        pub length: usize,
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
        /// The reason why the result was rejected. Only sent by /v1/tasks/ends.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub error: Option<String>,
    }

    pub struct Ends {
        /// In the order of the request.
        pub tasks: Vec<Ended>,
    }
}

bodies! {
    /// Change the number of tasks that a worker runs at a time.
    ///
    /// With zero slots, the worker finishes its tasks and receives no new ones.
    #[non_exhaustive]
    pub struct SetSlots {
        /// `seat` of the event `start`.
        pub seat: u64,
        /// The new number.
        pub slots: u16,
        /// The worker is about to shut down gracefully. Runs that are in progress when it disconnects do not use an
        /// attempt.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        pub stopping: bool,
    }

    /// Stream part of the result of a task that is running on this agent.
    ///
    /// The result is all parts, followed by the output of /v1/tasks/end. Send one part at a time. Status 413: the result is
    /// too long, and the run has failed.
    #[non_exhaustive]
    pub struct AddPart {
        /// Id of the task.
        pub task: String,
        /// The `try` field of the `run` event. The part is rejected if the task has since restarted on this agent.
        #[serde(rename = "try")]
        pub attempt: Option<u32>,
        /// The part as text.
        pub data: Option<String>,
        /// The part as pairs of hexadecimal digits, instead of `data`.
        pub data_hex: Option<String>,
        /// The part is appended only if the earlier parts have this total length, so the request is safe to retry.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub offset: Option<usize>,
    }

    /// Finish a task that is running on this agent.
    #[non_exhaustive]
    pub struct EndTask {
        /// Id of the task.
        pub task: String,
        /// Output as text. The limit is `tasks.max_payload`.
        pub result: Option<String>,
        /// Output as pairs of hexadecimal digits, instead of `result`.
        pub result_hex: Option<String>,
        /// The reason why the run failed. Replaces the output.
        pub error: Option<String>,
        /// With `error`: the minimum delay before the next attempt, at most one year.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub retry_after_ms: Option<u64>,
        /// With `error`: fail the task permanently, even if it has attempts left.
        #[serde(default, rename = "final", skip_serializing_if = "std::ops::Not::not")]
        pub is_final: bool,
    }

    /// Finish multiple tasks that are running on this agent.
    #[non_exhaustive]
    pub struct EndTasks {
        /// The outcomes, as for /v1/tasks/end.
        #[cfg_attr(feature = "routes", schemars(length(min = 1, max = 1024)))]
        pub tasks: Vec<EndTask>,
        /// The pool of these runs. Status 404 means that it has closed: move the runs to a new pool, and finish
        /// them there.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub pool: Option<String>,
    }
}

answers! {
    #[non_exhaustive]
    pub struct Workers {
        pub workers: Vec<Worker>,
    }

    #[non_exhaustive]
    pub struct Worker {
        pub name: String,
        pub id: String,
        pub can: Vec<String>,
        pub slots: u32,
        /// This agent's tasks that the worker completed. The count decays with a half-life of ten minutes.
        #[cfg_attr(feature = "routes", schemars(range(min = 0)))]
        pub done: f64,
        #[cfg_attr(feature = "routes", schemars(range(min = 0)))]
        pub failed: f64,
        /// Tasks that disappeared with the worker.
        #[cfg_attr(feature = "routes", schemars(range(min = 0)))]
        pub lost: f64,
        /// Typical time from the start of a task to its result.
        pub typical_ms: Option<u64>,
        /// This agent's trust score for the worker, from 0 to 1.
        pub trust: f64,
        /// Whether tasks go to other workers whenever possible, because this worker returned incorrect results.
        pub avoided: bool,
        /// Whether the worker is declining tasks because its CPU load is too high.
        pub hot: bool,
        /// This agent's tasks that are running on the worker.
        pub running: usize,
        /// Tasks from all members that are running on the worker; null if it has not responded, or runs version
        /// 0.1.3 or earlier.
        pub busy: Option<usize>,
    }
}
