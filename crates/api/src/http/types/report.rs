//! The summary of an agent's last 24 hours.

use super::agent::Counters;

plain! {
    /// Sum up the last 24 hours of this agent: health, members, traffic, tasks and problems.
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
        /// Time for which the agent ran.
        pub running_ms: u64,
        /// The part of that time in which it had a problem.
        pub troubled_ms: u64,
        /// Lowest and highest number of members that were alive.
        pub least_alive: usize,
        pub most_alive: usize,
        /// Counts by name, such as `starts`, `bytes_sent` and `tasks_done`. Those of zero are left out.
        pub counts: Counters,
    }

    pub struct PastProblem {
        /// As in `/v1/status`.
        pub kind: String,
        /// Its description at its worst.
        pub problem: String,
        /// Whether the agent could not do its work.
        pub failure: bool,
        pub from_ms: u64,
        /// The last time at which it was seen.
        pub to_ms: u64,
        /// Whether it still goes on.
        pub open: bool,
    }
}
