//! One stream for the results of many tasks.

use super::{TaskPart, TaskState};

bodies! {
    /// Stream the results of many tasks, wherever they are: one JSON object per line.
    ///
    /// The first line names the stream. Each task then gets the event `ended` or `refused`, and is removed from the
    /// stream. The stream stays open for more tasks. Disconnecting does not cancel any tasks.
    #[non_exhaustive]
    pub struct WatchResults {
        /// Ids of the first tasks.
        #[serde(default)]
        pub tasks: Vec<String>,
    }

    /// Change the tasks of a stream of results.
    ///
    /// Status 404: the stream has ended.
    #[non_exhaustive]
    pub struct UpdateResults {
        /// The name from the stream's first line.
        pub stream: String,
        /// Ids of tasks to add. The parts of a task that is added again start at offset 0.
        #[serde(default)]
        pub add: Vec<String>,
        /// Ids of tasks whose results are no longer awaited.
        #[serde(default)]
        pub remove: Vec<String>,
    }
}

variants! {
    /// One line of a stream of results.
    #[serde(tag = "event", rename_all = "lowercase")]
    #[non_exhaustive]
    pub enum ResultEvent {
        Start(ResultStream),
        Part(ResultPart),
        Ended(ResultEnded),
        Refused(ResultRefused),
        /// A line of a newer version.
        #[serde(other)]
        #[cfg_attr(feature = "routes", schemars(skip))]
        Unknown,
    }
}

answers! {
    #[cfg_attr(feature = "routes", schemars(inline))]
    #[non_exhaustive]
    pub struct ResultStream {
        /// Name of the stream, which is unique across restarts of the agent.
        pub stream: String,
    }

    #[cfg_attr(feature = "routes", schemars(inline))]
    #[non_exhaustive]
    pub struct ResultPart {
        /// Id of the task, as specified by the client.
        pub task: String,
        pub part: TaskPart,
    }

    #[cfg_attr(feature = "routes", schemars(inline))]
    #[non_exhaustive]
    pub struct ResultEnded {
        /// Id of the task, as specified by the client.
        pub task: String,
        pub state: TaskState,
        /// The worker, or the member that ended the task.
        pub worker: String,
        /// Output, or the reason why there is none.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub result: Option<String>,
        /// The same as hexadecimal digits, if it is not text.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub result_hex: Option<String>,
    }

    #[cfg_attr(feature = "routes", schemars(inline))]
    #[non_exhaustive]
    pub struct ResultRefused {
        /// Id of the task, as specified by the client.
        pub task: String,
        pub error: String,
        pub hint: Option<String>,
        /// The corresponding CLI exit code.
        pub exit: u8,
        /// `not_found`, `result_gone`, or `busy` if the agent's clients await too many tasks.
        pub kind: String,
    }
}
