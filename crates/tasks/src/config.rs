//! Limits of a member's tasks.

/// Limits of what a member keeps. The defaults suit a server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TasksConfig {
    /// Maximum number of unfinished tasks from this member, without delayed ones. Further ones are refused. Default 10 000.
    pub max_tasks: usize,
    /// Maximum memory for tasks in bytes, results and copies for other members included. At the limit the member
    /// forgets its oldest results, and then refuses tasks. Default 256 MiB.
    pub max_bytes: usize,
    /// Maximum length of a payload or result in bytes. Above 60 000 it counts three times towards `max_bytes`, and may
    /// take a quarter of that at most. Default 16 MiB.
    pub max_payload: usize,
    /// Weights for [`crate::Task::choose_best`]: few other skills, free slots, past performance, and number of slots.
    /// Default 40, 30, 20, 10.
    pub weights: [u16; 4],
}

impl Default for TasksConfig {
    fn default() -> Self {
        Self { max_tasks: 10_000, max_bytes: 256 << 20, max_payload: 16 << 20, weights: [40, 30, 20, 10] }
    }
}
