//! The summary of an agent's last 24 hours.

use super::agent::Counters;

plain! {
    /// Summarise this agent's last 24 hours: health, members, traffic, tasks and problems.
    pub struct GetReport;
}

answers! {
    /// Times are Unix times in milliseconds.
    pub struct Report {
        pub name: String,
        /// The time of the report.
        pub now_ms: u64,
        /// All hours together.
        pub total: Period,
        /// The hours in which the agent ran, the oldest first.
        pub hours: Vec<Period>,
        /// Up to 100 problems of `/v1/status`, the oldest first.
        pub problems: Vec<PastProblem>,
    }

    pub struct Period {
        pub from_ms: u64,
        /// How long the agent was running.
        pub running_ms: u64,
        /// The part of that time in which it had a problem.
        pub troubled_ms: u64,
        /// Lowest and highest number of members that were alive.
        pub least_alive: usize,
        pub most_alive: usize,
        /// Counts by name, such as `starts`, `bytes_sent` and `tasks_done`. Zero counts are omitted.
        pub counts: Counters,
    }

    pub struct PastProblem {
        /// As in `/v1/status`.
        pub kind: String,
        /// The description of the problem when it was most severe.
        pub problem: String,
        /// Whether the problem prevented the agent from operating correctly.
        pub failure: bool,
        pub from_ms: u64,
        /// The last time at which it was seen.
        pub to_ms: u64,
        /// Whether the problem is ongoing.
        pub open: bool,
    }
}
