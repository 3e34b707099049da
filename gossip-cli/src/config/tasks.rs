//! Table `[tasks]`: the limits of tasks. A change needs a restart.

use gossip_member::MAX_RESULT_DISK_BYTES;
use gossip_tasks::{LARGE, TasksConfig};
use serde::{Deserialize, Serialize};
use toml::Value;

use super::table::{self, Refusal, within};

/// Memory that a task needs besides its input or result, in bytes.
const OVERHEAD: usize = 1024;

/// Fields of the table, as in [`TasksConfig`].
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize)]
#[serde(deny_unknown_fields, default)]
pub(crate) struct TasksTable {
    max_tasks: usize,
    pub(crate) max_delayed: usize,
    max_bytes: usize,
    max_payload: usize,
    pub(crate) max_result_disk_bytes: u64,
}

impl Default for TasksTable {
    fn default() -> Self {
        let TasksConfig { max_tasks, max_bytes, max_payload, .. } = TasksConfig::default();
        Self { max_tasks, max_delayed: 100_000, max_bytes, max_payload, max_result_disk_bytes: MAX_RESULT_DISK_BYTES }
    }
}

impl TasksTable {
    /// Parses and checks the table.
    pub(super) fn read(value: Value) -> Result<Self, Refusal> {
        let has_max_delayed = value.get("max_delayed").is_some();
        let mut read: Self = table::read("tasks", value)?;
        // Unless it is set, the limit on delayed tasks rises with `max_tasks`.
        if !has_max_delayed {
            read.max_delayed = read.max_delayed.max(read.max_tasks);
        }
        within("tasks.max_tasks", read.max_tasks, &(1..=1_048_576))?;
        within("tasks.max_delayed", read.max_delayed, &(1..=1_048_576))?;
        within("tasks.max_payload", read.max_payload, &(1..=16 << 20))?;
        // One task with its result must fit, or it could never end.
        let one = 2 * (read.max_payload.min(LARGE) + OVERHEAD);
        if read.max_bytes < one {
            let problem = format!("must be at least {one}, to hold the input and the result of one task");
            return Err(("tasks.max_bytes".into(), problem));
        }
        Ok(read)
    }

    /// Returns the configuration of tasks with these limits.
    pub(crate) fn with_weights(&self, weights: [u16; 4]) -> TasksConfig {
        let Self { max_tasks, max_bytes, max_payload, .. } = *self;
        TasksConfig { max_tasks, max_bytes, max_payload, weights }
    }
}
