//! Workers, and the runs of their tasks.

use std::collections::BTreeMap;

plain! {
    /// List the live workers, and the experience of this agent with them.
    pub struct ListWorkers;
}

bodies! {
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
}

answers! {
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
        /// The reason why the end does not count. Only /v1/tasks/ends sends it.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub error: Option<String>,
    }

    pub struct Ends {
        /// In the order of the request.
        pub tasks: Vec<Ended>,
    }
}

grown! {
    bodies {
        /// Change the number of tasks that a worker runs at a time.
        ///
        /// Without slots the worker finishes its tasks, and gets no more.
        pub struct SetSlots {
            /// `seat` of the event `start`.
            pub seat: u64,
            /// The new number.
            pub slots: u16,
        } adds {
            /// The worker is about to stop as planned. The runs that it has when it goes away use no try.
            #[serde(default, skip_serializing_if = "std::ops::Not::not")]
            pub stopping: bool,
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
        } adds {
            /// The part is added only if the earlier ones have this length, so the request can be repeated.
            #[serde(skip_serializing_if = "Option::is_none")]
            pub offset: Option<usize>,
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
        } adds {
            /// With `error`: the next try starts no sooner than after this time, of a year at most.
            #[serde(skip_serializing_if = "Option::is_none")]
            pub retry_after_ms: Option<u64>,
            /// With `error`: the task fails, although it may have tries left.
            #[serde(default, rename = "final", skip_serializing_if = "std::ops::Not::not")]
            pub is_final: bool,
        }

        /// End many tasks that run at this agent.
        pub struct EndTasks {
            /// The ends, as for /v1/tasks/end.
            #[cfg_attr(feature = "routes", schemars(length(min = 1, max = 1024)))]
            pub tasks: Vec<EndTask>,
        } adds {
            /// The pool of these runs. Status 404 says that it has closed: bring the runs to a new one, and end them there.
            #[serde(skip_serializing_if = "Option::is_none")]
            pub pool: Option<String>,
        }
    }

    answers {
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
        } adds {
            /// Tasks of all members that run there; null if the worker has not answered, or has version 0.1.3 or earlier.
            pub busy: Option<usize>,
            /// Skills of which the worker takes no tasks after failures, each with the time that is left.
            #[serde(skip_serializing_if = "BTreeMap::is_empty")]
            pub skill_rests_ms: BTreeMap<String, u64>,
        }
    }
}
