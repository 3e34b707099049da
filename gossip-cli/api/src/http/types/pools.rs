//! Worker pools. A *pool* groups the workers of one process, which share one stream and one concurrency limit.

use super::workers::Run;

bodies! {
    /// Open a pool for the workers of one process: one JSON object per line, as long as the client reads.
    ///
    /// The first line is the event `start`. Then add workers with PUT. If the stream ends, open a new pool, and list
    /// the runs that are still in progress. The agent adopts them, even after a restart.
    #[non_exhaustive]
    pub struct OpenPool {
        /// The process keeps running when the agent stops. Its tasks then wait 20 s to be adopted before they are
        /// restarted elsewhere.
        #[serde(default)]
        pub outlives_agent: bool,
    }

    /// Set the workers of a pool.
    ///
    /// The request is safe to retry. Status 404 means that the pool has closed.
    #[non_exhaustive]
    pub struct UpdatePool {
        /// `pool` of the event `start`.
        pub pool: String,
        /// All workers. One that is no longer listed is removed.
        #[cfg_attr(feature = "routes", schemars(length(max = 1024)))]
        pub workers: Vec<PoolWorker>,
        /// Maximum number of tasks that all workers combined run concurrently. Default: no limit.
        pub slots: Option<u16>,
        /// The process is about to shut down gracefully. Runs that are in progress when it disconnects do not use an
        /// attempt.
        #[serde(default)]
        pub stopping: bool,
    }

    /// One worker of a pool. Only its slots can change.
    #[non_exhaustive]
    pub struct PoolWorker {
        /// A number chosen by the client, which is included in every line for this worker.
        pub worker: u32,
        /// Skills of this worker.
        #[cfg_attr(feature = "routes", schemars(length(min = 1, max = 16)))]
        pub can: Vec<String>,
        /// Number of tasks to run concurrently. With zero slots, the worker finishes its tasks and receives no new
        /// ones.
        pub slots: u16,
        /// As for /v1/tasks/work.
        #[serde(skip_serializing_if = "Option::is_none")]
        #[cfg_attr(feature = "routes", schemars(range(min = 1, max = 100)))]
        pub max_load: Option<u8>,
        /// The `ticket` of each run from an earlier pool whose completion has not been confirmed. Its parts must be
        /// sent again.
        #[serde(default)]
        pub runs: Vec<String>,
    }
}

variants! {
    /// One line for the workers of a pool.
    #[serde(tag = "event", rename_all = "lowercase")]
    #[non_exhaustive]
    pub enum PoolOrder {
        Start(Pool),
        Run(PoolRun),
        Stop(PoolStop),
        /// A line of a newer version.
        #[serde(other)]
        #[cfg_attr(feature = "routes", schemars(skip))]
        Unknown,
    }
}

answers! {
    #[cfg_attr(feature = "routes", schemars(inline))]
    #[non_exhaustive]
    pub struct Pool {
        /// Id of the pool, which is unique across restarts of the agent.
        pub pool: String,
    }

    #[cfg_attr(feature = "routes", schemars(inline))]
    #[non_exhaustive]
    pub struct PoolRun {
        pub worker: u32,
        /// Identifies the run in a later pool.
        pub ticket: String,
        #[serde(flatten)]
        pub run: Run,
    }

    #[cfg_attr(feature = "routes", schemars(inline))]
    #[non_exhaustive]
    pub struct PoolStop {
        pub worker: u32,
        /// A task whose result is no longer needed.
        pub task: String,
    }
}
