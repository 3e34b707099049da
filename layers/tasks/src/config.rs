//! [`TasksConfig`]: the task queue's limits and worker selection weights.

/// Limits on the tasks that a member stores. The defaults suit a server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TasksConfig {
    /// Maximum number of unfinished tasks submitted by this member, excluding delayed ones. Further submissions are
    /// rejected. Default 10 000.
    pub max_tasks: usize,
    /// Maximum memory for tasks in bytes, including results and replicas of other members' tasks. At the limit, the
    /// member evicts its oldest results and then rejects tasks. Default 256 MiB.
    pub max_bytes: usize,
    /// Maximum size of a payload or result in bytes. One above 60 000 bytes counts three times towards `max_bytes`, and
    /// may use at most a quarter of it. Default 16 MiB.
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
